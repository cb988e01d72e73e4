//! Deadlocks: owners that wait for one another in a cycle.
//!
//! An owner that waits for a lock waits for its holders, and for requests for several locks that
//! are ahead in the queue. (Other requests ahead wait for the same holders.) If a request would
//! close a cycle of such waits, only an expiring lease could end it. So it is refused at once.
//!
//! The nodes of the wait-for graph are owners, whatever connections they use: an owner should be
//! one thread of work. A search stays within one database and one ACL user. So the same name used
//! by others causes no refusal, and no error shows their keys.
//!
//! Whatever is reported is a deadlock, but not every deadlock is reported:
//! - A request with `LIMIT` waits for any one of several holders, and is not followed to them.
//! - A cycle that closes by a grant, and not by a request, is not looked for.
//! - The search ends without a verdict after [`MAX_STEPS`] steps.

use super::delivery::Undelivered;
use super::holders::Holder;
use super::keyspace::Keyspace;
use super::name::LockName;
use super::queue::sharers::WaitingSharers;
use super::queue::{Client, Ticket, WaitTable};
use super::record::{Owner, OwnerBuf};
use super::rules::{Asker, LockState, Mode};
use super::time::UnixMillis;
use super::users::User;
use std::collections::{HashSet, VecDeque};

/// The most keys and waits that a search visits.
pub(super) const MAX_STEPS: usize = 500;

/// The most shared locks that are read to avoid a search.
const MAX_SHARED_CHECKED: usize = 2;

/// The most steps of a cycle that an error shows.
const MAX_STEPS_SHOWN: usize = 8;

/// The request that is about to wait.
pub(super) struct Asking<'a> {
    pub(super) owner: &'a OwnerBuf,
    pub(super) user: &'a User,
    pub(super) mode: Mode,
    pub(super) now: UnixMillis,
}

/// One wait of an owner that others wait for.
struct Wait {
    owner: OwnerBuf,
    lock: LockName,
    /// Its place in the queue. `None`: it is about to join at the end.
    place: Option<Ticket>,
    mode: Mode,
    /// The number of the step that led here.
    after: Option<usize>,
}

/// `owner` waits for `lock`. `holder` holds it, or is ahead in its queue.
struct Step {
    owner: OwnerBuf,
    lock: LockName,
    holder: OwnerBuf,
    is_behind: bool,
    after: Option<usize>,
}

/// Describes the cycle that a request for `locks` would close; `None` when there is none.
pub(super) fn cycle<C: Client>(
    table: &WaitTable<C>,
    undelivered: &[Undelivered],
    keys: &mut impl Keyspace,
    asking: &Asking<'_>,
    locks: &[LockName],
    max_steps: usize,
) -> Option<String> {
    if !may_be_waited_for(table, keys, asking) {
        return None;
    }
    let mut search = Search {
        table,
        undelivered,
        asking,
        steps: Vec::new(),
        seen: HashSet::new(),
        waits: VecDeque::new(),
        left: max_steps,
    };
    search.waits.extend(locks.iter().map(|lock| Wait {
        owner: asking.owner.clone(),
        lock: lock.clone(),
        place: None,
        mode: asking.mode,
        after: None,
    }));
    search.run(keys)
}

/// Describes an owner that would wait for itself.
pub(super) fn own_cycle(owner: Owner<'_>, lock: &[u8]) -> String {
    let owner = printable(owner.bytes());
    format!("{owner} waits for {} held by {owner}", printable(lock))
}

/// False if the asker is known to hold no lock that somebody waits for. Among many shared locks, finding that out
/// costs more than the search.
fn may_be_waited_for<C: Client>(
    table: &WaitTable<C>,
    keys: &mut impl Keyspace,
    asking: &Asking<'_>,
) -> bool {
    let mut shared = table.holders().shared();
    table.holders().has(asking.owner)
        || shared.len() > MAX_SHARED_CHECKED
        || shared.any(|lock| has_share(keys, lock, asking.owner, asking.now))
}

fn has_share(keys: &mut impl Keyspace, lock: &LockName, owner: &OwnerBuf, now: UnixMillis) -> bool {
    let asker = Asker::of(owner.as_owner());
    matches!(keys.state(lock.as_lock(), asker, now), Ok(LockState::Shared(shares)) if shares.own.is_some())
}

struct Search<'a, C: Client> {
    table: &'a WaitTable<C>,
    undelivered: &'a [Undelivered],
    asking: &'a Asking<'a>,
    steps: Vec<Step>,
    /// The owners whose waits are followed.
    seen: HashSet<OwnerBuf>,
    waits: VecDeque<Wait>,
    /// How many more keys and waits may be visited.
    left: usize,
}

impl<C: Client> Search<'_, C> {
    /// Follows waits, breadth first, until one leads back to the asker.
    fn run(&mut self, keys: &mut impl Keyspace) -> Option<String> {
        while let Some(wait) = self.waits.pop_front() {
            self.left = self.left.checked_sub(1)?;
            let before = self
                .table
                .nearest_several_before(&wait.lock, wait.place)
                .map(|waiter| &waiter.owner)
                .take(self.left)
                .find(|owner| **owner != wait.owner && *owner != self.asking.owner)
                .cloned();
            if wait.place.is_none() || before.is_none() {
                for holder in self.holders(&wait, keys) {
                    if !self.is_returned(&wait.lock, &holder) && self.lead_to(&wait, &holder, false)
                    {
                        return Some(self.describe());
                    }
                }
            }
            if let Some(before) = before {
                self.lead_to(&wait, &before, true);
            }
        }
        None
    }

    /// Whether the hold of an owner is about to be passed on, because its grant reached nobody.
    fn is_returned(&self, lock: &LockName, owner: &OwnerBuf) -> bool {
        let mut holds = self.undelivered.iter();
        holds.any(|hold| hold.place.is_none() && hold.lock == *lock && hold.owner == *owner)
    }

    /// The holders of the lock that could be part of a cycle.
    fn holders(&mut self, wait: &Wait, keys: &mut impl Keyspace) -> Vec<OwnerBuf> {
        if wait.place.is_some()
            && !keys.has_others_in_reach()
            && let Some(Holder::One(owner, _)) = self.table.holder(&wait.lock, self.asking.now)
        {
            return vec![owner.clone()];
        }
        let asker = Asker::of(self.asking.owner.as_owner());
        match keys.state(wait.lock.as_lock(), asker, self.asking.now) {
            Ok(LockState::Exclusive(hold)) => Owner::new(&hold.owner)
                .map(OwnerBuf::from)
                .into_iter()
                .collect(),
            Ok(LockState::Shared(shares)) => {
                // A request with a limit needs only one of the holders to leave. Nor do holders
                // block other sharers, unless an exclusive request is ahead.
                let is_kept = matches!(wait.mode, Mode::Exclusive { .. })
                    || self.table.is_behind_exclusive(&wait.lock, wait.place);
                if !is_kept {
                    return Vec::new();
                }
                if shares.own.is_some() {
                    return vec![self.asking.owner.clone()];
                }
                let known = self.table.take_sharers(&wait.lock, shares.highest);
                let sharers = self.waiting_sharers(&wait.lock, known, keys);
                // Without steps left, nobody can be followed, and the note may still name holders that have released.
                let owners = if self.left > 0 {
                    sharers.owners.clone()
                } else {
                    Vec::new()
                };
                self.table.note_sharers(&wait.lock, shares.highest, sharers);
                owners
            }
            _ => Vec::new(),
        }
    }

    /// Updates which holders of a shared lock wait. Goes through the shorter list: all holders, or those that were
    /// known to wait and the requests that have arrived since.
    fn waiting_sharers(
        &mut self,
        lock: &LockName,
        known: WaitingSharers,
        keys: &mut impl Keyspace,
    ) -> WaitingSharers {
        let (table, now) = (self.table, self.asking.now);
        let waits = |owner: &OwnerBuf| table.waits_of(owner).next().is_some();
        let WaitingSharers { mut owners, next } = known;
        owners.retain(waits);
        let limit = (owners.len() + table.len_from(next)).min(table.len());
        if let Some(mut owners) = keys.sharers(lock.as_lock(), limit.min(self.left), now) {
            self.left -= owners.len();
            owners.retain(waits);
            let next = table.end();
            return WaitingSharers { owners, next };
        }
        let Some(left) = self.left.checked_sub(owners.len()) else {
            self.left = 0;
            return WaitingSharers { owners, next };
        };
        self.left = left;
        owners.retain(|owner| has_share(keys, lock, owner, now));
        let mut seen: HashSet<OwnerBuf> = owners.iter().cloned().collect();
        for (next, owner) in table.owners_from(next) {
            if seen.insert(owner.clone()) {
                let Some(left) = self.left.checked_sub(1) else {
                    return WaitingSharers { owners, next };
                };
                self.left = left;
                if has_share(keys, lock, owner, now) {
                    owners.push(owner.clone());
                }
            }
        }
        let next = table.end();
        WaitingSharers { owners, next }
    }

    /// Adds the step from a wait to the owner that causes it, and queues the waits of that owner.
    /// Returns whether it is the asker.
    fn lead_to(&mut self, wait: &Wait, holder: &OwnerBuf, is_behind: bool) -> bool {
        let number = self.steps.len();
        let is_asker = *holder == *self.asking.owner;
        self.steps.push(Step {
            owner: wait.owner.clone(),
            lock: wait.lock.clone(),
            holder: holder.clone(),
            is_behind,
            after: wait.after,
        });
        if is_asker || !self.seen.insert(holder.clone()) {
            return is_asker;
        }
        let db = wait.lock.db;
        for (lock, place) in self.table.waits_of(holder).take(self.left) {
            if let Some(waiter) = self.table.waiter(place)
                && lock.db == db
                && !self.table.held_back.contains(&place)
                && waiter.user.name() == self.asking.user.name()
            {
                self.waits.push_back(Wait {
                    owner: holder.clone(),
                    lock: lock.clone(),
                    place: Some(place),
                    mode: waiter.mode,
                    after: Some(number),
                });
            }
        }
        false
    }

    /// Describes the cycle that the last step closed.
    fn describe(&self) -> String {
        let mut cycle = Vec::new();
        let mut next = self.steps.len().checked_sub(1);
        while let Some(step) = next.and_then(|number| self.steps.get(number)) {
            cycle.push(format!(
                "{} waits for {} {} {}",
                printable(step.owner.as_owner().bytes()),
                printable(&step.lock.key),
                if step.is_behind { "behind" } else { "held by" },
                printable(step.holder.as_owner().bytes())
            ));
            next = step.after;
        }
        cycle.reverse();
        if let Some(more) = cycle.len().checked_sub(MAX_STEPS_SHOWN).filter(|&n| n > 0) {
            cycle.truncate(MAX_STEPS_SHOWN);
            cycle.push(format!("and {more} more"));
        }
        cycle.join(", ")
    }
}

/// The start of untrusted bytes, escaped for printing.
fn printable(bytes: &[u8]) -> String {
    bytes.get(..64).unwrap_or(bytes).escape_ascii().to_string()
}
