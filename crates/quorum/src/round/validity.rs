//! For how long a client can rely on a lock.

use lock::lease::Ttl;

/// How long a lock is certainly held after a round, in milliseconds: `ttl - elapsed - (ttl / 100 + 2)`; `None` if that
/// is less than 1.
///
/// `elapsed` is the time since the round began, in microseconds of a monotonic clock, and counts in milliseconds,
/// rounded up. The nodes' leases began no earlier than the round. The 1 % of `ttl` allows for clocks that run at
/// different speeds, and the 2 ms for the precision with which leases end.
pub fn validity(ttl: Ttl, elapsed: u64) -> Option<u64> {
    longest_validity(ttl)
        .checked_sub(elapsed.div_ceil(1_000))
        .filter(|left| *left > 0)
}

/// The validity of a round that took no time. 0 if the allowance for clock drift uses up the `ttl`.
pub(super) fn longest_validity(ttl: Ttl) -> u64 {
    let ttl = ttl.millis();
    ttl.saturating_sub(ttl / 100 + 2)
}
