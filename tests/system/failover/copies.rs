//! Tests of replicas that return after an [untrusted](super::returns) one.
//!
//! The replica of a demoted primary copies the true primary's history through it, and must be untrusted too. A replica
//! that merely stayed away for longer must still end the quiet time.

use testkit::waiters::LONG;
use testkit::{
    Flavour, Reply, Server, ServerBuilder, Stopped, on_every_server, on_servers, wait_until,
};

use super::returns::{
    Servers, accepts_writes, assert_grants, assert_pauses, build, wait_for_acknowledgements,
    wait_for_periodic_check,
};
use super::site::{ask, eventually, field};

/// Configures a server whose primary needs half of its `replicas`. It sends no pings during a test, since those would
/// advance the replication offset of an idle primary.
fn idle(flavour: Flavour, replicas: usize) -> ServerBuilder {
    build(flavour, LONG)
        .config("min-replicas-to-write", &(replicas / 2).to_string())
        .config("repl-ping-replica-period", "50")
}

fn dual_channel(flavour: Flavour) -> ServerBuilder {
    idle(flavour, 2).config("dual-channel-replication-enabled", "yes")
}

fn point_at(replica: &Server, primary: &Server) {
    let port = i64::from(primary.port());
    assert_eq!(replica.call(("REPLICAOF", "127.0.0.1", port)), "OK");
}

fn wait_for_history(replica: &Server, primary: &Server) {
    eventually("the primary's history", || {
        replica.is_linked() && field(replica, "master_replid") == field(primary, "master_replid")
    });
}

/// Gives `k` to a holder on the old primary, moves all replicas to a rival, and renews the lease there for `LONG`.
/// Starts over with a longer first lease if a busy machine lets it expire before the renewal.
fn renew_on_a_rival<const REPLICAS: usize>(build: impl Fn() -> ServerBuilder) -> Servers<REPLICAS> {
    for lease_ms in [5_000, 15_000, 45_000] {
        let servers = Servers::<REPLICAS>::start(&build);
        eventually("a grant", || {
            let request = ("LOCK.ACQUIRE", "k", "a", lease_ms);
            matches!(servers.old.call(request), Reply::Int(_))
        });
        for replica in &servers.replicas {
            replica.wait_in_sync_with(&servers.old);
        }
        let (rival, others) = servers.replicas.split_first().unwrap();
        assert_eq!(rival.call("REPLICAOF NO ONE"), "OK");
        for replica in others {
            point_at(replica, rival);
        }
        for replica in others {
            wait_for_history(replica, rival);
        }
        if ask(rival, &format!("LOCK.RENEW k a {LONG}")) == 1 {
            return servers;
        }
    }
    panic!("every lease expired before its renewal");
}

/// Demotes the rival, and moves its replicas back once they have copied the old primary's history from it.
fn reunite_with_a_rival<const REPLICAS: usize>(build: impl Fn() -> ServerBuilder) {
    let Servers { old, replicas, .. } = &renew_on_a_rival::<REPLICAS>(build);
    wait_until("the loss of the majority", || !accepts_writes(old));
    let (rival, others) = replicas.split_first().unwrap();
    point_at(rival, old);
    for replica in replicas {
        wait_for_history(replica, old);
    }
    // An idle primary marks the copies only at its next periodic check, a limit that the guarantees state.
    wait_for_periodic_check(old);
    for replica in others {
        replica.wait_in_sync_with(old);
    }
    for replica in others {
        point_at(replica, old);
    }
    eventually("all replicas, and the end of the first lease", || {
        field(old, "min_slaves_good_slaves") == REPLICAS.to_string() && old.call("EXISTS k") == 0
    });
    wait_for_acknowledgements(old, REPLICAS);
    assert_pauses(old);
}

/// Stops the replicas one after another, between writes. So the first ones lack acknowledged writes, and with five
/// servers the last one has bytes from after the loss of the majority. They start again in the same order.
fn restart_a_little_apart<const REPLICAS: usize>(
    build: impl Fn() -> ServerBuilder,
    stop_first: fn(Server) -> Stopped,
) {
    let servers = Servers::<REPLICAS>::start(build);
    let old = &servers.old;
    let mut stopped = Vec::new();
    for replica in servers.replicas {
        let stop = if stopped.is_empty() {
            stop_first
        } else {
            Server::shutdown
        };
        stopped.push(stop(replica));
        let left = REPLICAS - stopped.len();
        wait_until("the disconnect", || {
            field(old, "connected_slaves") == left.to_string()
        });
        wait_for_acknowledgements(old, left);
    }
    let mut replicas = Vec::new();
    for stopped in stopped {
        let replica = stopped.start();
        wait_for_history(&replica, old);
        replicas.push(replica);
        if replicas.len() == REPLICAS / 2 {
            assert_pauses(old);
        }
    }
    assert_grants(old, "k");
}

on_every_server! {
    fn lease_renewed_on_a_rival_keeps_one_holder_when_its_replica_returns_with_a_copy(flavour) needs(replicaof, plaintext) {
        reunite_with_a_rival::<2>(|| idle(flavour, 2));
    }

    /// The rival alone is no majority here, so the idle primary has to write just to mark the copies.
    fn lease_renewed_on_a_rival_keeps_one_holder_with_five_idle_servers(flavour) needs(replicaof, plaintext) {
        reunite_with_a_rival::<4>(|| idle(flavour, 4));
    }

    fn two_replicas_that_restart_a_little_apart_end_the_quiet_time(flavour) needs(replicaof, plaintext) {
        restart_a_little_apart::<2>(|| idle(flavour, 2), Server::shutdown);
    }

    fn four_replicas_that_restart_a_little_apart_end_the_quiet_time(flavour) needs(replicaof, plaintext) {
        restart_a_little_apart::<4>(|| idle(flavour, 4), Server::shutdown);
    }
}

on_servers! {
    [valkey_8_1, valkey_9_0, valkey_9_1]

    fn lease_renewed_on_a_rival_keeps_one_holder_with_dual_channel_sync(flavour) needs(replicaof, plaintext, dual_channel) {
        reunite_with_a_rival::<2>(|| dual_channel(flavour));
    }

    /// The empty replica sends a second `PSYNC`, with the primary's latest offset. That must not count as a copy.
    fn dual_channel_sync_of_an_empty_replica_lets_the_other_end_the_quiet_time(flavour) needs(replicaof, plaintext, dual_channel) {
        restart_a_little_apart::<2>(|| dual_channel(flavour), Server::kill);
    }
}
