//! The clients that wait for a lock of a quorum, as one node knows them.
//!
//! A client has a place by the moment at which its request came. All nodes have the same order, so no two clients block
//! each other on different nodes. A node votes for nobody while a client waits that came earlier. When the lock is
//! free, it calls the coordinator of the first client, and those of all readers that are next to each other at the
//! front.
//!
//! Nothing here grants anything. A node may always refuse a vote, and a call is a hint: one that is lost, or a place
//! that the node does not know yet, costs time and not safety.
//!
//! After a call, the coordinator has to ask within its node time-out. Otherwise its client loses the place until it
//! asks again, so that nobody waits for longer for a client that is gone. A request that has not asked for ten
//! time-outs loses its place wherever that is, so that operators are not shown clients that are gone.

use lock::fence::Token;
use lock::record::{Owner, OwnerBuf};
use lock::rules::LockState;
use lock::time::SteadyMillis;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The place of a request that waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The token that the request proposed first, which is the time at which it came. No two requests of a coordinator
    /// have the same.
    pub since: Token,
    /// What follows [`CHANNEL`] in the name of the channel to which the coordinator listens. Every coordinator has its
    /// own.
    pub channel: Rc<[u8]>,
}

/// How the channels of all coordinators begin. A node publishes in no others.
pub const CHANNEL: &str = "lock.quorum:";

/// A request that waits if the lock is not free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub place: Place,
    /// For how many milliseconds the node waits for the request when its turn has come.
    pub keep_ms: u64,
}

/// A request in a queue, for operators.
#[derive(Clone, Copy, Debug)]
pub struct Queued<'a> {
    pub owner: Owner<'a>,
    /// The time at which it came.
    pub since: Token,
    pub is_shared: bool,
}

/// A queue that is not empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) len: usize,
    /// When its first request came.
    pub(super) since: Token,
}

/// A node remembers a request for so many time-outs if it does not ask again while others have the lock.
const UNHEARD: u64 = 10;

/// What the node knows about a request that waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    owner: OwnerBuf,
    is_shared: bool,
    keep_ms: u64,
    /// When it asked last.
    asked: SteadyMillis,
    /// Since when it knows that the lock is free.
    called: Option<SteadyMillis>,
}

impl Waiting {
    /// The last moment at which others wait for this request if it is the first.
    fn until(&self) -> SteadyMillis {
        let (from, ms) = match self.called {
            Some(called) => (called, self.keep_ms),
            None => (self.asked, self.keep_ms.saturating_mul(UNHEARD)),
        };
        SteadyMillis(from.0.saturating_add(ms))
    }

    /// The last moment at which it counts as waiting, unless it asks again.
    fn remembered_until(&self) -> SteadyMillis {
        let ms = self.keep_ms.saturating_mul(UNHEARD);
        SteadyMillis(self.asked.0.saturating_add(ms)).max(self.until())
    }
}

/// Who can be granted a lock.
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
    /// The places of those that do not share the lock.
    writers: BTreeSet<Place>,
    /// All places, by [`Waiting::remembered_until`].
    ends: BTreeSet<(SteadyMillis, Place)>,
    /// When to look at the lock, because it is free by then if nobody renews it.
    free_at: Option<SteadyMillis>,
    /// The requests to call.
    calls: Vec<Place>,
}

impl Queue {
    /// Whether a request has to let others go first. A request without a place is behind all others.
    pub(super) fn is_before(&self, place: Option<&Place>, is_shared: bool) -> bool {
        let first = if is_shared {
            self.writers.first()
        } else {
            self.places.first_key_value().map(|(first, _)| first)
        };
        first.is_some_and(|first| place.is_none_or(|place| first < place))
    }

    /// Adds a request, or notes that it has asked again. `knows` says that it knows the lock to be free.
    pub(super) fn join(
        &mut self,
        waiter: &Waiter,
        owner: Owner<'_>,
        is_shared: bool,
        knows: bool,
        now: SteadyMillis,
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
            called: knows.then_some(now),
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

    /// Calls the requests whose turn it is, unless they know that. `end` says when a lock expires that is held.
    pub(super) fn call(&mut self, room: Room, end: Option<SteadyMillis>, now: SteadyMillis) {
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
            if waiting.called.is_none() {
                self.ends
                    .remove(&(waiting.remembered_until(), place.clone()));
                waiting.called = Some(now);
                self.ends
                    .insert((waiting.remembered_until(), place.clone()));
                self.calls.push(place.clone());
            }
            if !waiting.is_shared {
                break;
            }
        }
    }

    /// Drops the first requests while their coordinators are silent. Others of the same coordinator are dropped with
    /// them, so that nobody waits for each of them in turn.
    fn drop_silent(&mut self, now: SteadyMillis) {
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

    /// Drops the silent requests behind the first, which would be dropped as soon as they came to the front.
    fn drop_forgotten(&mut self, now: SteadyMillis) {
        while self.ends.first().is_some_and(|(end, _)| *end < now)
            && let Some((_, place)) = self.ends.pop_first()
        {
            self.leave(&place);
        }
    }

    /// When to use [`call`](Self::call) because time has passed.
    pub(super) fn due(&self) -> Option<SteadyMillis> {
        let (_, first) = self.places.first_key_value()?;
        let (earliest_end, _) = self.ends.first()?;
        let dropped = SteadyMillis(first.until().min(*earliest_end).0.saturating_add(1));
        Some(self.free_at.map_or(dropped, |free_at| dropped.min(free_at)))
    }

    /// `None` if nobody waits.
    pub(super) fn extent(&self) -> Option<Extent> {
        let (first, _) = self.places.first_key_value()?;
        Some(Extent {
            len: self.places.len(),
            since: first.since,
        })
    }

    /// All requests, the first one first.
    pub(super) fn requests(&self) -> impl Iterator<Item = Queued<'_>> {
        self.places.iter().map(|(place, waiting)| Queued {
            owner: waiting.owner.as_owner(),
            since: place.since,
            is_shared: waiting.is_shared,
        })
    }

    /// The requests to call since the last time.
    pub(super) fn take_calls(&mut self) -> Vec<Place> {
        std::mem::take(&mut self.calls)
    }
}
