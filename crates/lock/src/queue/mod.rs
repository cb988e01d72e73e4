//! Fair queues: one for every lock that somebody waits for, and nothing for all others.
//!
//! A request that finds its lock held [joins](WaitTable::join) the queue in the same step. Whenever
//! the lock may be free, the engine [offers](WaitTable::offer) it to the head of the queue, until
//! nobody more can be granted. So nobody overtakes, and no wake-up can get lost.
//!
//! A request for several locks has one ticket in all their queues. It is granted when it is the
//! head of each of them and all locks are free. Until then it holds none. This is the only reason
//! why a lock can be free while somebody waits for it.
//!
//! Most requests block their client. Others keep a place and ask again from time to time, see
//! [`Patience`].
//!
//! The table knows when it needs attention [next](WaitTable::next_wakeup): when a lease expires,
//! when a wait times out, or at once if a lock was [marked](WaitTable::mark) because its key was
//! changed by others or the head of its queue has left.
//!
//! Every operation is O(log n) in the number of waiters, times the number of locks that the waiter wants. A
//! hand-over also looks at each request of the new holder that waits for the same lock.

mod changes;
mod due;
mod offer;
mod oldest;
mod orphans;
pub(crate) mod sharers;
mod waiter;

pub use due::TimedOut;
pub use offer::{Granted, HandOver, Offer, Passed};
pub(crate) use orphans::OrphanStep;
pub use orphans::Orphans;
pub use waiter::{Client, Kept, Limits, Obstacle, Patience, Ticket, Waiter};

use crate::holders::{Holder, Holders};
use crate::lease::Deadline;
use crate::name::{Lock, LockName, Locks};
use crate::owners::Owners;
use crate::record::{OwnerBuf, RequestId, RequestIdBuf};
use crate::refusal::Refusal;
use crate::time::{SteadyMillis, UnixMicros, UnixMillis};
use crate::unclaimed::Rank;
use crate::users::User;
use crate::watchdog::ClientId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

/// A waiter and where it stands.
#[derive(Debug)]
struct Entry<C> {
    waiter: Waiter<C>,
    locks: Locks,
    progress: Progress,
}

/// How far a request for several locks has come. Without this, releasing its locks one by one would
/// take quadratic time.
#[derive(Debug, Default)]
struct Progress {
    /// Of how many locks, counted from the first, it heads the queue. It stays there until it
    /// leaves, or a place returns to its rank.
    headed: usize,
    /// The lock that was last found to be held. It is checked first.
    held: usize,
}

/// Those who wait for one lock.
#[derive(Debug, Default)]
struct Queue {
    holder: Holder,
    /// Whether the key may have been deleted since `holder` was noted.
    is_taken_away: bool,
    /// All of them, in order of arrival.
    tickets: BTreeSet<Ticket>,
    /// Those of them that want other locks too.
    several: BTreeSet<Ticket>,
    /// Those of them that want the lock alone.
    alone: BTreeSet<Ticket>,
    /// When the next hold expires, as far as is known. If others have changed the key, it only
    /// tells whether the key may have expired since, see [`WaitTable::mark`].
    deadline: Option<Deadline>,
    /// When this lock is checked next, unless it is [marked](WaitTable::mark). Never later than
    /// `deadline`, but possibly earlier, because a renewal does not move it.
    recheck_after: Option<Deadline>,
    /// The number of its mark, if it is marked.
    mark: Option<u64>,
    sharers: RefCell<Option<Box<sharers::Note>>>,
}

impl Queue {
    /// Whether the last hold that is known here has expired.
    fn has_expired(&self, now: UnixMicros) -> bool {
        self.deadline
            .is_some_and(|deadline| deadline.left(now.as_millis()) == 0)
    }
}

/// How many requests of one owner may wait for one lock if they can be granted together, as re-entries or copies.
const MAX_OF_OWNER: usize = 100;

/// Among how many queues of similar length the longest are searched.
const SORTED: usize = 1_000;

/// Tickets whose locks must all be checked, because whole databases have changed.
#[derive(Clone, Copy, Debug)]
struct Sweep {
    next: Ticket,
    end: Ticket,
    /// Whether databases have changed since it began, so that another one follows. To begin anew each time would
    /// never reach the last tickets while somebody empties databases over and over.
    is_outdated: bool,
}

/// All requests that wait on this server.
#[derive(Debug)]
pub struct WaitTable<C: Client> {
    /// Ordered, so that neighbours in a queue are neighbours in memory. Boxed, because nearly half
    /// of the map's slots are empty.
    waiters: BTreeMap<Ticket, Box<Entry<C>>>,
    /// Trees, because a hash table grows in one step and would stall the server.
    queues: BTreeMap<i32, BTreeMap<Rc<[u8]>, Box<Queue>>>,
    /// The last queue that became empty, for the next one: a lock that passes between two clients has a new queue each
    /// time.
    spare: Option<Box<Queue>>,
    /// All places in queues, by owner.
    owners: Owners,
    /// The known holders of contended locks.
    holders: Holders,
    /// The waiters whose clients are blocked.
    blocked: BTreeMap<C::Handle, Ticket>,
    /// How many kept places each connection has asked for.
    kept_by: BTreeMap<ClientId, usize>,
    pub orphans: Orphans,
    /// Queues with at least two requests, by the binary logarithm of their length.
    long: BTreeMap<u32, BTreeSet<LockName>>,
    /// When each lock is checked.
    rechecks: BTreeSet<(Deadline, LockName)>,
    /// When each wait times out, unless it has no limit.
    timeouts: BTreeSet<(SteadyMillis, Ticket)>,
    /// Locks to check now, in the order in which they were marked. So nobody can delay the checks of others by
    /// changing some locks over and over.
    marked: BTreeMap<u64, LockName>,
    next_mark: u64,
    /// Re-entries and copies that wait for the end of a quiet time, and not for their lock.
    pub(crate) held_back: BTreeSet<Ticket>,
    sweep: Option<Sweep>,
    next_ticket: u64,
    /// How many places have returned to their ranks.
    returns: u64,
    /// Where the search for the [oldest](WaitTable::oldest) request starts.
    exempt_before: Cell<Ticket>,
}

impl<C: Client> Default for WaitTable<C> {
    fn default() -> Self {
        Self {
            waiters: BTreeMap::new(),
            queues: BTreeMap::new(),
            spare: None,
            owners: Owners::default(),
            holders: Holders::default(),
            blocked: BTreeMap::new(),
            kept_by: BTreeMap::default(),
            orphans: Orphans::default(),
            long: BTreeMap::new(),
            rechecks: BTreeSet::new(),
            timeouts: BTreeSet::new(),
            marked: BTreeMap::new(),
            next_mark: 0,
            held_back: BTreeSet::new(),
            sweep: None,
            next_ticket: 0,
            returns: 0,
            exempt_before: Cell::new(Ticket::FIRST),
        }
    }
}

/// Reading.
impl<C: Client> WaitTable<C> {
    /// Whether nobody waits for anything.
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// The full name of a lock that somebody waits for.
    pub fn name(&self, lock: Lock<'_>) -> Option<LockName> {
        if self.waiters.is_empty() {
            return None;
        }
        let (key, _) = self.queues.get(&lock.db)?.get_key_value(lock.key)?;
        Some(LockName {
            db: lock.db,
            key: Rc::clone(key),
        })
    }

    /// The full name of a lock to [wait](Self::join) for. All waiters share the bytes of its key.
    pub fn shared_name(&self, lock: Lock<'_>) -> LockName {
        self.name(lock).unwrap_or_else(|| lock.into())
    }

    /// How many requests wait on this server. A request for several locks counts once.
    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    /// How many of them have a client that is blocked.
    pub fn blocked_len(&self) -> usize {
        self.blocked.len()
    }

    /// How many locks are contended.
    pub fn contended_len(&self) -> usize {
        self.queues.values().map(BTreeMap::len).sum()
    }

    /// How many requests wait for a lock.
    pub fn waiting_for(&self, lock: Lock<'_>) -> usize {
        self.queue(lock).map_or(0, |queue| queue.tickets.len())
    }

    /// Whether a request waits for a lock ahead of this rank. `None` is the end of the queue.
    pub fn has_ahead(&self, lock: Lock<'_>, rank: Option<Rank>) -> bool {
        let head = self.queue(lock).and_then(|queue| queue.tickets.first());
        head.is_some_and(|head| rank.is_none_or(|rank| head.0 < rank.number))
    }

    /// The requests that wait for a lock, in the order in which they will be granted.
    pub fn queue_of(&self, lock: Lock<'_>) -> impl Iterator<Item = &Waiter<C>> {
        self.queue(lock)
            .into_iter()
            .flat_map(|queue| &queue.tickets)
            .filter_map(|ticket| Some(&self.waiters.get(ticket)?.waiter))
    }

    /// The first request in the queue of a lock.
    pub fn head(&self, name: &LockName) -> Option<&Waiter<C>> {
        self.queue_of(name.as_lock()).next()
    }

    /// Up to `count` contended locks of a database with the lengths of their queues, longest first.
    /// Among more than [`SORTED`] queues of similar length, the choice is arbitrary.
    pub fn contended(&self, db: i32, count: usize) -> Vec<(Rc<[u8]>, usize)> {
        let mut found = Vec::new();
        for names in self.long.values().rev() {
            let names = names.iter().filter(|name| name.db == db);
            found.extend(names.take(SORTED).cloned());
            if found.len() >= count {
                break;
            }
        }
        let queues = self.queues.get(&db);
        let missing = count.saturating_sub(found.len());
        let short = queues.into_iter().flatten();
        let short = short.filter(|(_, queue)| queue.tickets.len() < 2);
        let short = short.take(if missing == 0 { 0 } else { missing.max(SORTED) });
        let short = short.map(|(key, _)| Rc::clone(key));
        let found = found.into_iter().map(|name| name.key);
        let mut lines: Vec<(Rc<[u8]>, usize)> = found
            .chain(short)
            .map(|key| {
                let waiting = self.waiting_for(Lock { db, key: &key });
                (key, waiting)
            })
            .collect();
        lines.sort_by(|(key, waiting), (other, more)| more.cmp(waiting).then(key.cmp(other)));
        lines.truncate(count);
        lines
    }

    /// The locks that an owner waits for, and the place it has in each queue.
    pub(super) fn waits_of(&self, owner: &OwnerBuf) -> impl Iterator<Item = (&LockName, Ticket)> {
        self.owners.of(owner)
    }

    /// Who held a lock when it was last looked at, if somebody waits for it and that lease runs on.
    pub(super) fn holder(&self, name: &LockName, now: UnixMillis) -> Option<&Holder> {
        let queue = self.queue(name.as_lock())?;
        let is_over = queue.deadline.is_some_and(|end| end.has_expired(now));
        (!is_over && !queue.is_taken_away && self.sweep.is_none()).then_some(&queue.holder)
    }

    /// Who holds the locks that somebody waits for.
    pub(super) fn holders(&self) -> &Holders {
        &self.holders
    }

    /// A request that waits.
    pub(super) fn waiter(&self, ticket: Ticket) -> Option<&Waiter<C>> {
        Some(&self.waiters.get(&ticket)?.waiter)
    }

    /// The request of a blocked client.
    pub(super) fn blocked_waiter(&self, handle: C::Handle) -> Option<&Waiter<C>> {
        self.waiter(*self.blocked.get(&handle)?)
    }

    /// Whether a kept place has expired but was not removed yet.
    pub fn is_abandoned(&self, ticket: Ticket, now: SteadyMillis) -> bool {
        self.waiter(ticket)
            .is_some_and(|waiter| waiter.patience.is_abandoned(now))
    }

    /// Whether a kept place has [lost its connection](Orphans), and has not asked again yet.
    pub(crate) fn is_orphan(&self, waiter: &Waiter<C>) -> bool {
        self.orphans.is_closed(waiter.client_id) && waiter.patience.grant_channel().is_some()
    }

    /// The request of this owner with this id that waits for a lock.
    pub fn find(
        &self,
        name: &LockName,
        owner: &OwnerBuf,
        request: RequestId<'_>,
    ) -> Option<Ticket> {
        let tickets = self.owners.at(owner, name);
        tickets.into_iter().find(|ticket| {
            let waiter = self.waiter(*ticket);
            waiter.is_some_and(|waiter| {
                matches!(waiter.patience, Patience::Kept(_))
                    && waiter.request.as_ref().map(RequestIdBuf::as_request) == Some(request)
            })
        })
    }

    /// The requests for several locks ahead of a place in a queue, nearest first. `None` is the end
    /// of the queue.
    pub(super) fn nearest_several_before(
        &self,
        name: &LockName,
        place: Option<Ticket>,
    ) -> impl Iterator<Item = &Waiter<C>> {
        let end = place.unwrap_or(Ticket::LAST);
        let queue = self.queue(name.as_lock()).into_iter();
        queue
            .flat_map(move |queue| queue.several.range(..end).rev())
            .filter_map(|ticket| self.waiter(*ticket))
    }

    /// Whether a request for an exclusive lock is ahead of a place in the queue.
    pub(super) fn is_behind_exclusive(&self, name: &LockName, place: Option<Ticket>) -> bool {
        let end = place.unwrap_or(Ticket::LAST);
        self.queue(name.as_lock())
            .and_then(|queue| queue.alone.first())
            .is_some_and(|first| *first < end)
    }

    fn queue(&self, lock: Lock<'_>) -> Option<&Queue> {
        self.queues.get(&lock.db)?.get(lock.key).map(Box::as_ref)
    }

    fn queue_mut(&mut self, name: &LockName) -> Option<&mut Queue> {
        let queues = self.queues.get_mut(&name.db)?;
        queues.get_mut(&name.key).map(Box::as_mut)
    }

    /// Checks the limits for a request that waits for all of these locks. `owner` is given if the request can be granted
    /// together with others of the same owner.
    pub fn check_room(
        &self,
        locks: &[LockName],
        owner: Option<&OwnerBuf>,
        user: &User,
        keeper: Option<ClientId>,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let waits_often = |owner| {
            let mut places = locks.iter().map(|lock| self.owners.at(owner, lock).len());
            places.any(|count| count >= MAX_OF_OWNER)
        };
        if owner.is_some_and(waits_often) {
            return Err(Refusal::OwnerWaits);
        }
        let more = locks.len();
        let kept = |client| self.kept_by.get(&client).map_or(0, |kept| *kept) as u64;
        let is_long = |lock: &LockName| self.waiting_for(lock.as_lock()) as u64 >= limits.per_lock;
        let full = if (self.owners.len() + more) as u64 > limits.total {
            "lock.max-waiters"
        } else if locks.iter().any(is_long) {
            "lock.max-waiters-per-key"
        } else if (user.places.get() + more) as u64 > limits.per_user {
            "lock.max-waiters-per-user"
        } else if keeper.is_some_and(|client| kept(client) >= limits.per_client) {
            "lock.max-waiters-per-client"
        } else if keeper.is_none() && self.blocked.len() as u64 >= limits.blocked {
            "maxclients"
        } else {
            return Ok(());
        };
        Err(Refusal::QueueFull(full))
    }
}
