//! FIFO wait queues. Only a lock that has waiters has a queue.
//!
//! A request that must wait [joins](WaitTable::join) the queue in the same step that finds its lock unavailable, so no
//! wake-up is lost. Whenever the lock may be free, the engine [offers](WaitTable::offer) it to the head of the queue,
//! until no more waiters can be granted. Re-entries and retries by the lock's holder normally skip the queue.
//!
//! A multi-key request has the same [`Ticket`] (arrival number) in each of its queues. It is granted when it is first
//! in all of them and all of its locks are free. It takes no lock until then, so a lock can be free although it has
//! waiters.
//!
//! A `BLOCK` request blocks its client. A `QUEUE` request keeps its place while the client retries periodically. See
//! [`WaitState`].
//!
//! The table reports when the timer must [next](WaitTable::next_wakeup) fire, for example because a wait times out or a
//! lock is due for a recheck. A recheck reads the lock's key and offers the lock to its waiters. It is due when a lease
//! expires, or immediately if the key [changed](WaitTable::on_key_changed) or the first waiter left.
//!
//! Adding or removing a waiter is O(log n) in the number of waiters, times the number of locks in the request. A
//! hand-over also visits the new holder's other requests for the same lock.

mod changes;
mod due;
mod offer;
mod oldest;
mod orphans;
pub(crate) mod sharers;
mod waiter;

pub use due::TimedOut;
pub use offer::{GrantedWaiter, HandOver, HandedLock, Offer};
pub(crate) use orphans::OrphanStep;
pub use orphans::Orphans;
pub use waiter::{Client, KeptPlace, Obstacle, Ticket, WaitLimits, WaitState, Waiter};

use crate::holders::{CachedHolder, ContendedHolderIndex};
use crate::lease::Deadline;
use crate::name::{Lock, LockName, LockNames};
use crate::owners::WaitersByOwner;
use crate::record::{Owner, OwnerBuf, RequestId, RequestIdBuf};
use crate::refusal::Refusal;
use crate::time::{MonotonicMillis, UnixMicros, UnixMillis};
use crate::unclaimed::QueueRank;
use crate::users::User;
use crate::watchdog::ClientId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;

/// A waiter and the locks that it waits for.
#[derive(Debug)]
struct Entry<C> {
    waiter: Waiter<C>,
    locks: LockNames,
    multi_key_progress: MultiKeyProgress,
}

/// Remembers how far the locks of a multi-key waiter have been checked. Without it, each release of one of those locks
/// would check all of them again, which takes quadratic time in total.
#[derive(Debug, Default)]
struct MultiKeyProgress {
    /// The waiter is known to be first in line for each of `locks[..first_in_line_count]`. `reset_head_progress` sets
    /// this to 0 when another waiter may be inserted ahead of this one.
    first_in_line_count: usize,
    /// The index of the lock that was last found held, which is checked first.
    last_blocking_lock_index: usize,
}

/// The waiters of one lock, and the lock's cached state.
#[derive(Debug, Default)]
struct Queue {
    holder: CachedHolder,
    /// Set when the key is reported as possibly deleted, so that the deadlock search ignores the cached `holder`.
    is_key_possibly_deleted: bool,
    /// All waiters, in order of arrival.
    tickets: BTreeSet<Ticket>,
    /// The waiters that also need other locks.
    multi_key_tickets: BTreeSet<Ticket>,
    /// The waiters that want the lock exclusively.
    exclusive_tickets: BTreeSet<Ticket>,
    /// The earliest known deadline among the lock's leases. When the lock is found free, this is used to tell whether a
    /// lease expired.
    ///
    /// A change to the key outside the module makes the real deadline unknown. [`WaitTable::on_key_changed`] then
    /// stores `None` for a deletion, which is not an expiry. For other changes it stores 0, so that a missing key
    /// counts as expired.
    earliest_lease_deadline: Option<Deadline>,
    /// When the timer will check whether the lease has expired. This can be earlier than `earliest_lease_deadline`,
    /// because a renewal does not postpone the check.
    recheck_after: Option<Deadline>,
    /// The sequence number of this lock's entry in `WaitTable::immediate_rechecks`, if an immediate recheck is
    /// scheduled.
    immediate_recheck_number: Option<u64>,
    waiting_sharers_cache: RefCell<Option<Box<sharers::CachedWaitingSharers>>>,
}

impl Queue {
    /// Whether the cached deadline has been reached.
    fn has_lease_expired(&self, now: UnixMicros) -> bool {
        self.earliest_lease_deadline
            .is_some_and(|deadline| deadline.left_ms(now.as_millis()) == 0)
    }
}

/// `check_limits` refuses a re-entrant or `REQID` request if its owner already has this many waiters for the lock. One
/// hand-over may grant all such requests of an owner, so this limit bounds the cost of a hand-over.
const MAX_OF_OWNER: usize = 100;

/// The maximum number of queues that `most_contended_locks` takes from each bucket of `WaitTable::queues_by_length`. It
/// bounds the cost of sorting them by length.
const SORTED: usize = 1_000;

/// The progress of an incremental recheck of all waiters' locks.
#[derive(Clone, Copy, Debug)]
struct RecheckSweep {
    next: Ticket,
    end: Ticket,
    /// Whether `schedule_recheck_of_all` was called again during this sweep, so that another sweep must follow. If the
    /// sweep restarted instead, repeated `FLUSHDB` commands could keep it from ever reaching the last waiters.
    needs_another_sweep: bool,
}

/// The requests that wait for single-server locks. Quorum requests have separate queues.
#[derive(Debug)]
pub struct WaitTable<C: Client> {
    /// All waiters by ticket, which is their order of arrival. Waiters that arrived together are close in the tree,
    /// which helps cache locality. Entries are boxed because nearly half of a B-tree's slots are empty.
    waiters: BTreeMap<Ticket, Box<Entry<C>>>,
    /// The queues by database and key. These are trees because resizing a large hash table would stall the server.
    queues: BTreeMap<i32, BTreeMap<Rc<[u8]>, Box<Queue>>>,
    /// The last emptied queue, kept for reuse. A lock that alternates between two clients would otherwise allocate a
    /// queue at each hand-over.
    spare_queue: Option<Box<Queue>>,
    /// All waiters, indexed by owner.
    by_owner: WaitersByOwner,
    /// The known holders of contended locks.
    holders: ContendedHolderIndex,
    /// The waiters whose clients are blocked.
    blocked: BTreeMap<C::Handle, Ticket>,
    /// The number of `QUEUE` waiters per connection.
    kept_places_per_client: BTreeMap<ClientId, usize>,
    pub orphans: Orphans,
    /// Queues with at least two requests, by the binary logarithm of their length.
    queues_by_length: BTreeMap<u32, BTreeSet<LockName>>,
    /// Contended locks, each with the time at which to check whether its lease has expired.
    expiry_rechecks: BTreeSet<(Deadline, LockName)>,
    /// The waiters that have a timeout, ordered by when it expires.
    timeouts: BTreeSet<(MonotonicMillis, Ticket)>,
    /// The locks to recheck immediately. FIFO order keeps frequently changed locks from starving the others.
    immediate_rechecks: BTreeMap<u64, LockName>,
    next_recheck_number: u64,
    /// Re-entries and retries by a lock's holder that are queued only because grants are paused (the quiet time).
    pub(crate) deferred: BTreeSet<Ticket>,
    sweep: Option<RecheckSweep>,
    next_ticket: u64,
    /// How many times a waiter has rejoined a queue at its earlier position. When this changes, the deadlock search
    /// discards what it has cached in `Queue::waiting_sharers_cache`.
    rejoin_count: u64,
    /// The ticket at which [`oldest_wait_start`](WaitTable::oldest_wait_start) resumes its scan. Earlier waiters are
    /// known to wait for keys that the scan ignores.
    oldest_scan_start: Cell<Ticket>,
}

impl<C: Client> Default for WaitTable<C> {
    fn default() -> Self {
        Self {
            waiters: BTreeMap::new(),
            queues: BTreeMap::new(),
            spare_queue: None,
            by_owner: WaitersByOwner::default(),
            holders: ContendedHolderIndex::default(),
            blocked: BTreeMap::new(),
            kept_places_per_client: BTreeMap::default(),
            orphans: Orphans::default(),
            queues_by_length: BTreeMap::new(),
            expiry_rechecks: BTreeSet::new(),
            timeouts: BTreeSet::new(),
            immediate_rechecks: BTreeMap::new(),
            next_recheck_number: 0,
            deferred: BTreeSet::new(),
            sweep: None,
            next_ticket: 0,
            rejoin_count: 0,
            oldest_scan_start: Cell::new(Ticket::FIRST),
        }
    }
}

impl<C: Client> WaitTable<C> {
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Returns the owned name of `lock` without allocating, or `None` if it has no waiters.
    pub fn contended_name(&self, lock: Lock<'_>) -> Option<LockName> {
        if self.waiters.is_empty() {
            return None;
        }
        let (key, _) = self.queues.get(&lock.db)?.get_key_value(lock.key)?;
        Some(LockName {
            db: lock.db,
            key: Rc::clone(key),
        })
    }

    /// Returns an owned name for `lock`, sharing the key's bytes with its queue if it has one.
    pub fn owned_name(&self, lock: Lock<'_>) -> LockName {
        self.contended_name(lock).unwrap_or_else(|| lock.into())
    }

    /// The number of requests in this table. A request for several locks counts once.
    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    /// The number of waiters whose client is blocked.
    pub fn blocked_len(&self) -> usize {
        self.blocked.len()
    }

    /// How many locks are contended.
    pub fn contended_len(&self) -> usize {
        self.queues.values().map(BTreeMap::len).sum()
    }

    /// How many requests wait for a lock.
    pub fn waiter_count(&self, lock: Lock<'_>) -> usize {
        self.queue(lock).map_or(0, |queue| queue.tickets.len())
    }

    /// Whether `lock` has a waiter ahead of position `rank`. `None` stands for the end of the queue.
    pub fn has_waiter_ahead(&self, lock: Lock<'_>, rank: Option<QueueRank>) -> bool {
        let head = self.queue(lock).and_then(|queue| queue.tickets.first());
        head.is_some_and(|head| rank.is_none_or(|rank| head.0 < rank.arrival_number))
    }

    /// The requests that wait for a lock, in queue order.
    pub fn waiters_for(&self, lock: Lock<'_>) -> impl Iterator<Item = &Waiter<C>> {
        self.queue(lock)
            .into_iter()
            .flat_map(|queue| &queue.tickets)
            .filter_map(|ticket| Some(&self.waiters.get(ticket)?.waiter))
    }

    /// The first request in the queue of a lock.
    pub fn head(&self, name: &LockName) -> Option<&Waiter<C>> {
        self.waiters_for(name.as_lock()).next()
    }

    /// Returns up to `count` contended locks of a database with their queue lengths, longest first. The result is
    /// approximate if more than `SORTED` queues have a similar length.
    pub fn most_contended_locks(&self, db: i32, count: usize) -> Vec<(Rc<[u8]>, usize)> {
        let mut found = Vec::new();
        for names in self.queues_by_length.values().rev() {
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
                let waiting = self.waiter_count(Lock { db, key: &key });
                (key, waiting)
            })
            .collect();
        lines.sort_by(|(key, waiting), (other, more)| more.cmp(waiting).then(key.cmp(other)));
        lines.truncate(count);
        lines
    }

    /// The locks that `owner` waits for, each with the waiter's ticket.
    pub(super) fn waits_of(&self, owner: &OwnerBuf) -> impl Iterator<Item = (&LockName, Ticket)> {
        self.by_owner.waits_of(owner)
    }

    /// The cached holder of a contended lock, or `None` if its lease has expired or the cache may be stale.
    pub(super) fn valid_cached_holder(
        &self,
        name: &LockName,
        now: UnixMillis,
    ) -> Option<&CachedHolder> {
        let queue = self.queue(name.as_lock())?;
        let is_over = queue
            .earliest_lease_deadline
            .is_some_and(|end| end.has_expired(now));
        (!is_over && !queue.is_key_possibly_deleted && self.sweep.is_none())
            .then_some(&queue.holder)
    }

    pub(super) fn holders(&self) -> &ContendedHolderIndex {
        &self.holders
    }

    pub(super) fn waiter(&self, ticket: Ticket) -> Option<&Waiter<C>> {
        Some(&self.waiters.get(&ticket)?.waiter)
    }

    /// The request of a blocked client.
    pub(super) fn blocked_waiter(&self, handle: C::Handle) -> Option<&Waiter<C>> {
        self.waiter(*self.blocked.get(&handle)?)
    }

    /// Whether a `QUEUE` waiter has expired because its client did not retry in time, although the timer has not
    /// removed it yet.
    pub fn is_expired_kept_place(&self, ticket: Ticket, now: MonotonicMillis) -> bool {
        self.waiter(ticket)
            .is_some_and(|waiter| waiter.wait_state.is_expired_kept_place(now))
    }

    /// Whether a waiter is an [orphan](Orphans): a `QUEUE` request whose connection has closed, and that has not been
    /// retried since. Only requests that opted in to receiving their grant by Pub/Sub can be orphans.
    pub(crate) fn is_orphan(&self, waiter: &Waiter<C>) -> bool {
        self.orphans.is_connection_closed(waiter.client_id)
            && waiter.wait_state.opted_in_grant_channel().is_some()
    }

    /// The tickets of `owner`'s waiters for `lock`, in order of arrival.
    pub(crate) fn owner_tickets_for_lock(&self, lock: Lock<'_>, owner: Owner<'_>) -> Vec<Ticket> {
        self.contended_name(lock)
            .map(|name| self.by_owner.tickets_of(&owner.into(), &name))
            .unwrap_or_default()
    }

    /// Finds a lock's `QUEUE` waiter by owner and request id.
    pub fn find_kept_place(
        &self,
        name: &LockName,
        owner: &OwnerBuf,
        request: RequestId<'_>,
    ) -> Option<Ticket> {
        let tickets = self.by_owner.tickets_of(owner, name);
        tickets.into_iter().find(|ticket| {
            let waiter = self.waiter(*ticket);
            waiter.is_some_and(|waiter| {
                matches!(waiter.wait_state, WaitState::Queued(_))
                    && waiter.request_id.as_ref().map(RequestIdBuf::as_request_id) == Some(request)
            })
        })
    }

    /// The multi-key waiters ahead of `place`, nearest first. `None` stands for the end of the queue.
    pub(super) fn multi_key_waiters_ahead(
        &self,
        name: &LockName,
        place: Option<Ticket>,
    ) -> impl Iterator<Item = &Waiter<C>> {
        let end = place.unwrap_or(Ticket::LAST);
        let queue = self.queue(name.as_lock()).into_iter();
        queue
            .flat_map(move |queue| queue.multi_key_tickets.range(..end).rev())
            .filter_map(|ticket| self.waiter(*ticket))
    }

    /// Whether a waiter ahead of `place` wants the lock exclusively. `None` stands for the end of the queue.
    pub(super) fn is_behind_exclusive(&self, name: &LockName, place: Option<Ticket>) -> bool {
        let end = place.unwrap_or(Ticket::LAST);
        self.queue(name.as_lock())
            .and_then(|queue| queue.exclusive_tickets.first())
            .is_some_and(|first| *first < end)
    }

    fn queue(&self, lock: Lock<'_>) -> Option<&Queue> {
        self.queues.get(&lock.db)?.get(lock.key).map(Box::as_ref)
    }

    fn queue_mut(&mut self, name: &LockName) -> Option<&mut Queue> {
        let queues = self.queues.get_mut(&name.db)?;
        queues.get_mut(&name.key).map(Box::as_mut)
    }

    /// Fails with `QUEUEFULL` if a new waiter would exceed a limit. `owner` must be set if the request is re-entrant or
    /// has a `REQID`. `keeper` is the client's connection, and must be set if the request uses `QUEUE`.
    pub fn check_limits(
        &self,
        locks: &[LockName],
        owner: Option<&OwnerBuf>,
        user: &User,
        keeper: Option<ClientId>,
        limits: &WaitLimits,
    ) -> Result<(), Refusal> {
        let waits_often = |owner| {
            let mut places = locks
                .iter()
                .map(|lock| self.by_owner.tickets_of(owner, lock).len());
            places.any(|count| count >= MAX_OF_OWNER)
        };
        if owner.is_some_and(waits_often) {
            return Err(Refusal::TooManyOwnerWaits);
        }
        let more = locks.len();
        let kept = |client| {
            self.kept_places_per_client
                .get(&client)
                .map_or(0, |kept| *kept) as u64
        };
        let is_long = |lock: &LockName| self.waiter_count(lock.as_lock()) as u64 >= limits.per_lock;
        let full = if (self.by_owner.queue_entry_count() + more) as u64 > limits.total {
            "lock.max-waiters"
        } else if locks.iter().any(is_long) {
            "lock.max-waiters-per-key"
        } else if (user.queue_entries.get() + more) as u64 > limits.per_user {
            "lock.max-waiters-per-user"
        } else if keeper.is_some_and(|client| kept(client) >= limits.kept_places_per_client) {
            "lock.max-waiters-per-client"
        } else if keeper.is_none() && self.blocked.len() as u64 >= limits.blocked {
            "maxclients"
        } else {
            return Ok(());
        };
        Err(Refusal::QueueFull(full))
    }
}
