//! Tests of `WATCHDOG` on a primary that is suspended for 3 seconds. When it resumes, less than a third of the lease is
//! left.

use std::thread;
use std::time::Duration;

use testkit::waiters::LONG;
use testkit::{Flavour, Raw, on_servers, unix_millis, wait_until};

use super::returns::{Servers, build};

const TTL: i64 = 4_400;
const FREEZE_MS: i64 = 3_000;

/// How long the watchdog waits for the replicas after a stall.
const CONFIRMATION_MS: i64 = 500;

/// Acquires a lock with `WATCHDOG`, suspends the primary for 3 seconds, and resumes it. Returns the servers, the
/// holder's connection and the lease's deadline. If `lags` is true, the replicas receive nothing but keep sending
/// acknowledgements.
///
/// A primary counts its healthy replicas once in `hz` turns of its cron. If it counts right after resuming, it finds
/// none, and refuses writes until the next count. The watchdog cannot wait that long to renew, so it must disconnect
/// the holder before the lease ends. In that case this function checks the disconnect and starts over, with a different
/// delay so that the count falls at a different moment.
fn freeze(flavour: Flavour, lags: bool) -> (Servers<2>, Raw, i64) {
    let attempt = |delay| {
        let servers = Servers::<2>::start(|| build(flavour, LONG));
        for replica in servers.replicas.iter().filter(|_| lags) {
            servers.network.hold_back_from(replica.port());
        }
        thread::sleep(Duration::from_millis(delay));
        let mut holder = servers.old.raw();
        assert!(
            holder
                .call(("LOCK.ACQUIRE", "k", "a", TTL, "WATCHDOG"))
                .as_int()
                > 0
        );
        let lease_ends = servers.old.deadline("k");
        let paused = servers.old.pause();
        thread::sleep(Duration::from_millis(
            (resumes_at(lease_ends) - unix_millis()).unsigned_abs(),
        ));
        drop(paused);
        let counted = servers
            .old
            .info_number("replication", "min_slaves_good_slaves");
        if counted == 0 {
            assert_warned_in_time(&servers, holder, lease_ends);
            return None;
        }
        Some((servers, holder, lease_ends))
    };
    [0, 300, 800, 500, 700, 100]
        .into_iter()
        .find_map(attempt)
        .expect("a server that counts its replicas")
}

/// The earliest time at which [`freeze`] resumes the primary.
fn resumes_at(lease_ends: i64) -> i64 {
    lease_ends - TTL + FREEZE_MS
}

/// Freezes a primary whose replicas do not lag, and returns whether the watchdog then renews the lease. If it does not,
/// asserts that it disconnected the holder, and only after it had waited for the replicas.
fn renews_after_a_freeze(flavour: Flavour) -> bool {
    let (servers, mut holder, lease_ends) = freeze(flavour, false);
    let is_renewed = || servers.old.deadline("k") > lease_ends;
    wait_until("a renewal", || is_renewed() || holder.has_reply());
    if !holder.has_reply() {
        return true;
    }
    let waited = unix_millis() - resumes_at(lease_ends);
    // The server counts whole milliseconds, on a clock that can be one ahead of the test's.
    assert!(
        waited >= CONFIRMATION_MS - 2,
        "the connection is closed after {waited} ms"
    );
    assert!(!is_renewed(), "the connection is closed despite a renewal");
    false
}

/// Asserts that the server closes the holder's connection before the lease expires, and has not renewed the lease.
#[track_caller]
fn assert_warned_in_time(servers: &Servers<2>, holder: Raw, lease_ends: i64) {
    holder.wait_until_closed();
    assert_eq!(servers.old.deadline("k"), lease_ends);
}

on_servers! {
    [redis_7_0, redis_8_8, valkey_9_1]

    /// The replicas need two ticks of the primary's cron to confirm it. If the machine stalls them for the rest of
    /// `CONFIRMATION_MS`, they have not kept up, and the watchdog is right to disconnect the holder. The test then
    /// starts over, once.
    fn watchdog_resumes_after_primary_freeze_if_replicas_acknowledge_in_time(flavour) needs(replicaof, plaintext) {
        assert!((0..2).any(|_| renews_after_a_freeze(flavour)), "the replicas did not confirm in time, twice");
    }

    fn watchdog_disconnects_holder_before_expiry_if_replicas_lag_after_freeze(flavour) needs(replicaof, plaintext) {
        let (servers, holder, lease_ends) = freeze(flavour, true);
        assert_warned_in_time(&servers, holder, lease_ends);
        let renew = || servers.old.call("LOCK.RENEW k a 1000");
        assert_eq!(renew().error_code(), Some("NOREPLICAS"));
        servers.network.heal();
        wait_until("the replicas to catch up", || renew().error_code().is_none());
    }
}
