//! The longest leases that a shard has used lately. A successor must wait them out even if a rival asks for less.

use crate::lease::Ttl;
use crate::time::MonotonicMillis;

/// The libraries' default TTL. A pause covers it in any case, since a replica can miss the news of a first longer lease.
pub(super) const USUAL_LEASE_MS: u64 = 30_000;
const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy, Debug, Default)]
struct Day {
    /// The longest lease of up to `lock.failover-quiet`.
    covered_ms: u64,
    longest_ms: u64,
}

/// Remembers each lease for one to two days.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeasesInUse {
    today: Day,
    yesterday: Day,
    day: u64,
}

impl LeasesInUse {
    /// Returns whether this is the longest covered lease of the day.
    pub(super) fn record(&mut self, ttl: Ttl, cap_ms: u64) -> bool {
        let (ms, today) = (ttl.millis(), &mut self.today);
        today.longest_ms = today.longest_ms.max(ms);
        let is_new = ms > today.covered_ms && ms <= cap_ms;
        if is_new {
            today.covered_ms = ms;
        }
        is_new
    }

    pub(super) fn forget_old(&mut self, now: MonotonicMillis) {
        if now.0 / DAY_MS != self.day {
            (self.day, self.yesterday, self.today) = (now.0 / DAY_MS, self.today, Day::default());
        }
    }

    /// The longest lease of up to `cap_ms`, if that is above the usual one.
    pub(super) fn unusual_ms(&self, cap_ms: u64) -> Option<u64> {
        let days = [self.today, self.yesterday].into_iter();
        // The cap may have changed since a lease was recorded.
        let leases = days.flat_map(|day| [day.covered_ms.min(cap_ms), day.longest_ms]);
        leases
            .filter(|ms| *ms > USUAL_LEASE_MS && *ms <= cap_ms)
            .max()
    }

    pub(super) fn longest_ms(&self) -> u64 {
        self.today.longest_ms.max(self.yesterday.longest_ms)
    }
}
