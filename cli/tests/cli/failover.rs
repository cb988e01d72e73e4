//! `redis-lock failover`, and its refusals. The tests of the runbooks run it under load, in every layout.

use crate::support::{Expect, add_documented_user, login, redis_lock};
use std::fs;
use testkit::{Flavour, Server, address, on_servers, wait_until};

/// A primary and two replicas, whose quiet time would outlast the test.
fn protected(flavour: Flavour) -> [Server; 3] {
    let build = || {
        Server::build(flavour)
            .config("lock.max-ttl", "600000")
            .config("min-replicas-to-write", "1")
    };
    let primary = build().start();
    let [one, other] = [(); 2].map(|()| build().replica_of(&primary).start());
    wait_until("good replicas", || {
        primary.info_number("replication", "min_slaves_good_slaves") == 2
    });
    assert_eq!(primary.call("LOCK.QUIET END"), "OK");
    let servers = [primary, one, other];
    for server in &servers {
        add_documented_user(server, "maintainer");
    }
    servers
}

/// The `replicaof` line in the configuration file.
fn saved_primary(server: &Server) -> Option<u16> {
    let file = fs::read_to_string(server.dir().join("server.conf")).unwrap();
    file.lines()
        .find_map(|line| line.strip_prefix("replicaof 127.0.0.1 ")?.parse().ok())
}

on_servers! {
    [redis_7_0, valkey_9_1]

    fn it_moves_the_primary_carries_the_proof_and_saves_the_roles(flavour) needs(replicaof, own_config) {
        let [old, new, other] = protected(flavour);
        other.call("CONFIG SET replica-priority 0");
        let token = old.call("LOCK.ACQUIRE a alice 600000").as_int();
        redis_lock(&old, "failover").envs(login("maintainer")).succeeds();
        assert!(new.call("LOCK.ACQUIRE a bob 600000").is_nil());
        assert!(new.call("LOCK.ACQUIRE b bob 600000").as_int() > token);
        assert_eq!([&old, &new, &other].map(saved_primary), [Some(new.port()), None, Some(new.port())]);
    }

    fn without_a_proof_the_quiet_time_stays_and_the_roles_are_saved(flavour) needs(replicaof, own_config) {
        let [old, new, _other] = protected(flavour);
        old.call("ACL SETUSER maintainer -lock.quiet");
        redis_lock(&old, "failover --to").arg(address(&new)).envs(login("maintainer")).fails(75, "stays quiet");
        assert_eq!(saved_primary(&old), Some(new.port()));
        redis_lock(&new, "failover").fails(1, "is quiet for another");
    }

    fn it_changes_nothing_without_a_fit_replica(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        redis_lock(&primary, "failover").fails(1, "has no replica");
        let bare = Server::build(flavour).without_module().replica_of(&primary).start();
        redis_lock(&primary, "failover").fails(1, "has not loaded");
        redis_lock(&primary, "failover --to").arg(address(&primary)).fails(1, "is not a replica");
        redis_lock(&bare, "failover").fails(1, &format!("its primary is {}", address(&primary)));
        let mut sentinel = primary.raw();
        sentinel.call("SUBSCRIBE __sentinel__:hello");
        redis_lock(&primary, "failover").fails(64, "--sentinel");
        assert_eq!(primary.call("SET a 1"), "OK");
    }

    /// Like an earlier release, a server without the module has no proof to give.
    fn a_foreseeable_quiet_time_has_to_be_accepted(flavour) needs(replicaof, own_config) {
        let old = Server::build(flavour).without_module().without_follower().start();
        let new = Server::build(flavour).config("lock.max-ttl", "600000").replica_of(&old).start();
        wait_until("an online replica", || old.info("replication")["slave0"].contains("online"));
        redis_lock(&old, "failover").fails(1, &format!("{} is too old for proofs", address(&old)));
        assert_eq!(new.info("replication")["role"], "slave");
        redis_lock(&old, "failover --timeout 30s --accept-quiet-time").fails(75, "stays quiet");
    }

    fn a_primary_that_could_not_log_in_to_its_successor_stays(flavour) needs(replicaof, own_config) {
        let [old, new, _other] = protected(flavour);
        let mut admin = new.raw();
        admin.call("CONFIG SET requirepass secret");
        redis_lock(&old, "failover --to").arg(address(&new)).envs(login("maintainer")).fails(1, "has no masterauth");
        assert!(old.call("LOCK.ACQUIRE a alice 600000").as_int() > 0);
        old.call("CONFIG SET masterauth secret");
        redis_lock(&old, "failover --to").arg(address(&new)).envs(login("maintainer")).succeeds();
        assert_eq!(admin.call(("CONFIG", "SET", "requirepass", "")), "OK");
    }

    fn a_failed_failover_reports_the_quiet_time_that_it_caused(flavour) needs(replicaof, own_config) {
        let [old, new, _other] = protected(flavour);
        new.call("ACL SETUSER default -psync");
        redis_lock(&old, "failover --to").arg(address(&new)).fails(1, "grants no locks for");
    }

    fn a_failover_that_hangs_does_not_leave_writes_paused(flavour) needs(replicaof, own_config) {
        let [old, new, _other] = protected(flavour);
        old.call("CONFIG SET masteruser maintainer masterauth wrong");
        redis_lock(&old, "failover --timeout 2s --to").arg(address(&new)).fails(1, "its log");
        wait_until("writes on the old primary", || old.call("SET a 1") == "OK");
        assert_eq!(new.info("replication")["role"], "slave");
    }
}
