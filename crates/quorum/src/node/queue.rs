//! One node's queue of waiters for a quorum's lock.
//!
//! Waiters are ordered by their arrival time at their coordinator. All nodes have the same order, so two waiters cannot
//! block each other on different nodes. A node refuses a vote while an earlier, conflicting request waits. When the
//! lock becomes free, it notifies the coordinator of the first waiter, or of each consecutive reader at the front.
//!
//! The queue grants nothing. A node may always refuse a vote, and a notification is only a hint, so a lost notification
//! or a missing place costs time but not safety.
//!
//! Once notified, the first waiter must request a vote within `keep_ms`. Otherwise it loses its place until its next
//! round, so that a dead client does not block the queue. Any waiter that is silent for about ten times `keep_ms` is
//! dropped too, so that dead clients do not linger in monitoring.

use lock::record::{Owner, OwnerBuf};
use lock::rules::LockState;
use lock::time::MonotonicMillis;
use lock::token::Token;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A waiter's position in the queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The request's arrival time, taken from the first token that it proposed (tokens are timestamps). It also tells
    /// apart the waiters of one coordinator.
    pub since: Token,
    /// Identifies the waiter's coordinator, whose Pub/Sub channel is [`CHANNEL`] followed by these bytes.
    pub channel: Rc<[u8]>,
}

/// The prefix of every coordinator's Pub/Sub channel. A node publishes notifications only on channels with this prefix.
pub const CHANNEL: &str = "lock.quorum:";

/// A request that waits if the lock is not free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub place: Place,
    /// How long the node keeps the place after notifying the waiter.
    pub keep_ms: u64,
}

/// A queued request, as monitoring commands show it.
#[derive(Clone, Copy, Debug)]
pub struct Queued<'a> {
    pub owner: Owner<'a>,
    /// The request's arrival time, taken from the first token that it proposed (tokens are timestamps).
    pub since: Token,
    pub is_shared: bool,
}

/// A summary of a non-empty queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) len: usize,
    /// The arrival time of the first waiter.
    pub(super) since: Token,
}

/// A waiter's idle timeout, as a multiple of its `keep_ms`. The coordinator restarts the timeout by repeating the
/// `VOTE`.
const IDLE_TIMEOUT_FACTOR: u64 = 10;

/// A queue entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    owner: OwnerBuf,
    is_shared: bool,
    keep_ms: u64,
    /// When the waiter last joined or refreshed its place.
    asked: MonotonicMillis,
    /// When the waiter was notified that the lock is free, or joined the queue already knowing that.
    notified: Option<MonotonicMillis>,
}

impl Waiting {
    /// When this waiter times out if it is first in the queue.
    fn until(&self) -> MonotonicMillis {
        let (from, ms) = match self.notified {
            Some(notified) => (notified, self.keep_ms),
            None => (self.asked, self.keep_ms.saturating_mul(IDLE_TIMEOUT_FACTOR)),
        };
        MonotonicMillis(from.0.saturating_add(ms))
    }

    /// When this waiter times out even if it is not first in the queue.
    fn remembered_until(&self) -> MonotonicMillis {
        let ms = self.keep_ms.saturating_mul(IDLE_TIMEOUT_FACTOR);
        MonotonicMillis(self.asked.0.saturating_add(ms)).max(self.until())
    }
}

/// Which kinds of request a lock currently admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Room {
    Everybody,
    Readers,
    Nobody,
}

impl Room {
    pub(super) fn of(state: &LockState<'_>) -> Self {
        match state {
            LockState::Free => Self::Everybody,
            LockState::Shared(_) => Self::Readers,
            LockState::Exclusive(_) => Self::Nobody,
        }
    }
}

/// The requests that wait for one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Queue {
    places: BTreeMap<Place, Waiting>,
    /// The places of exclusive waiters.
    writers: BTreeSet<Place>,
    /// All places, ordered by the time at which they expire ([`Waiting::remembered_until`]).
    ends: BTreeSet<(MonotonicMillis, Place)>,
    /// When to recheck the queue, because the lock may have expired by then.
    free_at: Option<MonotonicMillis>,
    /// The waiters that still have to be told that it is their turn.
    notifications: Vec<Place>,
}

impl Queue {
    /// Whether a conflicting waiter is ahead of this request. A request without a place ranks last.
    pub(super) fn is_before(&self, place: Option<&Place>, is_shared: bool) -> bool {
        let first = if is_shared {
            self.writers.first()
        } else {
            self.places.first_key_value().map(|(first, _)| first)
        };
        first.is_some_and(|first| place.is_none_or(|place| first < place))
    }

    /// Adds a waiter or refreshes its place. If `knows` is true, the waiter already knows that the lock is free, and is
    /// recorded as notified.
    pub(super) fn join(
        &mut self,
        waiter: &Waiter,
        owner: Owner<'_>,
        is_shared: bool,
        knows: bool,
        now: MonotonicMillis,
    ) {
        let place = &waiter.place;
        if !is_shared {
            self.writers.insert(place.clone());
        }
        let waiting = Waiting {
            owner: owner.into(),
            is_shared,
            keep_ms: waiter.keep_ms,
            asked: now,
            notified: knows.then_some(now),
        };
        let end = waiting.remembered_until();
        if let Some(before) = self.places.insert(place.clone(), waiting) {
            self.ends
                .remove(&(before.remembered_until(), place.clone()));
        }
        self.ends.insert((end, place.clone()));
    }

    /// Removes a request that no longer waits.
    pub(super) fn leave(&mut self, place: &Place) {
        if let Some((place, waiting)) = self.places.remove_entry(place) {
            self.writers.remove(&place);
            self.ends.remove(&(waiting.remembered_until(), place));
        }
        if self.places.is_empty() {
            self.free_at = None;
        }
    }

    /// Drops timed-out waiters, and notifies those whose turn it is unless they are already marked as notified. If the
    /// lock is held, `end` is when to check whether it has expired.
    pub(super) fn notify(
        &mut self,
        room: Room,
        end: Option<MonotonicMillis>,
        now: MonotonicMillis,
    ) {
        self.drop_silent(now);
        self.drop_forgotten(now);
        self.free_at = end.filter(|_| room != Room::Everybody && !self.places.is_empty());
        for (index, (place, waiting)) in self.places.iter_mut().enumerate() {
            let has_turn = match room {
                Room::Everybody => waiting.is_shared || index == 0,
                Room::Readers => waiting.is_shared,
                Room::Nobody => false,
            };
            if !has_turn {
                break;
            }
            if waiting.notified.is_none() {
                self.ends
                    .remove(&(waiting.remembered_until(), place.clone()));
                waiting.notified = Some(now);
                self.ends
                    .insert((waiting.remembered_until(), place.clone()));
                self.notifications.push(place.clone());
            }
            if !waiting.is_shared {
                break;
            }
        }
    }

    /// Drops timed-out waiters from the front of the queue. When a waiter times out, its coordinator is presumed dead.
    /// The coordinator's other waiters are then dropped too, or each would block the queue for another timeout. Waiters
    /// that have retried more recently than the timed-out one are kept.
    fn drop_silent(&mut self, now: MonotonicMillis) {
        while let Some((place, waiting)) = self.places.first_key_value()
            && waiting.until() < now
        {
            let (channel, heard) = (Rc::clone(&place.channel), waiting.asked);
            let is_kept = |place: &Place, asked| place.channel != channel || asked > heard;
            self.places
                .retain(|place, waiting| is_kept(place, waiting.asked));
            self.writers.retain(|place| self.places.contains_key(place));
            self.ends
                .retain(|(_, place)| self.places.contains_key(place));
        }
    }

    /// Drops the waiters whose `remembered_until` has passed, wherever they are in the queue.
    fn drop_forgotten(&mut self, now: MonotonicMillis) {
        while self.ends.first().is_some_and(|(end, _)| *end < now)
            && let Some((_, place)) = self.ends.pop_first()
        {
            self.leave(&place);
        }
    }

    /// When a timer has to run [`notify`](Self::notify), because a waiter times out or the lock expires. `None` if the
    /// queue is empty.
    pub(super) fn due(&self) -> Option<MonotonicMillis> {
        let (_, first) = self.places.first_key_value()?;
        let (earliest_end, _) = self.ends.first()?;
        let dropped = MonotonicMillis(first.until().min(*earliest_end).0.saturating_add(1));
        Some(self.free_at.map_or(dropped, |free_at| dropped.min(free_at)))
    }

    /// The length of the queue and the arrival time of its first waiter. `None` if the queue is empty.
    pub(super) fn extent(&self) -> Option<Extent> {
        let (first, _) = self.places.first_key_value()?;
        Some(Extent {
            len: self.places.len(),
            since: first.since,
        })
    }

    /// All waiters, in queue order.
    pub(super) fn requests(&self) -> impl Iterator<Item = Queued<'_>> {
        self.places.iter().map(|(place, waiting)| Queued {
            owner: waiting.owner.as_owner(),
            since: place.since,
            is_shared: waiting.is_shared,
        })
    }

    /// Takes the list of waiters that have to be told that it is their turn.
    pub(super) fn take_notifications(&mut self) -> Vec<Place> {
        std::mem::take(&mut self.notifications)
    }
}
