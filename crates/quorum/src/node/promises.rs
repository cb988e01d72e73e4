//! Promises: a node's copy of each lease on the monotonic clock.
//!
//! A key expires by the wall clock. If that clock is set forward, the key expires while the client still relies on the
//! lock. So a node votes for no other attempt until the lease has expired on both clocks.

use super::queue::Room;
use crate::attempt::Attempt;
use lock::lease::Ttl;
use lock::time::MonotonicMillis;
use std::collections::{BTreeMap, BTreeSet};

/// The attempts for which this node has reserved one lock, and until when by the monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Promises(Promised);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
enum Promised {
    #[default]
    Nothing,
    /// Promised to one attempt until this time.
    Exclusive(Attempt, MonotonicMillis),
    /// Promised to readers: the deadlines by attempt, and the same entries ordered by time.
    Shared(
        BTreeMap<Attempt, MonotonicMillis>,
        BTreeSet<(MonotonicMillis, Attempt)>,
    ),
}

impl Promises {
    /// Whether the lock is still reserved for another attempt, in a mode that prevents a grant to `attempt`.
    pub(super) fn conflicts_with(
        &self,
        attempt: Attempt,
        is_shared: bool,
        now: MonotonicMillis,
    ) -> bool {
        match &self.0 {
            Promised::Nothing => false,
            Promised::Exclusive(holder, until) => *holder != attempt && *until >= now,
            Promised::Shared(..) if is_shared => false,
            // `attempt` wants the lock exclusively, so any unexpired share of another attempt conflicts with it.
            // Checking the two latest deadlines is enough, because at most one of them belongs to `attempt` itself.
            Promised::Shared(_, ends) => ends
                .iter()
                .rev()
                .take(2)
                .any(|(until, holder)| *holder != attempt && *until >= now),
        }
    }

    /// Promises the lock to an attempt for `ttl` from now. A promise never becomes shorter.
    pub(super) fn make(
        &mut self,
        attempt: Attempt,
        is_shared: bool,
        ttl: Ttl,
        now: MonotonicMillis,
    ) {
        let until = MonotonicMillis(now.0.saturating_add(ttl.millis()));
        let before = self.until_of(attempt);
        let until = before.map_or(until, |before| until.max(before));
        match &mut self.0 {
            Promised::Shared(holders, ends) if is_shared => {
                while let Some(&(end, gone)) = ends.first()
                    && end < now
                {
                    ends.pop_first();
                    holders.remove(&gone);
                }
                if let Some(before) = holders.insert(attempt, until) {
                    ends.remove(&(before, attempt));
                }
                ends.insert((until, attempt));
            }
            promised if is_shared => {
                let (holders, ends) = ([(attempt, until)].into(), [(until, attempt)].into());
                *promised = Promised::Shared(holders, ends);
            }
            promised => *promised = Promised::Exclusive(attempt, until),
        }
    }

    /// When the promise to an attempt expires.
    fn until_of(&self, attempt: Attempt) -> Option<MonotonicMillis> {
        match &self.0 {
            Promised::Exclusive(holder, until) if *holder == attempt => Some(*until),
            Promised::Shared(holders, _) => holders.get(&attempt).copied(),
            _ => None,
        }
    }

    /// Ends the promise to an attempt that has given up the lock.
    pub(super) fn end(&mut self, attempt: Attempt) {
        match &mut self.0 {
            Promised::Exclusive(holder, _) if *holder == attempt => self.0 = Promised::Nothing,
            Promised::Shared(holders, ends) => {
                if let Some(until) = holders.remove(&attempt) {
                    ends.remove(&(until, attempt));
                }
                if holders.is_empty() {
                    self.0 = Promised::Nothing;
                }
            }
            _ => {}
        }
    }

    /// Returns which requests the unexpired promises allow (all, only readers, or none), and the time at which all
    /// promises will have expired.
    pub(super) fn room(&self, now: MonotonicMillis) -> (Room, Option<MonotonicMillis>) {
        let Some(until) = self.until().filter(|until| *until >= now) else {
            return (Room::Everybody, None);
        };
        let room = match self.0 {
            Promised::Shared(..) => Room::Readers,
            _ => Room::Nobody,
        };
        (room, Some(MonotonicMillis(until.0.saturating_add(1))))
    }

    /// When the last promise expires. `None` if there are none.
    pub(super) fn until(&self) -> Option<MonotonicMillis> {
        match &self.0 {
            Promised::Nothing => None,
            Promised::Exclusive(_, until) => Some(*until),
            Promised::Shared(_, ends) => ends.last().map(|(until, _)| *until),
        }
    }
}
