//! What comes out of the gate. Where a TTL is optional, `None` asks about the longest wait of any pause.

use super::cause::{Cause, Doubt, FenceCause};
use super::heartbeat::RECOVERY_MS;
use super::mark::Mark;
use super::pause::{Pause, Setting};
use super::state::{Gate, Settings};
use crate::failover::Standing;
use crate::lease::Ttl;
use crate::refusal::Refusal;
use crate::time::{MonotonicMillis, Now, UnixMillis};

/// The estimated length of a wait that only evidence ends.
const UNKNOWN_MS: u64 = 1;

/// What a server refuses now, for `INFO`, the log and the doctor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub cause: Cause,
    /// The time until all TTLs are granted, or `None` if only evidence ends the wait.
    pub left_ms: Option<u64>,
    /// Whether that countdown begins only once `min-replicas-to-write` is met.
    pub awaits_replicas: bool,
    /// What is left of the pauses, which can run behind a doubt.
    pub pause_ms: u64,
    /// The longest TTL that is granted now, or 0.
    pub granted_ttl_ms: u64,
    /// While none is: the longest TTL that will be granted first, and in how many milliseconds, if others wait longer.
    pub first: Option<(u64, u64)>,
}

impl Gate {
    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// The suspicion that another primary has replaced this one.
    pub fn doubt(&self) -> Option<Doubt> {
        (self.isolation_doubt).or_else(|| self.fence.cause().map(Doubt::Fenced))
    }

    /// Fails while no lease of `ttl` may be extended, since a successor could be waiting for it to expire.
    pub(crate) fn check_renewal(&self, ttl: Ttl, now: Now) -> Result<(), Refusal> {
        match self.doubt() {
            Some(Doubt::Fenced(cause)) => Err(Refusal::Fenced(cause)),
            Some(Doubt::Unconfirmed) => Err(Refusal::Unconfirmed),
            _ if self.heartbeat.has_stalled(now) => Err(Refusal::Unconfirmed),
            _ if self.bars(Some(ttl)) => Err(Refusal::LongLease),
            _ => Ok(()),
        }
    }

    /// Fails if a new lease of `ttl` must not even be waited for, since the client should look for another primary.
    /// After a restart, and during a pause, waiting is as good until a successor is known.
    pub(crate) fn check_acquire(&self, ttl: Ttl, now: Now) -> Result<(), Refusal> {
        match self.check_renewal(ttl, now) {
            Err(Refusal::Fenced(FenceCause::Restart)) => Ok(()),
            refusal @ Err(Refusal::Fenced(FenceCause::Successor)) => refusal,
            Err(_) if self.is_paused(Some(ttl), now) => Ok(()),
            checked => checked,
        }
    }

    /// Whether some leases are not renewed either. Only evidence ends that.
    pub fn refuses_renewals(&self, now: Now) -> bool {
        self.is_primary_role_unconfirmed(now) || self.fence.bars_long_leases()
    }

    /// The milliseconds until a new lease of `ttl` is granted, and why, unless it is granted now. While the end depends
    /// on evidence, the time is only an estimate.
    pub fn wait(&self, ttl: Option<Ttl>, now: Now) -> Option<(u64, Cause)> {
        let doubt = self.doubt().map(|doubt| {
            let ms = match doubt {
                Doubt::Replaced { until } => until.0.saturating_sub(now.monotonic.as_millis().0),
                _ => 0,
            };
            (ms.max(UNKNOWN_MS), Cause::Doubt(doubt))
        });
        longer(self.wait_ignoring_doubt(ttl, now), doubt)
    }

    /// The time of [`wait`](Self::wait), or 0.
    pub fn left_ms(&self, ttl: Option<Ttl>, now: Now) -> u64 {
        self.wait(ttl, now).map_or(0, |(ms, _)| ms)
    }

    /// Whether a new lease of `ttl` would have to wait even without any doubt.
    pub fn is_paused(&self, ttl: Option<Ttl>, now: Now) -> bool {
        self.wait_ignoring_doubt(ttl, now).is_some()
    }

    fn wait_ignoring_doubt(&self, ttl: Option<Ttl>, now: Now) -> Option<(u64, Cause)> {
        let mut wait = self.bars(ttl).then(|| {
            let ms = self.fence.long_lease_wait_ms(now.monotonic.as_millis());
            (ms.max(UNKNOWN_MS), Cause::LostReplica)
        });
        for pause in &self.pauses {
            let ms = pause.left_ms(ttl, now.monotonic.as_millis());
            wait = longer(wait, (ms > 0).then_some((ms, pause.cause)));
        }
        let stall = (self.heartbeat.has_stalled(now)).then_some((RECOVERY_MS, Cause::Stall));
        longer(wait, stall)
    }

    /// With `lock.max-ttl`, a successor's quiet time covers every lease.
    fn bars(&self, ttl: Option<Ttl>) -> bool {
        self.fence.bars_long_leases()
            && self.settings.pauses_by_ttl()
            && ttl.is_some_and(|ttl| ttl.millis() > self.settings.failover_quiet_ms)
    }

    /// Whether evidence must come before a lease of `ttl` is granted, so that no timer can be set for that.
    pub(crate) fn is_open_ended(&self, ttl: Option<Ttl>) -> bool {
        self.is_countdown_pending() || self.doubt().is_some() || self.bars(ttl)
    }

    /// When the pauses end for a lease of `ttl`. `None` if there is none, or if the wait is open-ended.
    pub fn until(&self, ttl: Option<Ttl>) -> Option<MonotonicMillis> {
        let ends = self.pauses.iter().filter_map(|pause| pause.end(ttl));
        ends.max().filter(|_| !self.is_open_ended(ttl))
    }

    /// Whether a pause ends earlier for shorter leases.
    pub(crate) fn is_by_ttl(&self) -> bool {
        (self.pauses.iter()).any(|pause| pause.floor_ms < pause.cap_ms)
    }

    /// Whether a pause waits for [`start_countdown`](Self::start_countdown).
    pub fn is_countdown_pending(&self) -> bool {
        self.pauses.iter().any(|pause| pause.from.is_none())
    }

    /// Whether the replicas have yet to confirm that they still follow this primary. No lease is renewed then.
    pub fn is_primary_role_unconfirmed(&self, now: Now) -> bool {
        matches!(self.doubt(), Some(Doubt::Unconfirmed | Doubt::Fenced(_)))
            || self.heartbeat.has_stalled(now)
    }

    /// Milliseconds since the last stall ended, if there was one.
    pub(crate) fn ms_since_stall(&self, now: Now) -> Option<u64> {
        self.heartbeat.ms_since_stall(now)
    }

    /// Whether the server stalled so recently that its view of its replicas may be stale.
    pub(crate) fn is_recovering_from_stall(&self, now: Now) -> bool {
        self.ms_since_stall(now).is_some_and(|ms| ms < RECOVERY_MS)
    }

    pub(crate) fn has_reopened(&self) -> bool {
        self.has_reopened
    }

    /// Milliseconds until this node of a quorum may vote again, or 0.
    pub fn votes_left_ms(&self, now: MonotonicMillis) -> u64 {
        self.vote_pause.map_or(0, |pause| pause.left_ms(None, now))
    }

    /// `None` while every lock is granted.
    pub fn status(&self, now: Now) -> Option<Status> {
        let monotonic = now.monotonic.as_millis();
        let pause = self.wait_ignoring_doubt(None, now);
        let awaits_replicas = self.is_countdown_pending();
        let is_stall = self.settings.tracks_isolation() && self.is_recovering_from_stall(now);
        let mut status = Status {
            cause: Cause::LostReplica,
            left_ms: self.wait(None, now).map(|(ms, _)| ms),
            awaits_replicas,
            pause_ms: pause.map_or(0, |(ms, _)| ms),
            granted_ttl_ms: 0,
            first: None,
        };
        match (self.doubt(), pause) {
            (_, Some((_, cause))) if awaits_replicas => status.cause = cause,
            (Some(Doubt::Unconfirmed), _) | (None, Some(_)) if is_stall => {
                status.cause = Cause::Stall;
                status.left_ms = pause.map(|(ms, _)| ms);
            }
            (Some(doubt), _) => {
                status.cause = Cause::Doubt(doubt);
                let is_timed = matches!(doubt, Doubt::Replaced { .. })
                    || doubt == Doubt::Unconfirmed && pause.is_some();
                status.left_ms.take_if(|_| !is_timed);
            }
            (None, Some((_, Cause::Stall))) => {
                status.cause = Cause::Doubt(Doubt::Fenced(FenceCause::Stall));
                status.left_ms = None;
            }
            (None, Some((all_ms, cause))) => {
                status.cause = cause;
                let running = || (self.pauses.iter()).filter(|it| it.left_ms(None, monotonic) > 0);
                let granted = running().map(|it| it.longest_granted_ms(monotonic));
                status.granted_ttl_ms = granted.min().unwrap_or(0);
                let first = running()
                    .filter(|it| it.floor_ms < it.cap_ms)
                    .map(|it| it.floor_ms)
                    .min();
                let first = first.map(|ms| (ms, self.left_ms(Some(Ttl::clamped(ms)), now)));
                status.first = first.filter(|(_, ms)| (1..all_ms).contains(ms));
            }
            (None, None) if self.fence.bars_long_leases() && self.settings.pauses_by_ttl() => {
                status.granted_ttl_ms = self.settings.failover_quiet_ms;
            }
            (None, None) => return None,
        }
        Some(status)
    }

    /// Whether leases may run that this server does not know of.
    pub fn may_lack_locks(&self, now: MonotonicMillis) -> bool {
        (self.pauses.iter()).any(|it| it.cause != Cause::Stall && it.left_ms(None, now) > 0)
    }

    /// The pauses that a restart or a handover would forget. With `lock.max-ttl`, either begins a new quiet time.
    fn pauses_to_pass_on(&self) -> impl Iterator<Item = &Pause> {
        (self.pauses.iter()).filter(|pause| pause.setting != Setting::MaxTtl)
    }

    /// For how much longer a restart must pause on account of the running pauses.
    pub fn unknown_leases_ms(&self, now: MonotonicMillis) -> u64 {
        let left = self.pauses_to_pass_on().map(|it| it.leases_left_ms(now));
        left.max().unwrap_or(0)
    }

    /// The longest lease of the last day or two that a successor's pause must cover, if that is above the usual one.
    fn lease_to_pass_on_ms(&self) -> Option<u64> {
        let is_needed =
            self.settings.pauses_by_ttl() && (self.is_replica || self.fence.has_replicas());
        (self.leases.unusual_ms(self.settings.failover_quiet_ms)).filter(|_| is_needed)
    }

    /// The longest lease of the last day or two, if a successor's pause would not cover it.
    pub fn uncovered_lease_ms(&self) -> Option<u64> {
        let is_exposed = self.settings.pauses_by_ttl() && self.fence.has_replicas();
        Some(self.leases.longest_ms())
            .filter(|ms| is_exposed && *ms > self.settings.failover_quiet_ms)
    }

    /// What the next start must know about the shard.
    pub fn standing(&self) -> Standing {
        let lease_ms = self.lease_to_pass_on_ms().unwrap_or(0);
        Standing {
            longest_lease_ms: lease_ms.try_into().unwrap_or(u32::MAX),
            ..self.fence.standing()
        }
    }

    /// What this primary's replicas must know. In a cluster, only a proof ends a successor's pause.
    pub fn mark(&self, now: Now) -> Mark {
        let left = (self.pauses_to_pass_on()).map(|it| it.left_ms(None, now.monotonic.as_millis()));
        match left.max() {
            Some(ms @ 1..) if self.settings.node_timeout_ms.is_none() => Mark::Paused(UnixMillis(
                now.wall.as_millis().0.saturating_add_unsigned(ms),
            )),
            _ => self
                .lease_to_pass_on_ms()
                .map_or(Mark::Nothing, Mark::Lease),
        }
    }

    /// Whether the [`mark`](Self::mark) may have changed in a way that should not wait for the cron.
    pub fn has_news(&self) -> bool {
        self.has_news
    }

    /// Whether Sentinels were heard lately. The caller must then report their [hellos](Self::on_hello).
    pub fn is_watched(&self) -> bool {
        self.fence.is_watched()
    }

    /// Whether the caller must also report hellos as soon as anybody subscribes to them.
    pub fn may_be_watched(&self) -> bool {
        self.settings.has_fence()
            && self.settings.node_timeout_ms.is_none()
            && (self.is_replica || self.fence.has_replicas() || self.fence.was_promoted())
    }

    /// Whether the replicas need new bytes to acknowledge.
    pub fn needs_write(&self) -> bool {
        self.fence.needs_write()
    }
}

fn longer(one: Option<(u64, Cause)>, other: Option<(u64, Cause)>) -> Option<(u64, Cause)> {
    match (one, other) {
        (Some((ms, _)), Some((other_ms, _))) if other_ms > ms => other,
        _ => one.or(other),
    }
}
