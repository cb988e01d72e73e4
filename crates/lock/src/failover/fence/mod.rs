//! Stops a primary from granting and renewing locks, unless it has evidence that it was not replaced.
//!
//! It serves locks while all its [replicas] acknowledge, or while it hears most [Sentinels](sentinels) and none knows of
//! a later failover. In a cluster, the other [primaries] take the place of the Sentinels.

mod hearing;
mod peak;
mod primaries;
mod replicas;
mod sentinels;

pub(super) use peak::FORGET_MS;
pub use replicas::Replica;

use super::rule::SafetyRule;
use super::standing::Standing;
use crate::gate::{FenceCause, Turn};
use crate::time::{MonotonicMillis, Now, UnixMillis};
use hearing::{HEARING_MS, Hearing, ROUND_MS};
use peak::Peak;
use primaries::Primaries;
use replicas::Replicas;
use sentinels::Sentinels;

/// How long a replaced primary can go on granting. A Sentinel that it still hears needs a round to learn of the failover.
pub(crate) const FENCE_DELAY_MS: u64 = 2_000 + HEARING_MS;
/// Sentinels that reach a replaced primary demote it within this time.
const UNOPPOSED_MS: u64 = 20_000;
/// The most that one turn of the cron counts for. In a longer one, the server has read no messages.
const MAX_TURN_MS: u64 = 2_000;

/// What a primary can read from its server. Each reading has a cost, so the fence asks only when it must.
pub trait Surroundings {
    fn replicas(&self) -> Vec<Replica>;
    fn replication_offset(&self) -> u64;
    fn is_write_paused(&self) -> bool;
    /// When most of the cluster's primaries, counting this one, had last answered.
    fn primaries_heard_at(&self) -> UnixMillis;
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum State {
    #[default]
    Open,
    /// A replica must pass this offset. Older acknowledgements may have waited in a socket while it was promoted.
    Stalled(u64),
    /// No hello can be old yet. Without Sentinels, only the replicas' return shows that none was promoted.
    Restarted,
    Raised,
    Replica,
}

/// What a server knows about its shard. Times are milliseconds on the monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fence {
    state: State,
    /// For how long the cron has run in this state.
    state_ms: u64,
    replicas: Replicas,
    sentinels: Sentinels,
    /// Set in a cluster.
    primaries: Option<Primaries>,
    /// The highest epoch, and for how long it has stood while the replicas or the Sentinels were there.
    steady: (Option<u64>, u64),
    /// Why an open fence refuses for a moment. A mere delay can cause that, so it ends with its cause.
    passing_cause: Option<FenceCause>,
    bars_long_leases: bool,
}

impl Fence {
    pub(crate) fn set_node_timeout(&mut self, ms: Option<u64>) {
        match (&mut self.primaries, ms) {
            (Some(primaries), Some(ms)) => primaries.node_timeout_ms = ms,
            _ => self.primaries = ms.map(Primaries::new),
        }
    }

    /// Fences a server that starts, and may have been replaced while it was down.
    pub(crate) fn on_restart(&mut self, standing: Standing, MonotonicMillis(at): MonotonicMillis) {
        let peak = |count: u8| Peak {
            count: count.into(),
            at,
        };
        (self.replicas.known, self.sentinels.known) =
            (peak(standing.replicas), peak(standing.sentinels));
        self.sentinels.term = standing.term;
        if standing.replicas > 0 && SafetyRule::Restart.is_enforced() {
            self.enter(State::Restarted);
        }
    }

    pub(crate) fn on_demotion(&mut self) {
        self.enter(State::Replica);
        self.sentinels.on_demotion();
        (self.replicas, self.passing_cause, self.bars_long_leases) = Default::default();
    }

    /// Records a promotion, or a `REPLICAOF NO ONE` on a primary.
    pub(crate) fn on_promotion(
        &mut self,
        is_by_sentinel: bool,
        MonotonicMillis(now): MonotonicMillis,
    ) {
        let was_replaced =
            !self.is_open() && self.sentinels.term.is_some() && self.sentinels.know_successor();
        self.sentinels
            .on_promotion(is_by_sentinel || was_replaced, now);
        self.replicas.promoted_at = Some(now);
        self.enter(State::Open);
    }

    /// Records that the predecessor has handed over, and is a replica now.
    pub(crate) fn on_lossless_promotion(&mut self) {
        self.sentinels.is_term_unknown = false;
        if let Some(at) =
            (self.replicas.promoted_at).take_if(|_| SafetyRule::PlannedFailover.is_enforced())
        {
            self.replicas.known.raise(1, at);
        }
    }

    /// Opens the fence, and forgets the servers that are missing.
    pub(crate) fn on_operators_word(&mut self, MonotonicMillis(at): MonotonicMillis) {
        if self.state == State::Replica {
            return;
        }
        if !self.is_open() {
            self.sentinels.adopt_epoch();
            self.enter(State::Open);
        }
        // This server may have been taken out of a shard whose Sentinels have just stopped, and are still heard. Any
        // other must go on counting them, since they could promote a replica before their next hello.
        if self.was_promoted() && self.replicas.connected == 0 {
            self.sentinels.hearing = Hearing::default();
        }
        let peak = |count| Peak { count, at };
        self.sentinels.known = peak(self.sentinels.hearing.heard());
        (self.replicas.known, self.replicas.loss) = (peak(self.replicas.present), None);
        (self.passing_cause, self.bars_long_leases) = (None, false);
    }

    pub(crate) fn on_hello(&mut self, message: &[u8], MonotonicMillis(now): MonotonicMillis) {
        let (is_open, is_whole) = (self.is_open(), self.has_all_replicas());
        let has_loss = self.replicas.loss.is_some();
        self.sentinels
            .on_hello(message, is_open, is_whole, has_loss, now);
    }

    /// A Sentinel that has promoted a replica connects anew as it tells its clients, but says hello only a round later.
    /// Just after this server's own promotion, all of them connect anew.
    pub(crate) fn on_sentinel_connected(&mut self, MonotonicMillis(now): MonotonicMillis) {
        if let Some(loss) = &mut self.replicas.loss
            && now - loss.at < ROUND_MS
            && self.state_ms >= HEARING_MS
            && SafetyRule::Reconnection.is_enforced()
        {
            loss.awaits_hello_until = now + ROUND_MS + self.sentinels.hearing.slack_ms;
        }
    }

    /// Takes the place of [`update`](Self::update) on a replica, which listens so that it knows the Sentinels later.
    pub(crate) fn update_on_replica(&mut self, turn: Turn, MonotonicMillis(now): MonotonicMillis) {
        self.enter(State::Replica);
        let Sentinels { hearing, known, .. } = &mut self.sentinels;
        hearing.begin_turn(turn.ms.min(MAX_TURN_MS), false, now);
        known.forget_all_but(hearing.heard(), now);
    }

    /// Returns whether the fence has ended without evidence. The server must then pause as after a promotion.
    #[must_use]
    pub(crate) fn update(&mut self, server: &impl Surroundings, turn: Turn, now: Now) -> bool {
        let (monotonic, wall) = (now.monotonic.as_millis().0, now.wall.as_millis());
        let is_stall = turn.is_stall && SafetyRule::LongStall.is_enforced();
        if is_stall {
            self.sentinels.on_stall();
            if matches!(self.state, State::Open | State::Stalled(_)) {
                self.enter(State::Stalled(server.replication_offset()));
            }
        }
        let turn_ms = if is_stall {
            0
        } else {
            turn.ms.min(MAX_TURN_MS)
        };
        self.state_ms += turn_ms;
        self.sentinels
            .hearing
            .begin_turn(turn_ms, server.is_write_paused(), monotonic);
        let old_offset = match self.state {
            State::Stalled(offset) => Some(offset),
            _ => None,
        };
        let is_one_lost = self
            .replicas
            .count(&server.replicas(), old_offset, turn.ms, monotonic);

        let must_pause = if let Some(mut primaries) = self.primaries {
            let is_start = self.state == State::Restarted && self.state_ms == 0;
            if is_start || is_stall || is_one_lost {
                // An answer that has waited in a socket during a stall can bear this very millisecond.
                primaries.ask(UnixMillis(wall.0 + i64::from(is_stall)));
            }
            self.judge_by_primaries(primaries, server, wall);
            false
        } else {
            self.judge_by_sentinels(turn_ms, monotonic)
        };
        if self.is_open() {
            self.replicas.forget_absentees(monotonic);
            let heard = self.sentinels.hearing.heard();
            self.sentinels.known.forget_all_but(heard, monotonic);
        }
        self.bars_long_leases &= SafetyRule::LongLease.is_enforced();
        must_pause
    }

    fn judge_by_primaries(
        &mut self,
        mut primaries: Primaries,
        server: &impl Surroundings,
        now: UnixMillis,
    ) {
        let is_whole = self.has_all_replicas() && self.state != State::Restarted;
        if !is_whole {
            primaries.update(|| server.primaries_heard_at(), now);
        }
        if is_whole || primaries.have_answered() {
            self.enter(State::Open);
        }
        let is_silent = primaries.are_silent(self.sentinels.hearing.slack_ms, now)
            && SafetyRule::SilentPrimaries.is_enforced();
        self.passing_cause = (!is_whole && is_silent).then_some(FenceCause::ClusterSilence);
        self.bars_long_leases =
            !is_whole && self.replicas.loss.is_some() && !primaries.have_answered();
        self.primaries = Some(primaries);
    }

    /// Returns whether the fence has ended without evidence.
    fn judge_by_sentinels(&mut self, turn_ms: u64, now: u64) -> bool {
        let (is_whole, is_watched, sentinels) =
            (self.has_all_replicas(), self.is_watched(), &self.sentinels);
        let epoch = sentinels.hearing.highest_epoch();
        let hears_afresh = sentinels.are_enough(sentinels.hearing.heard_afresh(), now);
        let is_confirmed = !sentinels.know_successor()
            && match self.state {
                State::Open | State::Restarted => {
                    sentinels.are_enough(sentinels.hearing.heard(), now)
                }
                _ => hears_afresh,
            };
        let are_replicas_back =
            sentinels.term.is_none() && self.replicas.connected >= self.replicas.known.count;
        let is_steady = (is_whole || hears_afresh) && epoch == self.steady.0;
        self.steady = (
            epoch,
            if is_steady {
                self.steady.1 + turn_ms
            } else {
                0
            },
        );
        let may_have_rival = sentinels.is_term_unknown || sentinels.has_missed_election;
        let must_pause = match self.state {
            State::Raised | State::Stalled(_) if is_confirmed => may_have_rival,
            _ if is_confirmed => false,
            State::Restarted => self.state_ms >= UNOPPOSED_MS,
            State::Raised => {
                self.steady.1 >= UNOPPOSED_MS && SafetyRule::Unopposed.is_enforced()
                    || self.state_ms >= FORGET_MS && SafetyRule::Forget.is_enforced()
            }
            _ => false,
        };
        self.enter(match self.state {
            _ if is_confirmed || must_pause => State::Open,
            State::Open | State::Stalled(_) if is_whole => State::Open,
            // Replicas that are back later may have been primaries meanwhile.
            State::Raised if is_whole && !SafetyRule::NoReturn.is_enforced() => State::Open,
            State::Restarted if are_replicas_back => State::Open,
            State::Restarted | State::Stalled(_) if self.state_ms < HEARING_MS => self.state,
            State::Restarted if !is_watched => self.state,
            State::Open | State::Stalled(_) if !is_watched => State::Open,
            _ => State::Raised,
        });
        // The epoch also changes when Sentinels lose their files, or a failover leaves all replicas in place.
        let has_stood =
            self.is_open() && self.steady.1 >= HEARING_MS && SafetyRule::SteadyEpoch.is_enforced();
        if must_pause || has_stood {
            self.sentinels.adopt_epoch();
        }
        self.await_news_of_lost_replica(now);
        must_pause
    }

    /// A hello from before the loss of a replica does not say whether that one is being promoted. A lock that expires here
    /// meanwhile may be renewed there, and a long lease would outlast the successor's pause.
    fn await_news_of_lost_replica(&mut self, now: u64) {
        (self.passing_cause, self.bars_long_leases) = (None, false);
        let sentinels = &self.sentinels;
        if let Some(loss) = (self.replicas.loss.as_mut()).filter(|_| sentinels.is_watched()) {
            loss.is_answered |= sentinels.are_enough(sentinels.hearing.heard_since(loss.at), now);
            let is_overdue = !loss.is_answered
                && now - loss.at >= ROUND_MS + sentinels.hearing.slack_ms
                && SafetyRule::Unanswered.is_enforced();
            self.passing_cause =
                (is_overdue || now < loss.awaits_hello_until).then_some(FenceCause::Unanswered);
            self.bars_long_leases = now - loss.at < HEARING_MS;
        }
    }

    fn enter(&mut self, state: State) {
        if self.state != state {
            (self.state, self.state_ms, self.steady.1) = (state, 0, 0);
        }
    }

    fn needed_replicas(&self) -> usize {
        // Sentinel never forgets a replica, and promotes one that has just restarted.
        let least = usize::from(self.is_watched() && SafetyRule::ExpectedReplica.is_enforced());
        match self.state {
            // If it restarts as a primary, the other servers are no replicas of it.
            State::Replica if self.is_watched() && SafetyRule::FormerReplica.is_enforced() => {
                usize::MAX
            }
            State::Replica => 0,
            _ => (self
                .replicas
                .needed(self.is_watched() || self.primaries.is_some()))
            .max(least),
        }
    }

    fn has_all_replicas(&self) -> bool {
        self.replicas.present >= self.needed_replicas()
    }

    /// Why this primary must neither grant nor renew, if so.
    pub(crate) fn cause(&self) -> Option<FenceCause> {
        let sentinels = &self.sentinels;
        match self.state {
            State::Open | State::Replica => self.passing_cause,
            State::Stalled(_) => Some(FenceCause::Stall),
            State::Restarted => Some(FenceCause::Restart),
            State::Raised if sentinels.know_successor() || sentinels.is_promotion_unfinished() => {
                Some(FenceCause::Successor)
            }
            State::Raised => Some(FenceCause::Silence),
        }
    }

    /// Whether a successor may exist that the fence cannot know of yet. A lease above its pause would outlast that.
    pub(crate) fn bars_long_leases(&self) -> bool {
        self.bars_long_leases
    }

    /// For how much longer the Sentinels' news bars long leases. A cluster can take more or less.
    pub(crate) fn long_lease_wait_ms(&self, MonotonicMillis(now): MonotonicMillis) -> u64 {
        (self.replicas.loss.as_ref()).map_or(0, |loss| (loss.at + HEARING_MS).saturating_sub(now))
    }

    pub(crate) fn refuses_anything(&self) -> bool {
        self.cause().is_some() || self.bars_long_leases
    }

    /// Whether nothing but a passing cause stands against this server's role.
    pub(crate) fn is_open(&self) -> bool {
        self.state == State::Open
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.sentinels.is_watched()
    }

    /// Whether another server could take over.
    pub(crate) fn has_replicas(&self) -> bool {
        self.needed_replicas() > 0
    }

    /// Whether this server was a replica in the last ten minutes, and no predecessor has handed over to it.
    pub(crate) fn was_promoted(&self) -> bool {
        self.replicas.promoted_at.is_some()
    }

    /// Whether the replicas need new bytes to acknowledge.
    pub(crate) fn needs_write(&self) -> bool {
        matches!(self.state, State::Stalled(_))
    }

    /// What the fence must remember through a restart.
    pub(crate) fn standing(&self) -> Standing {
        let byte = |count: usize| count.try_into().unwrap_or(u8::MAX);
        let sentinels = &self.sentinels;
        Standing {
            replicas: byte(self.needed_replicas()),
            sentinels: byte(sentinels.known.count),
            term: (sentinels.term).filter(|_| {
                self.is_watched()
                    && !sentinels.is_promotion_unfinished()
                    && !sentinels.is_term_unknown
            }),
            longest_lease_ms: 0,
        }
    }
}
