//! Detects that a primary may have been replaced while it was cut off from its replicas.
//!
//! A primary has its *majority* while it meets `min-replicas-to-write`. Regaining a lost majority does not make it safe
//! to grant locks, because the replicas may have followed another primary in the meantime. A replica that may have done
//! so is a *stranger*. The primary resumes granting once it has a majority without counting strangers. If its majority
//! depends on strangers, it first waits until any leases from another primary have expired.
//!
//! A stall hides a failover too. What the server reads afterwards may have waited in its sockets, so it needs
//! acknowledgements of new writes, with or without a majority before the stall.

use super::proof::Position;
use super::rule::Rule;
use super::{Timing, elapsed_ms};
use crate::quiet::{Doubt, STALL_US, with_drift};
use crate::time::{MonotonicMillis, Now};
use std::mem;

/// How often a primary that may have been replaced samples its own replication offset. A replica's acknowledgement
/// counts as recent only if its offset is higher than the older of the last two samples.
const MARK_EVERY_MS: u64 = 1_000;

/// A primary's view of its replication state.
#[derive(Clone, Debug)]
pub struct Replication {
    /// The primary's replication id and current offset.
    pub end: Position,
    /// The offset that each online replica has acknowledged. Replicas that are still in a full sync are left out.
    pub acknowledged: Vec<u64>,
    /// The setting `min-replicas-to-write`.
    pub needed: usize,
    /// Whether the server itself considers `min-replicas-to-write` met.
    pub has_majority: bool,
    /// Whether the server is a cluster node. If so, returning replicas are trusted, because configuration epochs keep
    /// them from returning to a primary that was replaced.
    pub is_in_cluster: bool,
}

impl Replication {
    /// Whether enough replicas are online to meet `min-replicas-to-write`, counting even those that do not respond.
    pub fn has_enough_connections(&self) -> bool {
        self.acknowledged.len() >= self.needed
    }

    /// The highest offset that at least `count` replicas have acknowledged.
    fn acknowledged_by(&self, count: usize) -> Option<u64> {
        let mut offsets = self.acknowledged.clone();
        offsets.sort_unstable();
        offsets.into_iter().nth_back(count.checked_sub(1)?)
    }
}

/// Tracks a primary's contact with its replicas, to decide whether it may have been replaced.
#[derive(Clone, Copy, Debug, Default)]
pub struct Isolation {
    state: State,
    has_had_two_replicas: bool,
    /// Whether the deployment may have servers that never connected to this primary. Set when a server with
    /// `lock.max-ttl` starts as a primary or is promoted. Cleared by `LOCK.QUIET END`, or when the old primary's
    /// failover [`Proof`](super::Proof) is accepted.
    may_have_unseen_servers: bool,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// There is no contact with replicas to track. This is the state after a reset, until the server meets
    /// `min-replicas-to-write`. A cluster node, or one of only two servers, also returns here from `Connected` when it
    /// loses its replicas.
    Unconnected {
        /// When this primary was last seen running, to detect a stall. `None` until the first review after a start,
        /// since loading the data is no stall.
        ran_at: Option<Now>,
    },
    Connected(Contact),
    Isolated(Break),
}

impl Default for State {
    fn default() -> Self {
        Self::Unconnected { ran_at: None }
    }
}

/// A moment at which the primary met `min-replicas-to-write`, and the replication position that enough replicas had
/// acknowledged by then.
#[derive(Clone, Copy, Debug)]
struct Contact {
    at: Now,
    acknowledged: Position,
}

#[derive(Clone, Copy, Debug)]
struct Break {
    /// What returning replicas are compared with. `None` if all are trusted: in a cluster, or if this primary has had
    /// no majority yet, and so still has its quiet time ahead.
    last_contact: Option<Contact>,
    quiet_ms: u64,
    /// Whether the server has stalled during this break, or the break began with a stall.
    has_stalled: bool,
    /// The number of sync requests from replicas that may have followed another primary. A replica that reconnects can
    /// be counted more than once.
    strangers: usize,
    /// Whether a trusted replica has asked to sync since the last call of `review`. A replica is trusted unless it is
    /// suspected of having followed another primary.
    has_just_returned: bool,
    /// The last two samples of the primary's replication offset, the older one first. An acknowledgement counts as
    /// recent only if its offset is above the older sample.
    marks: [u64; 2],
    marked_at: Now,
    /// When all leases that another primary could have granted will have expired. That is `quiet_ms` after enough
    /// replicas returned to this primary.
    safe_at: Option<MonotonicMillis>,
}

impl Isolation {
    /// Updates the state from `seen`. Returns a [`Doubt`] if this primary may have been replaced, and so must not grant
    /// locks.
    ///
    /// Call it several times a second, and whenever a replica connects or disconnects. While it returns `Some`, the
    /// caller must keep writing to the replicas and report [their sync requests](Self::asked_to_sync).
    pub fn review(
        &mut self,
        seen: &Replication,
        timing: impl FnOnce() -> Timing,
        now: Now,
    ) -> Option<Doubt> {
        self.saw_replicas(seen.acknowledged.len());
        let (contact, ran_at) = match self.state {
            State::Unconnected { ran_at } => (None, ran_at),
            State::Connected(contact) => (Some(contact), Some(contact.at)),
            State::Isolated(_) => (None, None),
        };
        let has_stalled = ran_at.is_some_and(|at| is_stall(at, now)) && Rule::Stall.applies();
        let has_lost_majority = contact.is_some()
            && !seen.has_majority
            && !seen.is_in_cluster
            && Rule::LostMajority.applies();
        if (has_stalled || has_lost_majority) && !self.is_one_of_two(seen) {
            self.state = State::Isolated(Break::new(contact, has_stalled, seen, timing(), now));
        }
        if let State::Isolated(gap) = &mut self.state
            && let Some(doubt) = gap.review(seen, now)
        {
            return Some(doubt);
        }
        self.state = if seen.has_majority {
            let acknowledged = Position {
                id: seen.end.id,
                offset: seen.acknowledged_by(seen.needed).unwrap_or(0),
            };
            State::Connected(Contact {
                at: now,
                acknowledged,
            })
        } else {
            State::Unconnected { ran_at: Some(now) }
        };
        None
    }

    pub(super) fn saw_replicas(&mut self, count: usize) {
        self.has_had_two_replicas |= count > 1;
    }

    /// With only two servers, this primary cannot be replaced unnoticed: the promoted replica would have no replica of
    /// its own, so `min-replicas-to-write` would keep it from writing.
    fn is_one_of_two(&self, seen: &Replication) -> bool {
        seen.needed == 1
            && !(self.has_had_two_replicas && Rule::ThirdServer.applies())
            && !(self.may_have_unseen_servers && Rule::UnseenServer.applies())
    }

    /// Records a replica's request to sync from position `from`, which is `None` if the request names none.
    pub fn asked_to_sync(&mut self, from: Option<Position>, now: Now) {
        let State::Isolated(gap) = &mut self.state else {
            return;
        };
        if gap.has_followed_nobody_else(from, now) {
            gap.has_just_returned = true;
        } else {
            gap.strangers = gap.strangers.saturating_add(1);
        }
    }

    /// Resets the state after a start or promotion, when the other servers are still unknown.
    pub fn begin_as_primary(&mut self) {
        self.reset();
        self.may_have_unseen_servers = true;
    }

    /// Detects stalls from `now` on. Replicas can ask a promoted server to sync before its first review.
    pub(super) fn promoted(&mut self, now: Now) {
        self.state = State::Unconnected { ran_at: Some(now) };
    }

    /// Assumes from now on that the deployment has no servers unknown to this primary. Call it when an operator runs
    /// `LOCK.QUIET END`, or when the old primary's failover [`Proof`](super::Proof) is accepted.
    pub fn vouched_for(&mut self) {
        self.may_have_unseen_servers = false;
    }

    /// Drops any suspicion that this primary was replaced. Call it when the server stops being a primary that needs
    /// replicas, or when an operator tells it to resume granting.
    pub fn reset(&mut self) {
        self.state = State::default();
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(self.state, State::Isolated(_))
    }

    pub(super) fn has_strangers(&self) -> bool {
        matches!(self.state, State::Isolated(gap) if gap.strangers > 0)
    }
}

impl Break {
    fn new(
        last_contact: Option<Contact>,
        has_stalled: bool,
        seen: &Replication,
        timing: Timing,
        now: Now,
    ) -> Self {
        Self {
            last_contact: last_contact.filter(|_| !seen.is_in_cluster),
            quiet_ms: with_drift(timing.quiet_ms),
            has_stalled,
            strangers: 0,
            has_just_returned: false,
            marks: [seen.end.offset; 2],
            marked_at: now,
            safe_at: None,
        }
    }

    /// Whether to assume that a replica that reconnects at position `from` has not followed another primary meanwhile.
    ///
    /// If there is a `last_contact`, three conditions must hold:
    ///
    /// - The replica reports this primary's replication id. Following another primary would have changed the id.
    /// - Its offset is at least the one acknowledged at the last contact. This catches a replica that got the old id
    ///   back by restarting from an older snapshot.
    /// - It returns within `quiet_ms` of the last contact, before another primary can start granting. This is needed
    ///   because an up-to-date snapshot passes the first two checks.
    ///
    /// A replica that returns in time from such a snapshot can still hide that another primary has renewed leases.
    /// This is a known limit, listed in `docs/reference/guarantees.md`.
    fn has_followed_nobody_else(&self, from: Option<Position>, now: Now) -> bool {
        let Some(Contact { at, acknowledged }) = self.last_contact else {
            return true;
        };
        let Some(from) = from else {
            return false;
        };
        (from.id == acknowledged.id || !Rule::OwnHistory.applies())
            && (from.offset >= acknowledged.offset || !Rule::NoOldSnapshot.applies())
            && (elapsed_ms(at, now) < self.quiet_ms || !Rule::ShortBreak.applies())
    }

    /// Checks whether enough trusted replicas have returned. Returns the reason why grants must stay paused, or `None`
    /// once the primary may grant again.
    fn review(&mut self, seen: &Replication, now: Now) -> Option<Doubt> {
        let has_stalled = is_stall(self.marked_at, now);
        self.has_stalled |= has_stalled;
        if has_stalled || elapsed_ms(self.marked_at, now) >= MARK_EVERY_MS {
            let [_, newer] = self.marks;
            let older = if has_stalled { seen.end.offset } else { newer };
            (self.marks, self.marked_at) = ([older, seen.end.offset], now);
        }
        if (has_stalled || !seen.has_majority) && Rule::WholeQuietTime.applies() {
            self.safe_at = None;
        }
        // If only one replica is needed, and none of the returning replicas can have followed another primary, a sync
        // request counts as an acknowledgement. That lets grants resume sooner. After a stall it does not count,
        // because the replica may have sent it before it left.
        let is_back = mem::take(&mut self.has_just_returned)
            && seen.needed == 1
            && self.strangers == 0
            && !(self.has_stalled && Rule::FreshRequest.applies());
        let are_enough = self.are_following(seen.needed.saturating_add(self.strangers), seen);
        if seen.has_majority && (is_back || are_enough) {
            return None;
        }
        let now = now.monotonic.as_millis().0;
        if seen.has_majority && self.are_following(seen.needed, seen) {
            let end = MonotonicMillis(now.saturating_add(self.quiet_ms));
            self.safe_at.get_or_insert(end);
        }
        match self.safe_at {
            None => Some(Doubt::Unconfirmed),
            Some(end) if end.0 > now => Some(Doubt::Replaced { until: end }),
            Some(_) => None,
        }
    }

    /// Whether at least `count` replicas have acknowledged recent writes. The server's own count is not enough, since
    /// it also accepts old acknowledgements that the network delayed.
    fn are_following(&self, count: usize, seen: &Replication) -> bool {
        let [older, _] = self.marks;
        seen.acknowledged_by(count)
            .is_some_and(|offset| offset > older || !Rule::FreshAcknowledgement.applies())
    }
}

fn is_stall(from: Now, to: Now) -> bool {
    elapsed_ms(from, to) > STALL_US / 1_000
}
