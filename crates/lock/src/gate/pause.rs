//! A pause: a server that may lack locks grants none until their leases must have expired.

use super::cause::Cause;
use crate::lease::Ttl;
use crate::time::MonotonicMillis;

/// Adds a safety margin to `ms`: 1 % because the leases ran on other clocks, and 2 ms for their precision.
pub(crate) fn with_drift_margin(ms: u64) -> u64 {
    ms.saturating_add(ms / 100 + 2)
}

/// The setting that asks for a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    MaxTtl,
    FailoverQuiet,
    Journal,
}

/// A TTL `t` is granted at `from + 1.01 × clamp(t, floor, cap)`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub(super) cause: Cause,
    pub(super) setting: Setting,
    /// When the last unknown lease can have begun, in monotonic milliseconds, which can be before that clock's zero.
    /// `None` while too few replicas follow this server, since they may still let another primary grant.
    pub(super) from: Option<i64>,
    pub(super) floor_ms: u64,
    pub(super) cap_ms: u64,
}

pub(super) fn signed(time: MonotonicMillis) -> i64 {
    time.0.cast_signed()
}

impl Pause {
    /// A pause that is equally long for all TTLs.
    pub(super) fn flat(cause: Cause, setting: Setting, from: Option<i64>, ms: u64) -> Self {
        Self {
            cause,
            setting,
            from,
            floor_ms: ms,
            cap_ms: ms,
        }
    }

    /// Without a TTL, the longest wait. A lease of 1 ms waits that long too, since `redis-lock run` asks for one to
    /// tell a pause from a busy lock.
    fn length_ms(self, ttl: Option<Ttl>) -> u64 {
        let asked_ms = ttl.map(Ttl::millis).filter(|ms| *ms > 1);
        let ms = asked_ms.map_or(self.cap_ms, |ms| ms.max(self.floor_ms).min(self.cap_ms));
        // The pause after a stall waits for no lease.
        if self.cause == Cause::Stall {
            ms
        } else {
            with_drift_margin(ms)
        }
    }

    pub(super) fn end(self, ttl: Option<Ttl>) -> Option<MonotonicMillis> {
        let end = self.from?.saturating_add_unsigned(self.length_ms(ttl));
        Some(MonotonicMillis(end.try_into().unwrap_or(0)))
    }

    pub(super) fn left_ms(self, ttl: Option<Ttl>, now: MonotonicMillis) -> u64 {
        (self.end(ttl)).map_or_else(|| self.length_ms(ttl), |end| end.0.saturating_sub(now.0))
    }

    /// For how much longer the unknown leases can run, without the margin for drift.
    pub(super) fn leases_left_ms(self, now: MonotonicMillis) -> u64 {
        let passed_ms = self.from.map_or(0, |from| signed(now) - from);
        self.cap_ms.saturating_sub_signed(passed_ms)
    }

    /// The longest TTL that is granted now, or 0.
    pub(super) fn longest_granted_ms(self, now: MonotonicMillis) -> u64 {
        let passed_ms = self.from.map_or(0, |from| signed(now) - from);
        // The inverse of `with_drift_margin`.
        let ms = u64::try_from(passed_ms - 2).unwrap_or(0);
        Some(ms - (ms + 1) / 101)
            .filter(|ms| *ms >= self.floor_ms)
            .unwrap_or(0)
    }
}
