//! What a node does with the messages of a coordinator, and what it remembers besides the keys of locks.
//!
//! A node grants the lock of a quorum as it grants a lock of its own, with these differences:
//!
//! - A vote takes the token of the coordinator, if that is higher than all that the lock had on this node. So the nodes
//!   agree on a token without being asked twice.
//! - The hold keeps the attempt. A message of another attempt does not apply to it, even if the owner is the same.
//! - A lease that starts again never becomes shorter: of its deadline and the new one, the later one counts. The
//!   coordinator may have told its client of the earlier answer.
//! - An attempt that has ended is granted nothing, because its messages may come late.
//! - A lock whose key expired too early, because the clock was set, is granted to nobody else before the time is over
//!   for which it was [promised](promises).
//! - Clients that wait are served in the order of a [queue](queue).
//!
//! A re-entry keeps the attempt. Every message about the hold then applies to all of its re-entries, and undoing a vote
//! ends them all.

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
use lock::fence::{Fence, Token};
use lock::lease::Ttl;
use lock::name::Lock;
use lock::record::Owner;
use lock::rules::{LockState, Remainder};
use lock::time::{Now, SteadyMillis};
use promises::Promises;
use queue::{Queue, Room};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A lock at the moment when a message arrives.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    pub lock: Lock<'a>,
    /// The holders, as the key has them.
    pub state: &'a LockState<'a>,
    /// Whether clients wait for a lock of this server with the same key.
    pub is_queued: bool,
    pub now: Now,
}

/// What a node remembers of one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Memory {
    promises: Promises,
    queue: Queue,
}

/// Calls to coordinators whose clients wait.
impl Memory {
    /// Calls the requests whose turn it is. The lock is still as it was found.
    fn call_next(&mut self, found: &Found<'_>) {
        let now = found.now.steady.as_millis();
        let expiry = found.state.next_expiry().map(|deadline| {
            let left = deadline.left(found.now.wall.as_millis());
            SteadyMillis(now.0.saturating_add(left.unsigned_abs() + 1))
        });
        self.call(Room::of(found.state), expiry, now);
    }

    /// Calls the requests whose turn it is after a hold has ended or time has passed. The lock is free as far as its
    /// key is concerned.
    pub(crate) fn freed(&mut self, now: SteadyMillis) {
        self.call(Room::Everybody, None, now);
    }

    fn call(&mut self, room: Room, expiry: Option<SteadyMillis>, now: SteadyMillis) {
        let (promised, until) = self.promises.room(now);
        self.queue.call(room.max(promised), expiry.max(until), now);
    }

    /// Notes that somebody has deleted the lock.
    pub(crate) fn taken_away(&mut self, now: SteadyMillis) {
        self.promises = Promises::default();
        self.freed(now);
    }

    /// The requests to call since the last time.
    pub(crate) fn take_calls(&mut self) -> Vec<Place> {
        self.queue.take_calls()
    }

    /// The last moment of all promises.
    #[cfg(test)]
    pub(crate) fn promised_until(&self) -> Option<SteadyMillis> {
        self.promises.until()
    }

    /// When to call [`freed`](Self::freed) because time has passed.
    #[cfg(test)]
    pub(crate) fn due(&self) -> Option<SteadyMillis> {
        self.queue.due()
    }
}

/// What this server remembers as a node.
///
/// Nodes keep the locks of a quorum in one database, so the key alone names a lock.
#[derive(Debug, Default)]
pub struct Node {
    ended: EndedAttempts,
    /// A hash table would keep its memory when the locks have expired, and stall the server when it grows.
    locks: BTreeMap<Rc<[u8]>, Memory>,
    /// When the last promise about a lock ends.
    ends: BTreeSet<(SteadyMillis, Rc<[u8]>)>,
    /// When to look whether a request has to be called.
    due: BTreeSet<(SteadyMillis, Rc<[u8]>)>,
    calls: Vec<Call>,
    contention: Contention,
}

/// Tells a coordinator that a lock may be free for one of its clients.
#[derive(Debug)]
pub struct Call {
    pub key: Rc<[u8]>,
    pub place: Place,
}

/// The messages of coordinators.
impl Node {
    /// Decides a vote.
    pub fn vote(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        waiter: Option<&Waiter>,
        fence: &mut Fence,
    ) -> Voted {
        let has_ended = self.ended.contains(ballot.attempt);
        self.change(found.lock.key, |memory| {
            memory.vote(found, ballot, token, waiter, has_ended, fence)
        })
    }

    /// Replaces the first token of this attempt's hold by the second, which may be lower.
    pub fn settle(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        tokens: (Token, Token),
        fence: &mut Fence,
    ) -> Voted {
        self.change(found.lock.key, |memory| {
            memory.settle(found, ballot, tokens, fence)
        })
    }

    /// Grants a lock that a majority holds under `token`, unless that comes too late.
    pub fn relock(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        window: Window,
        fence: &mut Fence,
    ) -> Voted {
        if self.ended.contains(ballot.attempt) {
            return Voted::Refused;
        }
        self.change(found.lock.key, |memory| {
            memory.relock(found, ballot, token, window, fence)
        })
    }

    /// Undoes a vote, which may still be under way. Returns the token of the hold and what is left of the lock, if the
    /// owner has a hold by this attempt.
    pub fn unvote(
        &mut self,
        found: &Found<'_>,
        owner: Owner<'_>,
        attempt: Attempt,
        waiter: Option<&Waiter>,
    ) -> Option<(Option<Token>, Remainder)> {
        self.ended.insert(attempt);
        self.change(found.lock.key, |memory| {
            memory.unvote(found, owner, attempt, waiter)
        })
    }

    /// Decides a renewal.
    pub fn extend(&mut self, found: &Found<'_>, holder: &Holder<'_>, ttl: Ttl) -> Extended {
        self.change(found.lock.key, |memory| memory.extend(found, holder, ttl))
    }

    /// Decides a release.
    pub fn end(&mut self, found: &Found<'_>, holder: &Holder<'_>) -> PartEnded {
        let ended = self.change(found.lock.key, |memory| memory.end(found, holder));
        if let PartEnded::By(_, attempt, _) = ended {
            self.ended.insert(attempt);
        }
        ended
    }
}

/// What happens to locks without a message.
impl Node {
    /// Whether the node remembers nothing about any lock.
    pub fn is_idle(&self) -> bool {
        self.locks.is_empty()
    }

    /// Whether the node remembers anything about a lock.
    pub fn remembers(&self, lock: Lock<'_>) -> bool {
        self.locks.contains_key(lock.key)
    }

    /// Notes that somebody has deleted a lock, by `DEL` or the like. It is free.
    pub fn taken_away(&mut self, lock: Lock<'_>, now: Now) {
        if self.remembers(lock) {
            self.change(lock.key, |memory| {
                memory.taken_away(now.steady.as_millis());
            });
        }
    }

    /// Notes that somebody has deleted all keys. Clients that wait ask again by themselves.
    pub fn flushed(&mut self) {
        self.locks = BTreeMap::new();
        self.ends = BTreeSet::new();
        self.due = BTreeSet::new();
        self.contention = Contention::default();
    }

    /// When to call [`run_timers`](Self::run_timers).
    pub fn next_due(&self) -> Option<SteadyMillis> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Looks at up to `count` locks, and calls the requests whose turn has come because time has passed.
    pub fn run_timers(&mut self, now: Now, count: usize) {
        let now = now.steady.as_millis();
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

    /// Whether there are requests to call.
    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Up to `count` of the requests to call, the first ones first.
    pub fn take_calls(&mut self, count: usize) -> Vec<Call> {
        let count = count.min(self.calls.len());
        self.calls.drain(..count).collect()
    }

    /// Forgets the promises about up to `count` locks that are over. To be called now and then. True if more may be.
    pub fn give_back(&mut self, now: Now, count: usize) -> bool {
        let now = now.steady.as_millis();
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

    /// Changes what the node remembers about a lock, and keeps the timers and the figures in step.
    fn change<R>(&mut self, key: &[u8], change: impl FnOnce(&mut Memory) -> R) -> R {
        let (key, mut memory) = self
            .locks
            .remove_entry(key)
            .unwrap_or_else(|| (key.into(), Memory::default()));
        let before = (memory.promises.until(), memory.queue.due());
        let extent = memory.queue.extent();
        let result = change(&mut memory);
        self.contention.update(&key, extent, memory.queue.extent());
        let calls = memory.take_calls().into_iter().map(|place| Call {
            key: Rc::clone(&key),
            place,
        });
        self.calls.extend(calls);
        let after = (memory.promises.until(), memory.queue.due());
        reschedule(&mut self.ends, &key, before.0, after.0);
        reschedule(&mut self.due, &key, before.1, after.1);
        if memory != Memory::default() {
            self.locks.insert(key, memory);
        }
        result
    }
}

/// Moves a lock to another moment.
fn reschedule(
    moments: &mut BTreeSet<(SteadyMillis, Rc<[u8]>)>,
    key: &Rc<[u8]>,
    before: Option<SteadyMillis>,
    after: Option<SteadyMillis>,
) {
    if before != after {
        if let Some(before) = before {
            moments.remove(&(before, Rc::clone(key)));
        }
        moments.extend(after.map(|after| (after, Rc::clone(key))));
    }
}
