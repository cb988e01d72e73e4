//! Notices that a primary may have been replaced while it was without its replicas.
//!
//! Another primary needs replicas too, and a replica can be pointed back at the old one. So a primary that has lost its
//! majority trusts its locks again only when enough replicas show that they never followed anybody else. If others
//! restore its majority, it waits until the leases of the other primary have expired.

use super::proof::Position;
use super::rule::Rule;
use super::{Timing, elapsed_ms};
use crate::quiet::{Doubt, STOOD_STILL_US, with_drift};
use crate::time::{Now, SteadyMillis};
use std::mem;

/// An acknowledgement is fresh if it covers bytes that were written at most twice this long ago.
const MARK_EVERY_MS: u64 = 1_000;

/// What a primary sees of its replicas.
#[derive(Clone, Debug)]
pub struct Replication {
    /// Where its own history ends.
    pub end: Position,
    /// The offset that each connected replica has acknowledged.
    pub acknowledged: Vec<u64>,
    /// The setting `min-replicas-to-write`.
    pub needed: usize,
    /// Whether the server accepts writes, by its own count.
    pub has_majority: bool,
    /// Epochs keep the replicas of a cluster from returning to an old primary.
    pub is_in_cluster: bool,
}

impl Replication {
    /// Whether enough replicas are connected, silent ones included, for a write to get an answer that counts.
    pub fn has_enough_connections(&self) -> bool {
        self.acknowledged.len() >= self.needed
    }

    /// The highest offset that so many replicas have acknowledged.
    fn acknowledged_by(&self, count: usize) -> Option<u64> {
        let mut offsets = self.acknowledged.clone();
        offsets.sort_unstable();
        offsets.into_iter().nth_back(count.checked_sub(1)?)
    }
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Isolation {
    state: State,
    has_had_two_replicas: bool,
    /// Set by a start or a promotion, until an operator or the old primary vouches for this server.
    may_have_unseen_servers: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// This server has had no majority in its present role, or losing it means nothing.
    #[default]
    Unconnected,
    Connected(Contact),
    Isolated(Break),
}

/// A moment at which the primary had its majority.
#[derive(Clone, Copy, Debug)]
struct Contact {
    at: Now,
    acknowledged: Position,
}

#[derive(Clone, Copy, Debug)]
struct Break {
    last_contact: Contact,
    quiet_ms: u64,
    is_in_cluster: bool,
    /// How many replicas have connected that may have followed another primary.
    strangers: usize,
    /// Whether another replica has connected since the last review.
    has_just_returned: bool,
    /// Two recent offsets of the primary, the older one first.
    marks: [u64; 2],
    marked_at: Now,
    /// When the leases of another primary are over, counted from when this one regained its majority.
    safe_at: Option<SteadyMillis>,
}

impl Isolation {
    /// Says what keeps this primary from granting. Call it several times a second, and whenever a replica comes or
    /// goes. While there is a doubt, the caller has to keep writing to the replicas and to report
    /// [their requests to sync](Self::asked_to_sync).
    pub fn review(
        &mut self,
        seen: &Replication,
        timing: impl FnOnce() -> Timing,
        now: Now,
    ) -> Option<Doubt> {
        self.saw_replicas(seen.acknowledged.len());
        if let State::Connected(contact) = self.state
            && self.may_be_replaced(contact, seen, now)
        {
            self.state = State::Isolated(Break::new(contact, seen, timing(), now));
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
            State::Unconnected
        };
        None
    }

    pub(super) fn saw_replicas(&mut self, count: usize) {
        self.has_had_two_replicas |= count > 1;
    }

    fn may_be_replaced(&self, contact: Contact, seen: &Replication, now: Now) -> bool {
        // The only other server would have no replica, and so could not write.
        let is_one_of_two = seen.needed == 1
            && !(self.has_had_two_replicas && Rule::ThirdServer.applies())
            && !(self.may_have_unseen_servers && Rule::UnseenServer.applies());
        let has_lost_majority =
            !seen.has_majority && !seen.is_in_cluster && Rule::LostMajority.applies();
        let stood_still = seen.has_majority && is_stall(contact.at, now) && Rule::Stall.applies();
        !is_one_of_two && (has_lost_majority || stood_still)
    }

    /// A replica asks to go on after `from`. `None`: it has no history.
    pub fn asked_to_sync(&mut self, from: Option<Position>, now: Now) {
        let State::Isolated(gap) = &mut self.state else {
            return;
        };
        if gap.is_in_cluster || from.is_some_and(|from| gap.has_followed_nobody_else(from, now)) {
            gap.has_just_returned = true;
        } else {
            gap.strangers = gap.strangers.saturating_add(1);
        }
    }

    /// This server was started or promoted, and has seen none of the others.
    pub fn begin_as_primary(&mut self) {
        self.state = State::Unconnected;
        self.may_have_unseen_servers = true;
    }

    /// Somebody who knows the other servers has ended the quiet time.
    pub fn vouched_for(&mut self) {
        self.may_have_unseen_servers = false;
    }

    /// Drops the doubt: the server is no primary that needs replicas, or an operator says so.
    pub fn reset(&mut self) {
        self.state = State::Unconnected;
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(self.state, State::Isolated(_))
    }

    pub(super) fn has_strangers(&self) -> bool {
        matches!(self.state, State::Isolated(gap) if gap.strangers > 0)
    }
}

impl Break {
    fn new(last_contact: Contact, seen: &Replication, timing: Timing, now: Now) -> Self {
        Self {
            last_contact,
            quiet_ms: with_drift(timing.quiet_ms),
            is_in_cluster: seen.is_in_cluster,
            strangers: 0,
            has_just_returned: false,
            marks: [seen.end.offset; 2],
            marked_at: now,
            safe_at: None,
        }
    }

    /// A replica that followed another primary has that one's history, unless it restarted from a snapshot. Most
    /// snapshots give themselves away by their offset. The time limit is for one that was taken at the very end.
    fn has_followed_nobody_else(&self, from: Position, now: Now) -> bool {
        let Contact { at, acknowledged } = self.last_contact;
        (from.id == acknowledged.id || !Rule::OwnHistory.applies())
            && (from.offset >= acknowledged.offset || !Rule::NoOldSnapshot.applies())
            && (elapsed_ms(at, now) < self.quiet_ms || !Rule::ShortBreak.applies())
    }

    /// `None` when the doubt is over.
    fn review(&mut self, seen: &Replication, now: Now) -> Option<Doubt> {
        let stood_still = is_stall(self.marked_at, now);
        if stood_still || elapsed_ms(self.marked_at, now) >= MARK_EVERY_MS {
            let [_, newer] = self.marks;
            let older = if stood_still { seen.end.offset } else { newer };
            (self.marks, self.marked_at) = ([older, seen.end.offset], now);
        }
        if (stood_still || !seen.has_majority) && Rule::WholeQuietTime.applies() {
            self.safe_at = None;
        }
        // Spares the usual layout the round trip: one replica is the majority, and it has just asked in person.
        let is_back =
            mem::take(&mut self.has_just_returned) && seen.needed == 1 && self.strangers == 0;
        let are_enough = self.are_following(seen.needed.saturating_add(self.strangers), seen);
        if seen.has_majority && (is_back || are_enough) {
            return None;
        }
        let now = now.steady.as_millis().0;
        if seen.has_majority && self.are_following(seen.needed, seen) {
            let end = SteadyMillis(now.saturating_add(self.quiet_ms));
            self.safe_at.get_or_insert(end);
        }
        match self.safe_at {
            None => Some(Doubt::Unconfirmed),
            Some(end) if end.0 > now => Some(Doubt::Replaced { until: end }),
            Some(_) => None,
        }
    }

    /// Whether so many replicas follow now. The server's own count takes an acknowledgement that was held up in the
    /// network for a sign of life.
    fn are_following(&self, count: usize, seen: &Replication) -> bool {
        let [older, _] = self.marks;
        seen.acknowledged_by(count)
            .is_some_and(|offset| offset > older || !Rule::FreshAcknowledgement.applies())
    }
}

fn is_stall(from: Now, to: Now) -> bool {
    elapsed_ms(from, to) > STOOD_STILL_US / 1_000
}
