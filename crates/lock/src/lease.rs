//! Lease durations and deadlines.
//!
//! A lease expires like any key: once the wall clock, in whole milliseconds, is *past* its deadline. So it lasts for
//! its TTL plus less than a millisecond. The exception is the active expiry of newer servers, which can delete a key
//! during the millisecond of its deadline, and so shorten the lease by less than a millisecond.

use super::time::{UnixMicros, UnixMillis};

/// The longest `ttl`: 2^53 - 1 milliseconds. Clients that store numbers as doubles read values up to this exactly.
pub const MAX_TTL_MS: i64 = (1 << 53) - 1;

/// How long a lease is to last from the moment it is granted or renewed: 1..=[`MAX_TTL_MS`]
/// milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ttl(i64);

impl Ttl {
    /// `None` when `ms` is out of range.
    pub fn from_millis(ms: i64) -> Option<Self> {
        (1..=MAX_TTL_MS).contains(&ms).then_some(Self(ms))
    }

    /// Creates a TTL from `ms`, clamped to the valid range.
    pub fn clamped(ms: u64) -> Self {
        Self(i64::try_from(ms).unwrap_or(MAX_TTL_MS).clamp(1, MAX_TTL_MS))
    }

    pub fn millis(self) -> u64 {
        self.0.unsigned_abs()
    }

    /// The deadline of a lease that begins at `now`.
    pub fn deadline(self, now: UnixMillis) -> Deadline {
        Deadline(now.0.saturating_add(self.0))
    }
}

/// The last millisecond of a lease, in Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(pub i64);

impl Deadline {
    /// Whether the lease is over at `now`.
    pub fn has_expired(self, now: UnixMillis) -> bool {
        now.0 > self.0
    }

    /// Milliseconds that are left of the lease at `now`, 0 when there are none.
    pub fn left_ms(self, now: UnixMillis) -> i64 {
        self.0.saturating_sub(now.0).max(0)
    }

    /// The first instant at which the lease has expired, which is the start of the millisecond after the deadline.
    pub fn first_expired_instant(self) -> UnixMicros {
        UnixMillis(self.0.saturating_add(1)).as_micros()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_accepts_only_1_to_max_ttl_ms() {
        assert_eq!(Ttl::from_millis(0), None);
        assert_eq!(Ttl::from_millis(-1), None);
        assert!(Ttl::from_millis(1).is_some());
        assert!(Ttl::from_millis(MAX_TTL_MS).is_some());
        assert_eq!(Ttl::from_millis(MAX_TTL_MS + 1), None);
    }

    #[test]
    fn a_lease_lasts_through_its_deadline_and_not_longer() {
        let deadline = Ttl::from_millis(10).map(|ttl| ttl.deadline(UnixMillis(100)));
        let deadline = deadline.expect("10 is in range");
        assert!(!deadline.has_expired(UnixMillis(110)));
        assert_eq!(deadline.left_ms(UnixMillis(110)), 0);
        assert!(deadline.has_expired(UnixMillis(111)));
        assert_eq!(deadline.left_ms(UnixMillis(111)), 0);
        assert_eq!(deadline.left_ms(UnixMillis(101)), 9);
    }

    #[test]
    fn a_lease_expires_when_the_millisecond_of_its_deadline_is_over() {
        let deadline = Deadline(1_000);
        for (now, left) in [
            (0, 1_001_000),
            (1_000_000, 1_000),
            (1_000_999, 1),
            (1_001_000, 0),
            (9_000_000, 0),
        ] {
            let now = UnixMicros(now);
            assert_eq!(
                deadline.first_expired_instant().0.saturating_sub(now.0),
                left
            );
            assert_eq!(deadline.has_expired(now.as_millis()), left == 0);
        }
        assert_eq!(Deadline(-1).first_expired_instant(), UnixMicros(0));
        assert_eq!(
            Deadline(i64::MAX).first_expired_instant(),
            UnixMicros(u64::MAX)
        );
    }
}
