//! Computes the validity of a grant or renewal: the time for which the client can rely on its lock.

use lock::lease::Ttl;

/// How long the client can rely on its lock after a round, in milliseconds: `ttl - elapsed - (ttl / 100 + 2)`; `None`
/// if that is less than 1.
///
/// `elapsed` is the time since the round began, in microseconds of a monotonic clock. It is rounded up to milliseconds.
/// All of it is deducted, because a node may have started the lease as soon as the round began. The 1 % of `ttl` allows
/// for clocks that run at different speeds, and the 2 ms allow for the limited precision of key expiry.
pub fn validity(ttl: Ttl, elapsed: u64) -> Option<u64> {
    longest_validity(ttl)
        .checked_sub(elapsed.div_ceil(1_000))
        .filter(|left| *left > 0)
}

/// The validity in milliseconds if the round takes no time: `ttl` minus the allowance for clock drift, but at least
/// zero.
pub(super) fn longest_validity(ttl: Ttl) -> u64 {
    let ttl = ttl.millis();
    ttl.saturating_sub(ttl / 100 + 2)
}
