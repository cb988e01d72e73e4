//! Reads the machine's wall clock, and checks the expiry times of keys against it.

use std::time::{SystemTime, UNIX_EPOCH};

use super::server::Server;
use super::words::ToWord;

/// The current Unix time in microseconds. Fencing tokens are derived from the time in this unit.
pub fn unix_micros() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(now.as_micros()).unwrap()
}

/// An upper bound of the current Unix time on a server without a fake clock, in microseconds. Adds 1 ms to the
/// machine's time, because the clock of Valkey 9.1 can be that far ahead: see
/// [`Flavour::clock_ahead_ms`](crate::Flavour::clock_ahead_ms).
pub fn latest_server_micros() -> i64 {
    unix_micros() + 1_000
}

/// The current Unix time in milliseconds, the unit in which keys' expiry times are given.
pub fn unix_millis() -> i64 {
    unix_micros() / 1_000
}

impl Server {
    /// An upper bound of the Unix time that this server has read so far, in milliseconds. It exceeds the machine's
    /// time by [`Flavour::clock_ahead_ms`](crate::Flavour::clock_ahead_ms).
    pub fn latest_millis(&self) -> i64 {
        unix_millis() + self.flavour().clock_ahead_ms()
    }

    /// When `key` expires, in unix milliseconds; -1 for never, -2 when there is no such key.
    pub fn deadline(&self, key: impl ToWord) -> i64 {
        self.call(("PEXPIRETIME", key.to_word())).as_int()
    }

    /// Asserts that `key` has a lease of `ttl` milliseconds that began with the grant of `token`.
    ///
    /// A token is the time of its grant in microseconds. But grants in one turn of the event loop get consecutive
    /// tokens, so a token can fall in the millisecond after its lease began.
    #[track_caller]
    pub fn assert_lease(&self, key: &str, token: i64, ttl: i64) {
        const GRANTS_PER_TURN: i64 = 10;
        let earliest = (token - GRANTS_PER_TURN) / 1_000;
        let began = self.deadline(key) - ttl;
        assert!(
            (earliest..=token / 1_000).contains(&began),
            "the lease of {key} began at {began}, but its token is {token}"
        );
    }

    /// Runs `action`, and asserts that it gave `key` a lease of `ttl` milliseconds. The lease may start at any time
    /// during the action, so the machine's speed does not matter.
    pub fn leased<R>(&self, key: impl ToWord, ttl: i64, action: impl FnOnce() -> R) -> R {
        let before = unix_millis();
        let result = action();
        let after = self.latest_millis();
        let deadline = self.deadline(key);
        assert!(
            (before + ttl..=after + ttl).contains(&deadline),
            "the deadline {deadline} is not {ttl} ms after a moment between {before} and {after}"
        );
        result
    }
}
