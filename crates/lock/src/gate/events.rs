//! What goes into the gate. Each event begins or ends the pauses that it is evidence about.

use super::cause::{Cause, Doubt};
use super::heartbeat::{FENCED_STALL_MS, Heartbeat, RECOVERY_MS, STRICT_STALL_MS};
use super::leases::USUAL_LEASE_MS;
use super::mark::Mark;
use super::pause::{Pause, Setting, signed};
use super::state::{Gate, Settings};
use crate::failover::{FENCE_DELAY_MS, Fence, SafetyRule, Standing, Surroundings};
use crate::lease::Ttl;
use crate::time::{MonotonicMillis, Now};
use std::mem;

impl Gate {
    /// Call it before the first event, and after each change of settings.
    pub fn configure(&mut self, settings: Settings) {
        self.settings = settings;
        if settings.failover_quiet_ms == 0 {
            self.end_pauses(|pause| pause.setting == Setting::FailoverQuiet);
        }
        if settings.has_fence() {
            self.fence.set_node_timeout(settings.node_timeout_ms);
        } else {
            self.has_reopened |= self.fence.refuses_anything();
            self.fence = Fence::default();
        }
    }

    /// The module was loaded into a server that has run for `uptime_ms`. `has_needed_replicas` says whether
    /// `min-replicas-to-write` is met.
    pub fn on_start(&mut self, uptime_ms: u64, has_needed_replicas: bool, now: MonotonicMillis) {
        if let ms @ 1.. = self.settings.max_ttl_quiet_ms
            && !self.is_replica
        {
            let from = has_needed_replicas.then(|| signed(now).saturating_sub_unsigned(uptime_ms));
            self.begin(Pause::flat(Cause::Start, Setting::MaxTtl, from, ms));
        }
    }

    /// The start has found what the previous run knew about its shard.
    pub fn on_restart(&mut self, standing: Standing, now: MonotonicMillis) {
        self.leases.forget_old(now);
        if SafetyRule::RememberedLease.is_enforced() && standing.longest_lease_ms > 0 {
            self.on_lease(Ttl::clamped(standing.longest_lease_ms.into()));
        }
        if self.settings.has_fence() {
            self.fence.on_restart(standing, now);
            if self.is_replica {
                self.fence.on_demotion();
            }
        }
    }

    /// The journal may lack leases of up to `ms`. The quiet time of `lock.max-ttl` covers those anyway.
    pub fn on_lost_leases(&mut self, ms: u64, now: MonotonicMillis) {
        if ms > 0 && self.settings.max_ttl_quiet_ms == 0 {
            let from = Some(signed(now));
            self.begin(Pause::flat(Cause::Crash, Setting::Journal, from, ms));
        }
    }

    /// The start loads an AOF that has every lock.
    pub fn on_complete_aof(&mut self) {
        self.end_pauses(|pause| matches!(pause.cause, Cause::Start | Cause::Crash));
    }

    /// The operator has flushed all locks or switched the journal off, and so does not want those that it lacks.
    pub fn on_lost_leases_given_up(&mut self) {
        self.end_pauses(|pause| pause.setting == Setting::Journal);
    }

    /// This server was pointed at a primary, or has started as a replica.
    pub fn on_demotion(&mut self) {
        self.is_replica = true;
        self.pauses.clear();
        self.isolation_doubt = None;
        self.heartbeat = Heartbeat::default();
        self.fence.on_demotion();
    }

    /// This replica has become a primary.
    pub fn on_promotion(&mut self, is_by_sentinel: bool, has_needed_replicas: bool, now: Now) {
        self.is_replica = false;
        let monotonic = now.monotonic.as_millis();
        if self.settings.has_fence() {
            self.fence.on_promotion(is_by_sentinel, monotonic);
        } else {
            self.fence = Fence::default();
        }
        self.heartbeat.beat(now);
        self.heartbeat.limit_ms = self.stall_limit_ms();
        self.wait_out_other_primary(Cause::Promotion, has_needed_replicas, monotonic);
    }

    /// The server has accepted `REPLICAOF NO ONE`. That is how Sentinel gives a replaced primary its role back.
    pub fn on_replicaof_no_one(&mut self, now: Now) {
        if self.is_replica || !self.settings.has_fence() {
            return;
        }
        let monotonic = now.monotonic.as_millis();
        let may_be_replaced = !self.fence.is_open() || self.heartbeat.has_stalled(now);
        if may_be_replaced && SafetyRule::RegainedRole.is_enforced() {
            self.wait_out_other_primary(Cause::Unfenced, true, monotonic);
            self.has_reopened = true;
        }
        self.fence.on_promotion(false, monotonic);
    }

    /// A proof or the server's own `FAILOVER` shows that the last promotion lost no lock.
    pub fn on_lossless_promotion(&mut self) {
        self.end_pauses(|pause| matches!(pause.cause, Cause::Promotion | Cause::Stall));
        self.fence.on_lossless_promotion();
    }

    /// By `LOCK.QUIET END`, the operator asserts that no lock is missing, and that no other primary grants locks.
    pub fn on_operators_word(&mut self, now: MonotonicMillis) {
        self.pauses.clear();
        self.fence.on_operators_word(now);
        self.has_reopened = true;
    }

    /// `min-replicas-to-write` is met, so no other primary grants locks any more.
    pub fn start_countdown(&mut self, now: MonotonicMillis) {
        for pause in &mut self.pauses {
            pause.from.get_or_insert(signed(now));
        }
    }

    /// Takes over the verdict of the [`IsolationTracker`](crate::failover::IsolationTracker).
    pub fn set_isolation_doubt(&mut self, doubt: Option<Doubt>) {
        let before = mem::replace(&mut self.isolation_doubt, doubt);
        self.has_reopened |= before.is_some() && doubt.is_none();
    }

    /// The server has accepted a message on the Sentinels' channel.
    pub fn on_hello(&mut self, message: &[u8], now: MonotonicMillis) {
        self.fence.on_hello(message, now);
    }

    /// A Sentinel has opened a connection to this server.
    pub fn on_sentinel_connected(&mut self, now: MonotonicMillis) {
        self.fence.on_sentinel_connected(now);
    }

    /// A client asks for a lease of this length.
    pub fn on_lease(&mut self, ttl: Ttl) {
        let is_longest = self.leases.record(ttl, self.settings.failover_quiet_ms);
        self.has_news |= is_longest && ttl.millis() > USUAL_LEASE_MS;
    }

    /// This replica has read its primary's mark.
    pub fn on_mark(&mut self, mark: Mark) {
        if let Mark::Lease(ms) = mark
            && SafetyRule::LongestLease.is_enforced()
        {
            self.on_lease(Ttl::clamped(ms));
        }
    }

    /// Call it several times a second once the data is loaded, and when a replica comes or goes. Returns whether the
    /// server has stalled since the last call.
    pub fn update(&mut self, server: &impl Surroundings, now: Now) -> bool {
        let (turn, monotonic) = (self.heartbeat.beat(now), now.monotonic.as_millis());
        self.leases.forget_old(monotonic);
        self.end_finished_pauses(monotonic);
        if self.settings.has_fence() {
            let before = (self.fence.cause(), self.fence.bars_long_leases());
            if self.is_replica {
                self.fence.update_on_replica(turn, monotonic);
            } else if self.fence.update(server, turn, now)
                && SafetyRule::PauseAfterFence.is_enforced()
            {
                self.wait_out_other_primary(Cause::Unfenced, true, monotonic);
            }
            self.has_reopened |= before != (self.fence.cause(), self.fence.bars_long_leases());
        } else if turn.is_stall && self.settings.tracks_isolation() {
            let from = Some(signed(monotonic));
            self.begin(Pause::flat(
                Cause::Stall,
                Setting::MaxTtl,
                from,
                RECOVERY_MS,
            ));
        }
        self.has_reopened |= turn.is_stall;
        self.heartbeat.limit_ms = self.stall_limit_ms();
        turn.is_stall
    }

    /// Begins the pause in voting, for leases of up to `ms` of which `passed_ms` are over.
    pub fn pause_votes(&mut self, ms: u64, passed_ms: u64, now: MonotonicMillis) {
        let from = Some(signed(now).saturating_sub_unsigned(passed_ms));
        self.vote_pause = Some(Pause::flat(Cause::Start, Setting::MaxTtl, from, ms));
    }

    /// Returns whether there was a pause in voting, even one that has run out.
    pub fn end_vote_pause(&mut self) -> bool {
        self.vote_pause.take().is_some()
    }

    /// Whether waiters may be served that could not be at the last call.
    pub(crate) fn take_reopened(&mut self, now: MonotonicMillis) -> bool {
        self.end_finished_pauses(now);
        mem::take(&mut self.has_reopened)
    }

    /// The caller is about to bring the replicas' [`mark`](Self::mark) up to date.
    pub fn on_replicas_marked(&mut self) {
        self.has_news = false;
    }

    fn stall_limit_ms(&self) -> Option<u64> {
        if self.is_replica {
            None
        } else if self.settings.tracks_isolation() {
            Some(STRICT_STALL_MS)
        } else {
            self.fence.has_replicas().then_some(FENCED_STALL_MS)
        }
    }

    /// Pauses until the leases of a primary that may have granted until about now have expired.
    fn wait_out_other_primary(
        &mut self,
        cause: Cause,
        has_needed_replicas: bool,
        now: MonotonicMillis,
    ) {
        let (settings, now) = (self.settings, signed(now));
        if let ms @ 1.. = settings.max_ttl_quiet_ms {
            let from = has_needed_replicas.then_some(now);
            self.begin(Pause::flat(cause, Setting::MaxTtl, from, ms));
        } else if let cap_ms @ 1.. = settings.failover_quiet_ms {
            // A cluster's primary stops at its node timeout at the latest. That began to run no later than about half of
            // one after the other nodes' did.
            let margin_ms = FENCE_DELAY_MS.max(settings.node_timeout_ms.unwrap_or(0) / 2);
            let usual_ms = SafetyRule::UsualLease.or_zero(USUAL_LEASE_MS);
            let floor_ms = self
                .leases
                .unusual_ms(cap_ms)
                .unwrap_or(usual_ms)
                .min(cap_ms);
            self.begin(Pause {
                cause,
                setting: Setting::FailoverQuiet,
                from: Some(now.saturating_add_unsigned(SafetyRule::Margin.or_zero(margin_ms))),
                floor_ms,
                cap_ms: floor_ms.max(SafetyRule::OwnTtl.or_zero(cap_ms)),
            });
        }
    }

    fn begin(&mut self, pause: Pause) {
        self.pauses.retain(|other| other.cause != pause.cause);
        self.pauses.push(pause);
    }

    fn end_finished_pauses(&mut self, now: MonotonicMillis) {
        self.end_pauses(|pause| pause.left_ms(None, now) == 0);
    }

    fn end_pauses(&mut self, has_ended: impl Fn(&Pause) -> bool) {
        let count = self.pauses.len();
        self.pauses.retain(|pause| !has_ended(pause));
        self.has_reopened |= self.pauses.len() < count;
    }
}
