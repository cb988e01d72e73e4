//! Tests of a primary that runs one slow command after another. It recounts its replicas only once in `hz` turns of its
//! cron, so it goes on accepting writes long after they have fallen silent.

use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use testkit::waiters::LONG;
use testkit::{Reply, Server, on_every_server, wait_until};

use super::returns::{Servers, accepts_writes, assert_grants, assert_pauses, build, follow};
use super::shards;
use super::site::{eventually, field};

/// `min-replicas-max-lag` plus 2 seconds.
const LAG_LIMIT_S: u64 = 4;
const LACKS_REPLICAS: u64 = 3;

/// Runs `test` while slow reads keep the primary's counts of its replicas about 50 seconds apart.
fn while_busy<T>(primary: &Server, test: impl FnOnce() -> T) -> T {
    // The long key ends the server's read, so the cron runs between two sleeps although the next one has arrived.
    let padding = format!("EXISTS {}", "x".repeat(1 << 16));
    let batch = ["DEBUG SLEEP 0.1", &padding];
    let mut connection = primary.raw();
    connection.send_all(batch.repeat(2));
    thread::scope(|scope| {
        // Dropping the sender ends the load, also if the test panics.
        let (_sender, receiver) = mpsc::channel::<()>();
        scope.spawn(move || {
            while receiver.try_recv() == Err(TryRecvError::Empty) {
                assert_eq!(connection.pipeline(batch)[0], "OK");
            }
        });
        assert_eq!(primary.call("CONFIG SET hz 500"), "OK");
        test()
    })
}

/// Repeats a test that returns false because the server happened to recount its replicas, which hides the fault.
fn retry_after_recount(test: impl Fn() -> bool) {
    assert!(
        (0..3).any(|_| test()),
        "the server recounted in every attempt"
    );
}

/// Returns once the cron has run, which it does after any command that outlasts its period.
fn wait_for_cron(primary: &Server) {
    assert_eq!(primary.call("DEBUG SLEEP 0.01"), "OK");
}

fn wait_for_silent_replicas(primary: &Server, count: usize) {
    eventually("the replicas' lags to reach the limit", || {
        let info = primary.call("INFO replication");
        let fields = info.as_text().split([',', '\r']);
        let lags = fields.filter_map(|field| field.strip_prefix("lag=")?.parse::<u64>().ok());
        lags.filter(|lag| *lag >= LAG_LIMIT_S).count() == count
    });
    wait_for_cron(primary);
}

fn hold(primary: &Server) {
    eventually("a grant", || {
        matches!(
            primary.call(("LOCK.ACQUIRE", "held", "a", LONG)),
            Reply::Int(_)
        )
    });
}

fn renew(primary: &Server) -> Reply {
    primary.call(("LOCK.RENEW", "held", "a", LONG))
}

/// Freezes `replicas`, and asserts that the busy primary refuses locks and writes nothing until they wake.
fn assert_refuses_without(primary: &Server, replicas: &[Server]) {
    hold(primary);
    let attempt = || {
        let frozen: Vec<_> = replicas.iter().map(Server::pause).collect();
        wait_for_silent_replicas(primary, replicas.len());
        let offset = field(primary, "master_repl_offset");
        let (acquire, renewal) = (primary.call("LOCK.ACQUIRE k b 1000"), renew(primary));
        wait_for_cron(primary);
        let later_offset = field(primary, "master_repl_offset");
        let is_count_outdated = accepts_writes(primary);
        if is_count_outdated {
            assert_eq!(acquire.error_code(), Some("NOREPLICAS"), "{acquire:?}");
            assert_eq!(renewal.error_code(), Some("NOREPLICAS"), "{renewal:?}");
            assert_eq!(
                primary.info_number("lock", "lock_quiet_reason"),
                LACKS_REPLICAS
            );
            assert_eq!(later_offset, offset);
        }
        drop(frozen);
        eventually("a renewal", || renew(primary) == 1);
        assert_grants(primary, "k");
        is_count_outdated
    };
    while_busy(primary, || retry_after_recount(attempt));
}

on_every_server! {
    /// The lag is lowered at run time, and the limit must follow it.
    fn busy_primary_refuses_grants_and_renewals_while_both_replicas_are_silent(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<2>::start(|| build(flavour, LONG).config("min-replicas-max-lag", "10"));
        assert_eq!(servers.old.call("CONFIG SET min-replicas-max-lag 2"), "OK");
        assert_refuses_without(&servers.old, &servers.replicas);
    }

    fn busy_primary_refuses_grants_and_renewals_while_three_of_four_replicas_are_silent(flavour) needs(replicaof, plaintext) {
        let servers = Servers::<4>::start(|| build(flavour, LONG).config("min-replicas-to-write", "2"));
        assert_refuses_without(&servers.old, &servers.replicas[1..]);
    }

    fn busy_cluster_node_refuses_grants_and_renewals_while_both_replicas_are_silent(flavour) needs(replicaof, plaintext) {
        let [shard] = shards::start([3], || build(flavour, LONG));
        wait_until("both replicas", || field(&shard[0], "min_slaves_good_slaves") == "2");
        assert_refuses_without(&shard[0], &shard[1..]);
    }

    fn grants_pause_when_replica_returns_from_another_primary_before_a_busy_primary_recounts(flavour) needs(replicaof, plaintext) {
        retry_after_recount(|| {
            let servers = Servers::<2>::start(|| build(flavour, LONG));
            let (old, returning) = (&servers.old, &servers.replicas[1]);
            let is_count_outdated = while_busy(old, || {
                servers.network.cut_off_from_all_but(&[]);
                wait_for_silent_replicas(old, 2);
                servers.replace();
                let is_count_outdated = accepts_writes(old);
                if is_count_outdated {
                    follow(returning, old);
                }
                is_count_outdated
            });
            if is_count_outdated {
                assert_pauses(old);
            }
            is_count_outdated
        });
    }

    /// The other replica is frozen, and its lag passes the limit during the test.
    fn busy_primary_keeps_granting_and_renewing_while_one_replica_is_healthy(flavour) needs(replicaof, plaintext) {
        let Servers { old, replicas, .. } = &Servers::<2>::start(|| build(flavour, LONG));
        hold(old);
        while_busy(old, || {
            let _frozen = replicas[0].pause();
            let uptime = || old.info_number("server", "uptime_in_seconds");
            let end = uptime() + LAG_LIMIT_S + 2;
            eventually("more than the lag limit to pass", || {
                assert!(old.call(("LOCK.ACQUIRE", "k", "b", LONG)).as_int() > 0);
                assert_eq!(old.call("LOCK.RELEASE k b"), 1);
                assert_eq!(renew(old), 1);
                uptime() > end
            });
        });
    }
}
