//! Promises: a node's copy of each lease on the monotonic clock.
//!
//! A key expires by the wall clock. If that clock is set forward, the key can expire while the client still relies on
//! the lock. So a node refuses conflicting requests until the lock is released or deleted, or the lease has expired on
//! both clocks.

use super::queue::Room;
use crate::attempt::Attempt;
use lock::lease::Ttl;
use lock::time::MonotonicMillis;
use std::collections::{BTreeMap, BTreeSet};

/// This node's reservations of one lock. Each is for one attempt, and has a deadline on the monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Promises(Promised);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
enum Promised {
    #[default]
    Nothing,
    /// The lock is reserved exclusively for one attempt until this time.
    Exclusive(Attempt, MonotonicMillis),
    /// The lock is reserved for readers. The map has each reader's deadline, and the set orders the same entries by
    /// time.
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

    /// Reserves the lock for `attempt` for `ttl` from now. If `attempt` already has a later deadline, it keeps that
    /// one.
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

    /// Until when the lock is reserved for `attempt`, if at all.
    fn until_of(&self, attempt: Attempt) -> Option<MonotonicMillis> {
        match &self.0 {
            Promised::Exclusive(holder, until) if *holder == attempt => Some(*until),
            Promised::Shared(holders, _) => holders.get(&attempt).copied(),
            _ => None,
        }
    }

    /// Removes the reservation of `attempt`, after its hold was released or its vote undone.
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

    /// Returns which requests the unexpired promises allow (all, only readers, or none). Also returns when the last of
    /// those promises will have expired, or `None` if there are none.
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

    /// The latest deadline among the lock's reservations. `None` if there are none.
    pub(super) fn until(&self) -> Option<MonotonicMillis> {
        match &self.0 {
            Promised::Nothing => None,
            Promised::Exclusive(_, until) => Some(*until),
            Promised::Shared(_, ends) => ends.last().map(|(until, _)| *until),
        }
    }
}
