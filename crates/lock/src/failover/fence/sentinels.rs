//! Whether the Sentinels confirm that this server is the primary. Their config epoch tells that, so no address of a
//! server is ever compared.

use super::hearing::{HEARING_MS, Hearing, Hello};
use super::peak::Peak;
use crate::failover::rule::SafetyRule;

/// Sentinels of Valkey can send a new primary no hellos for ten seconds after a `FAILOVER`.
const LATE_CLAIM_MS: u64 = 10_000;

/// Times are milliseconds on the monotonic clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Sentinels {
    pub(super) hearing: Hearing,
    pub(super) known: Peak,
    /// The config epoch under which this server is the primary. A replica has none.
    pub(super) term: Option<u64>,
    /// Until then, the next rise of the epoch is this server's own promotion.
    claims_until: Option<u64>,
    /// The epoch before a promotion by Sentinel. If it does not rise, that failover was aborted.
    outdated: Option<u64>,
    /// Set after a promotion by Sentinel, until half of them know of it. The others still confirm the predecessor.
    pub(super) is_term_unknown: bool,
    /// The last election heard of while the fence was open.
    election: u64,
    /// Whether a later one was heard of behind the fence. Its winner may have been cut off before it told the others.
    pub(super) has_missed_election: bool,
}

impl Sentinels {
    pub(super) fn is_watched(&self) -> bool {
        self.known.count > 0
    }

    /// The three flags are what the fence found at its last turn.
    pub(super) fn on_hello(
        &mut self,
        message: &[u8],
        is_open: bool,
        has_all_replicas: bool,
        has_lost_replica: bool,
        now: u64,
    ) {
        let Some(hello) = Hello::parse(message).filter(|hello| self.hearing.record(hello)) else {
            return;
        };
        self.known.raise(self.hearing.heard(), now);
        self.outdated.take_if(|outdated| hello.epoch > *outdated);
        // While all replicas follow this server, none of them has caused the rise.
        let late_ms = if has_all_replicas {
            SafetyRule::LateClaim.or_zero(LATE_CLAIM_MS)
        } else {
            0
        };
        let is_own = (self.claims_until)
            .is_some_and(|until| now < until + late_ms || !SafetyRule::BriefClaim.is_enforced());
        if self.term.is_none() && is_open {
            // Even the first hello can tell of the lost replica's promotion. Only epoch 0 rules that out.
            let may_be_successors = has_lost_replica
                && !has_all_replicas
                && !is_own
                && SafetyRule::FirstEpoch.is_enforced();
            self.term = Some(if may_be_successors { 0 } else { hello.epoch });
        } else if Some(hello.epoch) > self.term && is_own {
            (self.term, self.claims_until) = (Some(hello.epoch), None);
        }
        if is_open {
            (self.election, self.has_missed_election) = (self.election.max(hello.election), false);
            let knowing = self.term.map_or(0, |term| self.hearing.heard_with(term));
            self.is_term_unknown &= self.outdated.is_some() || !self.are_enough(knowing, now);
        } else if Some(hello.election) > self.term.max(Some(self.election)) {
            self.has_missed_election = SafetyRule::MissedElection.is_enforced();
        }
    }

    /// `must_rise` says that the promotion counts only if the epoch rises.
    pub(super) fn on_promotion(&mut self, must_rise: bool, now: u64) {
        self.term = self.hearing.highest_epoch();
        self.outdated = self
            .term
            .filter(|_| must_rise && SafetyRule::AbortedFailover.is_enforced());
        self.is_term_unknown = must_rise && SafetyRule::KnownTerm.is_enforced();
        self.has_missed_election = false;
        self.claims_until = SafetyRule::OwnEpoch
            .is_enforced()
            .then_some(now + HEARING_MS);
    }

    pub(super) fn on_demotion(&mut self) {
        (self.term, self.claims_until, self.outdated) = (None, None, None);
    }

    /// What was heard before a stall says nothing about the time since.
    pub(super) fn on_stall(&mut self) {
        (self.hearing, self.claims_until) = (Hearing::default(), None);
    }

    /// Makes the current epoch this server's term.
    pub(super) fn adopt_epoch(&mut self) {
        self.term = self.hearing.highest_epoch().or(self.term);
        (
            self.outdated,
            self.is_term_unknown,
            self.has_missed_election,
        ) = (None, false, false);
    }

    /// Whether a Sentinel knows of a failover after this server's own.
    pub(super) fn know_successor(&self) -> bool {
        self.hearing.highest_epoch() > self.term && SafetyRule::Successor.is_enforced()
    }

    /// Whether Sentinel has promoted this server, but not finished that failover.
    pub(super) fn is_promotion_unfinished(&self) -> bool {
        self.outdated.is_some()
    }

    /// Whether `count` Sentinels rule out a failover, which needs more than half of them.
    pub(super) fn are_enough(&self, count: usize, now: u64) -> bool {
        let is_aborted =
            self.outdated.is_some() && self.claims_until.is_none_or(|until| now >= until);
        let is_half = 2 * count >= self.known.count || !SafetyRule::KnownSentinels.is_enforced();
        !is_aborted && count > 0 && is_half
    }
}
