//! Deadlock detection: a search for cycles in the wait-for graph.
//!
//! A waiting owner depends on the lock's holders, and on multi-key requests ahead of it in the queue. (Single-key
//! requests ahead need no edge, since they wait for the same holders.) A request that would close a cycle is refused at
//! once, since none of the owners in the cycle could proceed.
//!
//! The graph's nodes are owners, not connections, so an owner should stand for one thread of work. From each owner, a
//! search follows only the requests made in the requester's database and by its ACL user. Applications with another
//! database or user can therefore reuse owner names for their own locks, and a `DEADLOCK` error does not reveal their
//! waits for those locks.
//!
//! If each owner is one thread of work, there are no false positives. But some deadlocks are missed. For example:
//!
//! - The search does not follow a `LIMIT` request that only waits for a permit, since any holder could free one.
//! - A cycle that is closed by a grant, instead of a request, triggers no search.
//! - The search gives up after [`MAX_STEPS`] steps.

use super::delivery::UndeliveredHold;
use super::holders::CachedHolder;
use super::keyspace::Keyspace;
use super::name::LockName;
use super::queue::sharers::WaitingSharers;
use super::queue::{Client, Ticket, WaitTable};
use super::record::{Owner, OwnerBuf};
use super::rules::{LockState, Mode, Requester};
use super::time::UnixMillis;
use super::users::User;
use std::collections::{HashSet, VecDeque};

/// The step budget of one search. Visiting a `PendingWait` costs one step, as does checking an owner in
/// `waiting_sharers`.
pub(super) const MAX_STEPS: usize = 500;

/// The maximum number of shared locks that the pre-check `may_be_waited_for` reads. If more would have to be read, the
/// full deadlock search runs instead.
const MAX_SHARED_CHECKED: usize = 2;

/// The maximum number of edges listed in a `DEADLOCK` error.
const MAX_STEPS_SHOWN: usize = 8;

/// The request that is about to wait.
pub(super) struct NewWaiter<'a> {
    pub(super) owner: &'a OwnerBuf,
    pub(super) user: &'a User,
    pub(super) mode: Mode,
    pub(super) now: UnixMillis,
}

/// An entry of the search's work list: an owner and a lock that it waits for.
struct PendingWait {
    owner: OwnerBuf,
    lock: LockName,
    /// The queue position, or `None` for the new request, which would join at the end.
    ticket: Option<Ticket>,
    mode: Mode,
    /// The index in `CycleSearch::edges` of the edge that led to this owner.
    previous_edge_index: Option<usize>,
}

/// An edge of the wait-for graph: `owner` waits for `lock`, and `blocker` holds that lock or is ahead in its queue.
struct Edge {
    owner: OwnerBuf,
    lock: LockName,
    blocker: OwnerBuf,
    is_queued_behind: bool,
    previous_edge_index: Option<usize>,
}

/// Describes the cycle that a request for `locks` would close. Returns `None` if the search finds no cycle within
/// `max_steps` steps.
pub(super) fn find_cycle<C: Client>(
    table: &WaitTable<C>,
    undelivered: &[UndeliveredHold],
    keys: &mut impl Keyspace,
    new_waiter: &NewWaiter<'_>,
    locks: &[LockName],
    max_steps: usize,
) -> Option<String> {
    if !may_be_waited_for(table, keys, new_waiter) {
        return None;
    }
    let mut search = CycleSearch {
        table,
        undelivered_holds: undelivered,
        new_waiter,
        edges: Vec::new(),
        visited_owners: HashSet::new(),
        pending_waits: VecDeque::new(),
        steps_left: max_steps,
    };
    search
        .pending_waits
        .extend(locks.iter().map(|lock| PendingWait {
            owner: new_waiter.owner.clone(),
            lock: lock.clone(),
            ticket: None,
            mode: new_waiter.mode,
            previous_edge_index: None,
        }));
    search.run(keys)
}

/// Formats the text of the `DEADLOCK` error for an owner that would wait for a lock that it holds itself.
pub(super) fn describe_self_deadlock(owner: Owner<'_>, lock: &[u8]) -> String {
    let owner = truncate_and_escape(owner.bytes());
    format!(
        "{owner} waits for {} held by {owner}",
        truncate_and_escape(lock)
    )
}

/// Whether another request may depend on the new waiter's owner releasing a lock. If not, there is no cycle through
/// other owners, and the search can be skipped. A shared lock counts only if an exclusive request waits for it.
///
/// To stay cheaper than the search, this returns true without checking if it would have to read more than
/// `MAX_SHARED_CHECKED` shared locks.
fn may_be_waited_for<C: Client>(
    table: &WaitTable<C>,
    keys: &mut impl Keyspace,
    new_waiter: &NewWaiter<'_>,
) -> bool {
    let mut shared = table.holders().shared_locks_with_waiting_writer();
    table.holders().holds_any_exclusively(new_waiter.owner)
        || shared.len() > MAX_SHARED_CHECKED
        || shared.any(|lock| has_share(keys, lock, new_waiter.owner, new_waiter.now))
}

fn has_share(keys: &mut impl Keyspace, lock: &LockName, owner: &OwnerBuf, now: UnixMillis) -> bool {
    let requester = Requester::for_owner(owner.as_owner());
    matches!(keys.prune_and_read_state(lock.as_lock(), requester, now), Ok(LockState::Shared(shares)) if shares.own_share.is_some())
}

struct CycleSearch<'a, C: Client> {
    table: &'a WaitTable<C>,
    undelivered_holds: &'a [UndeliveredHold],
    new_waiter: &'a NewWaiter<'a>,
    edges: Vec<Edge>,
    /// The owners that the search has already visited.
    visited_owners: HashSet<OwnerBuf>,
    pending_waits: VecDeque<PendingWait>,
    /// What is left of the step budget.
    steps_left: usize,
}

impl<C: Client> CycleSearch<'_, C> {
    /// Searches breadth first for a path back to the requester, and describes the cycle if it finds one.
    fn run(&mut self, keys: &mut impl Keyspace) -> Option<String> {
        while let Some(wait) = self.pending_waits.pop_front() {
            self.steps_left = self.steps_left.checked_sub(1)?;
            let before = self
                .table
                .multi_key_waiters_ahead(&wait.lock, wait.ticket)
                .map(|waiter| &waiter.owner)
                .take(self.steps_left)
                .find(|owner| **owner != wait.owner && *owner != self.new_waiter.owner)
                .cloned();
            if wait.ticket.is_none() || before.is_none() {
                for holder in self.blocking_holders(&wait, keys) {
                    if !self.is_hold_being_released(&wait.lock, &holder)
                        && self.follow_edge(&wait, &holder, false)
                    {
                        return Some(self.describe_cycle());
                    }
                }
            }
            if let Some(before) = before {
                self.follow_edge(&wait, &before, true);
            }
        }
        None
    }

    /// Whether `owner`'s hold is about to be released because its client disconnected before the reply.
    fn is_hold_being_released(&self, lock: &LockName, owner: &OwnerBuf) -> bool {
        let mut holds = self.undelivered_holds.iter();
        holds.any(|hold| {
            hold.keep_ms_and_rank.is_none() && hold.lock == *lock && hold.owner == *owner
        })
    }

    /// The holders of the lock that could be part of a cycle.
    fn blocking_holders(&mut self, wait: &PendingWait, keys: &mut impl Keyspace) -> Vec<OwnerBuf> {
        if wait.ticket.is_some()
            && !keys.can_read_other_keys()
            && let Some(CachedHolder::Exclusive(owner, _)) = self
                .table
                .valid_cached_holder(&wait.lock, self.new_waiter.now)
        {
            return vec![owner.clone()];
        }
        let requester = Requester::for_owner(self.new_waiter.owner.as_owner());
        match keys.prune_and_read_state(wait.lock.as_lock(), requester, self.new_waiter.now) {
            Ok(LockState::Exclusive(hold)) => Owner::new(&hold.owner)
                .map(OwnerBuf::from)
                .into_iter()
                .collect(),
            Ok(LockState::Shared(shares)) => {
                // An exclusive request waits for every holder of a shared lock, and so does any request queued behind
                // it. Other requests add no edges to the holders. A `LIMIT` request, for example, only needs enough of
                // them to release, so an edge to a particular one could report a false deadlock.
                let is_kept = matches!(wait.mode, Mode::Exclusive { .. })
                    || self.table.is_behind_exclusive(&wait.lock, wait.ticket);
                if !is_kept {
                    return Vec::new();
                }
                if shares.own_share.is_some() {
                    return vec![self.new_waiter.owner.clone()];
                }
                let known = self
                    .table
                    .take_cached_waiting_sharers(&wait.lock, shares.highest_token);
                let sharers = self.waiting_sharers(&wait.lock, known, keys);
                // If the search ran out of steps, `sharers` may be stale, and list owners that have released the lock.
                // Following those could report a false deadlock.
                let owners = if self.steps_left > 0 {
                    sharers.owners.clone()
                } else {
                    Vec::new()
                };
                self.table
                    .cache_waiting_sharers(&wait.lock, shares.highest_token, sharers);
                owners
            }
            _ => Vec::new(),
        }
    }

    /// Finds the holders of a shared lock that are themselves waiting for some lock, as far as the step budget allows.
    /// `known` is the cached result of the previous search.
    ///
    /// There are two ways to find them: check every holder of the lock, or check only the owners in `known` and the
    /// waiters that have arrived since. This prefers whichever has fewer entries to check.
    fn waiting_sharers(
        &mut self,
        lock: &LockName,
        known: WaitingSharers,
        keys: &mut impl Keyspace,
    ) -> WaitingSharers {
        let (table, now) = (self.table, self.new_waiter.now);
        let waits = |owner: &OwnerBuf| table.waits_of(owner).next().is_some();
        let WaitingSharers {
            mut owners,
            first_unscanned_ticket: next,
        } = known;
        owners.retain(waits);
        let limit = (owners.len() + table.max_waiters_from_ticket(next)).min(table.len());
        if let Some(mut owners) = keys.sharers(lock.as_lock(), limit.min(self.steps_left), now) {
            self.steps_left -= owners.len();
            owners.retain(waits);
            let next = table.end_ticket();
            return WaitingSharers {
                owners,
                first_unscanned_ticket: next,
            };
        }
        let Some(left) = self.steps_left.checked_sub(owners.len()) else {
            self.steps_left = 0;
            return WaitingSharers {
                owners,
                first_unscanned_ticket: next,
            };
        };
        self.steps_left = left;
        owners.retain(|owner| has_share(keys, lock, owner, now));
        let mut seen: HashSet<OwnerBuf> = owners.iter().cloned().collect();
        for (next, owner) in table.waiting_owners_from_ticket(next) {
            if seen.insert(owner.clone()) {
                let Some(left) = self.steps_left.checked_sub(1) else {
                    return WaitingSharers {
                        owners,
                        first_unscanned_ticket: next,
                    };
                };
                self.steps_left = left;
                if has_share(keys, lock, owner, now) {
                    owners.push(owner.clone());
                }
            }
        }
        let next = table.end_ticket();
        WaitingSharers {
            owners,
            first_unscanned_ticket: next,
        }
    }

    /// Adds an edge from `wait` to `holder`, and extends the search to the locks that `holder` waits for. Returns true
    /// if `holder` is the requester, which closes a cycle.
    fn follow_edge(&mut self, wait: &PendingWait, holder: &OwnerBuf, is_behind: bool) -> bool {
        let number = self.edges.len();
        let is_requester = *holder == *self.new_waiter.owner;
        self.edges.push(Edge {
            owner: wait.owner.clone(),
            lock: wait.lock.clone(),
            blocker: holder.clone(),
            is_queued_behind: is_behind,
            previous_edge_index: wait.previous_edge_index,
        });
        if is_requester || !self.visited_owners.insert(holder.clone()) {
            return is_requester;
        }
        let db = wait.lock.db;
        for (lock, place) in self.table.waits_of(holder).take(self.steps_left) {
            if let Some(waiter) = self.table.waiter(place)
                && lock.db == db
                && !self.table.deferred.contains(&place)
                && waiter.user.name() == self.new_waiter.user.name()
            {
                self.pending_waits.push_back(PendingWait {
                    owner: holder.clone(),
                    lock: lock.clone(),
                    ticket: Some(place),
                    mode: waiter.mode,
                    previous_edge_index: Some(number),
                });
            }
        }
        false
    }

    /// Describes the cycle that the last step closed.
    fn describe_cycle(&self) -> String {
        let mut cycle = Vec::new();
        let mut next = self.edges.len().checked_sub(1);
        while let Some(step) = next.and_then(|number| self.edges.get(number)) {
            cycle.push(format!(
                "{} waits for {} {} {}",
                truncate_and_escape(step.owner.as_owner().bytes()),
                truncate_and_escape(&step.lock.key),
                if step.is_queued_behind {
                    "behind"
                } else {
                    "held by"
                },
                truncate_and_escape(step.blocker.as_owner().bytes())
            ));
            next = step.previous_edge_index;
        }
        cycle.reverse();
        if let Some(more) = cycle.len().checked_sub(MAX_STEPS_SHOWN).filter(|&n| n > 0) {
            cycle.truncate(MAX_STEPS_SHOWN);
            cycle.push(format!("and {more} more"));
        }
        cycle.join(", ")
    }
}

/// Truncates and escapes untrusted bytes for an error message.
fn truncate_and_escape(bytes: &[u8]) -> String {
    bytes.get(..64).unwrap_or(bytes).escape_ascii().to_string()
}
