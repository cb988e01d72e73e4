//! A node's side of the protocol: its decisions, and its in-memory state besides the keys.
//!
//! A node grants a quorum's lock like a single-server lock, with these differences:
//!
//! - A vote uses the coordinator's token if it exceeds this node's upper bound on the lock's earlier tokens. So the
//!   nodes usually agree on a token in one round trip.
//! - The hold stores its attempt, the id of the round that acquired it. A message for another attempt does not affect
//!   the hold, even if the owner is the same.
//! - Restarting a lease never shortens it, because the client may rely on the earlier deadline.
//! - An attempt that recently failed or was released is granted nothing, in case its messages arrive late.
//! - If a clock change expires a key early, the lock stays reserved for the rest of its lease (`promises.rs`).
//! - Waiters are served in order (`queue.rs`).
//!
//! If the owner re-enters the lock on this node without a `REQID`, the hold keeps its attempt. Messages about the hold
//! then apply to all its re-entries, and undoing the vote ends them all.

mod contention;
mod ended;
mod hold;
mod inspection;
mod promises;
mod queue;
mod vote;

pub use hold::{Extended, Holder, PartEnded};
pub use queue::{CHANNEL, Place, Queued, Waiter};
pub use vote::{Ballot, Voted, Window};

use crate::attempt::Attempt;
use contention::Contention;
use ended::EndedAttempts;
use lock::lease::Ttl;
use lock::name::Lock;
use lock::record::Owner;
use lock::rules::{LockState, StateAfterRelease};
use lock::time::{MonotonicMillis, Now};
use lock::token::{Token, TokenGenerator};
use promises::Promises;
use queue::{Queue, Room};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The state in which the node finds a lock when a coordinator's message arrives, and the current time.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    pub lock: Lock<'a>,
    /// The holders stored in the key.
    pub state: &'a LockState<'a>,
    /// Whether clients of the ordinary, single-server commands are waiting for this key.
    pub is_queued: bool,
    pub now: Now,
}

/// A node's in-memory state for one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Memory {
    promises: Promises,
    queue: Queue,
}

/// Notifying waiters.
impl Memory {
    /// Notifies the waiters whose turn it is, after a message that left the key unchanged.
    fn notify_next(&mut self, found: &Found<'_>) {
        let now = found.now.monotonic.as_millis();
        let expiry = found.state.next_expiry().map(|deadline| {
            let left = deadline.left_ms(found.now.wall.as_millis());
            MonotonicMillis(now.0.saturating_add(left.unsigned_abs() + 1))
        });
        self.notify(Room::of(found.state), expiry, now);
    }

    /// Notifies the waiters whose turn it is, when the lock may have become free. The key is not read: only the
    /// in-memory copies of the leases in `promises` determine whether the lock is still held.
    pub(crate) fn freed(&mut self, now: MonotonicMillis) {
        self.notify(Room::Everybody, None, now);
    }

    fn notify(&mut self, room: Room, expiry: Option<MonotonicMillis>, now: MonotonicMillis) {
        let (promised, until) = self.promises.room(now);
        self.queue
            .notify(room.max(promised), expiry.max(until), now);
    }

    /// Forgets the in-memory copies of the leases after the key was deleted, and notifies the next waiters.
    pub(crate) fn key_deleted(&mut self, now: MonotonicMillis) {
        self.promises = Promises::default();
        self.freed(now);
    }

    /// Takes the list of waiters that have to be told that it is their turn.
    pub(crate) fn take_notifications(&mut self) -> Vec<Place> {
        self.queue.take_notifications()
    }

    /// When the last lease on this lock expires by the monotonic clock.
    #[cfg(test)]
    pub(crate) fn promised_until(&self) -> Option<MonotonicMillis> {
        self.promises.until()
    }

    /// When a timer has to call [`freed`](Self::freed), because a waiter times out or the lock expires.
    #[cfg(test)]
    pub(crate) fn due(&self) -> Option<MonotonicMillis> {
        self.queue.due()
    }
}

/// This server's in-memory state as a node.
///
/// A quorum's locks are all in one database, so the key alone identifies a lock.
#[derive(Debug, Default)]
pub struct Node {
    ended: EndedAttempts,
    /// The state of each lock, by key. It is a B-tree because a hash table would stall the server while resizing, and
    /// would not shrink when locks expire.
    locks: BTreeMap<Rc<[u8]>, Memory>,
    /// The locks that have an in-memory copy of a lease, ordered by when their last lease expires by the monotonic
    /// clock. Used to reclaim memory.
    ends: BTreeSet<(MonotonicMillis, Rc<[u8]>)>,
    /// Locks by the time at which their queue has to be rechecked.
    due: BTreeSet<(MonotonicMillis, Rc<[u8]>)>,
    notifications: Vec<Notification>,
    contention: Contention,
}

/// Tells a coordinator that a lock may be free for one of its clients.
#[derive(Debug)]
pub struct Notification {
    pub key: Rc<[u8]>,
    pub place: Place,
}

/// Handlers for coordinators' messages.
impl Node {
    /// Handles `VOTE`: decides whether this node grants the lock. A refused `waiter` joins the queue, unless its
    /// attempt has ended.
    pub fn vote(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        waiter: Option<&Waiter>,
        fence: &mut TokenGenerator,
    ) -> Voted {
        let has_ended = self.ended.contains(ballot.attempt);
        self.change(found.lock.key, |memory| {
            memory.vote(found, ballot, token, waiter, has_ended, fence)
        })
    }

    /// Handles `SETTLE`: changes the token of the hold that `ballot` identifies from `tokens.0` to `tokens.1`, which
    /// may be lower.
    pub fn settle(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        tokens: (Token, Token),
        fence: &mut TokenGenerator,
    ) -> Voted {
        self.change(found.lock.key, |memory| {
            memory.settle(found, ballot, tokens, fence)
        })
    }

    /// Handles `RELOCK`: restores a hold that this node lacks but a majority still has. `token` is that hold's token.
    /// Refuses if the attempt has ended, `window` has passed, or the lock is not available here.
    pub fn relock(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        window: Window,
        fence: &mut TokenGenerator,
    ) -> Voted {
        if self.ended.contains(ballot.attempt) {
            return Voted::Refused;
        }
        self.change(found.lock.key, |memory| {
            memory.relock(found, ballot, token, window, fence)
        })
    }

    /// Handles `UNVOTE`: ends the attempt, and remembers to refuse its `VOTE` if that arrives later. If the attempt
    /// holds the lock, returns its token and what remains of the lock without it. The caller must then update the key.
    pub fn unvote(
        &mut self,
        found: &Found<'_>,
        owner: Owner<'_>,
        attempt: Attempt,
        waiter: Option<&Waiter>,
    ) -> Option<(Option<Token>, StateAfterRelease)> {
        self.ended.insert(attempt);
        self.change(found.lock.key, |memory| {
            memory.unvote(found, owner, attempt, waiter)
        })
    }

    /// Handles `EXTEND`: decides whether the holder's lease is renewed on this node.
    pub fn extend(&mut self, found: &Found<'_>, holder: &Holder<'_>, ttl: Ttl) -> Extended {
        self.change(found.lock.key, |memory| memory.extend(found, holder, ttl))
    }

    /// Handles `END`, a release. The released attempt is remembered, so that a late message cannot restore its hold.
    pub fn end(&mut self, found: &Found<'_>, holder: &Holder<'_>) -> PartEnded {
        let ended = self.change(found.lock.key, |memory| memory.end(found, holder));
        if let PartEnded::By(_, attempt, _) = ended {
            self.ended.insert(attempt);
        }
        ended
    }
}

/// Timers and keyspace events.
impl Node {
    /// Whether the node has no waiters and no in-memory copies of leases.
    pub fn is_idle(&self) -> bool {
        self.locks.is_empty()
    }

    /// Whether the node has waiters or an in-memory copy of a lease for `lock`.
    pub fn remembers(&self, lock: Lock<'_>) -> bool {
        self.locks.contains_key(lock.key)
    }

    /// Frees a lock whose key was deleted, for example by `DEL`.
    pub fn key_deleted(&mut self, lock: Lock<'_>, now: Now) {
        if self.remembers(lock) {
            self.change(lock.key, |memory| {
                memory.key_deleted(now.monotonic.as_millis());
            });
        }
    }

    /// Forgets all locks after a database flush. Waiters rejoin the queues when their coordinators next retry.
    pub fn flushed(&mut self) {
        self.locks = BTreeMap::new();
        self.ends = BTreeSet::new();
        self.due = BTreeSet::new();
        self.contention = Contention::default();
    }

    /// When to call [`run_timers`](Self::run_timers).
    pub fn next_due(&self) -> Option<MonotonicMillis> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Rechecks up to `count` locks whose timers are due, and notifies the waiters whose turn has come.
    pub fn run_timers(&mut self, now: Now, count: usize) {
        let now = now.monotonic.as_millis();
        for _ in 0..count {
            let Some((at, key)) = self.due.first() else {
                return;
            };
            if *at > now {
                return;
            }
            let key = Rc::clone(key);
            self.change(&key, |memory| memory.freed(now));
        }
    }

    /// Whether notifications are pending.
    pub fn has_notifications(&self) -> bool {
        !self.notifications.is_empty()
    }

    /// Takes up to `count` pending notifications, oldest first.
    pub fn take_notifications(&mut self, count: usize) -> Vec<Notification> {
        let count = count.min(self.notifications.len());
        self.notifications.drain(..count).collect()
    }

    /// Frees the in-memory copies of expired leases, for up to `count` locks. Call it periodically. Returns true if
    /// more may be left.
    pub fn reclaim_memory(&mut self, now: Now, count: usize) -> bool {
        let now = now.monotonic.as_millis();
        for _ in 0..count {
            let Some((_, key)) = self.ends.first().filter(|(until, _)| *until < now) else {
                return false;
            };
            let key = Rc::clone(key);
            self.change(&key, |memory| {
                memory.promises = Promises::default();
            });
        }
        true
    }

    /// Applies `change` to a lock's state, and updates the timers and statistics.
    fn change<R>(&mut self, key: &[u8], change: impl FnOnce(&mut Memory) -> R) -> R {
        let (key, mut memory) = self
            .locks
            .remove_entry(key)
            .unwrap_or_else(|| (key.into(), Memory::default()));
        let before = (memory.promises.until(), memory.queue.due());
        let extent = memory.queue.extent();
        let result = change(&mut memory);
        self.contention.update(&key, extent, memory.queue.extent());
        let notifications = memory
            .take_notifications()
            .into_iter()
            .map(|place| Notification {
                key: Rc::clone(&key),
                place,
            });
        self.notifications.extend(notifications);
        let after = (memory.promises.until(), memory.queue.due());
        reschedule(&mut self.ends, &key, before.0, after.0);
        reschedule(&mut self.due, &key, before.1, after.1);
        if memory != Memory::default() {
            self.locks.insert(key, memory);
        }
        result
    }
}

/// Moves a lock's entry in a timer index from `before` to `after`.
fn reschedule(
    moments: &mut BTreeSet<(MonotonicMillis, Rc<[u8]>)>,
    key: &Rc<[u8]>,
    before: Option<MonotonicMillis>,
    after: Option<MonotonicMillis>,
) {
    if before != after {
        if let Some(before) = before {
            moments.remove(&(before, Rc::clone(key)));
        }
        moments.extend(after.map(|after| (after, Rc::clone(key))));
    }
}
