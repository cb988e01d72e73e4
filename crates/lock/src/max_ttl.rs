//! The limit on the length of leases.

use super::lease::Ttl;
use super::time::MonotonicMillis;

/// The `lock.max-ttl` setting.
///
/// After the setting is lowered, existing leases can still be as long as the old value. That value is remembered until
/// they expire, since a pause on grants (the quiet time) must outlast them.
#[derive(Clone, Copy, Debug, Default)]
pub struct MaxTtl {
    /// The current limit, or 0 for no limit.
    ms: u64,
    /// The highest earlier limit, recorded when the setting is lowered, and the time until which it is remembered.
    earlier_limit: Option<(u64, MonotonicMillis)>,
}

impl MaxTtl {
    /// The value of `lock.max-ttl` in milliseconds, or 0 for no limit.
    pub fn millis(self) -> u64 {
        self.ms
    }

    /// Changes `lock.max-ttl` to `ms`. A higher previous value is remembered until the leases granted under it have
    /// expired.
    pub fn set(&mut self, ms: u64, now: MonotonicMillis) {
        if ms < self.ms {
            let end = MonotonicMillis(now.0.saturating_add(self.ms));
            let (longest, last) = self.earlier_limit(now).unwrap_or((0, end));
            self.earlier_limit = Some((longest.max(self.ms), last.max(end)));
        }
        self.ms = ms;
    }

    /// Whether `lock.max-ttl` allows `ttl`.
    pub fn allows(self, ttl: Ttl) -> bool {
        self.ms == 0 || ttl.millis() <= self.ms
    }

    /// Caps `ttl` at `lock.max-ttl`.
    pub fn clamp(self, ttl: Ttl) -> Ttl {
        if self.allows(ttl) {
            ttl
        } else {
            Ttl::clamped(self.ms)
        }
    }

    /// The longest TTL to assume for current leases, in milliseconds, or 0 if there is no limit now. It allows for a
    /// recently lowered limit, but not for leases that were granted while there was no limit.
    pub fn longest_lease_ms(self, now: MonotonicMillis) -> u64 {
        match self.earlier_limit(now) {
            Some((ms, _)) if self.ms > 0 => ms.max(self.ms),
            _ => self.ms,
        }
    }

    fn earlier_limit(self, now: MonotonicMillis) -> Option<(u64, MonotonicMillis)> {
        self.earlier_limit.filter(|(_, end)| now < *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_possible_lease_stays_at_the_old_max_ttl_until_older_leases_expire() {
        let mut max = MaxTtl::default();
        let ttl = |ms| Ttl::from_millis(ms).expect("in range");
        assert!(max.allows(ttl(crate::lease::MAX_TTL_MS)));
        assert_eq!(max.longest_lease_ms(MonotonicMillis(0)), 0);
        for (at, ms, longest) in [
            (0, 1_000, 1_000),
            (100, 5_000, 5_000),
            (200, 2_000, 5_000),
            (300, 1_000, 5_000),
            (5_199, 1_000, 5_000),
            (5_200, 1_000, 1_000),
            (5_400, 0, 0),
            (5_500, 500, 1_000),
            (6_400, 500, 500),
        ] {
            max.set(ms, MonotonicMillis(at));
            assert_eq!(
                max.longest_lease_ms(MonotonicMillis(at)),
                longest,
                "at {at}"
            );
        }
        assert!(max.allows(ttl(500)) && !max.allows(ttl(501)));
        assert_eq!(
            (max.clamp(ttl(400)), max.clamp(ttl(501))),
            (ttl(400), ttl(500))
        );
    }
}
