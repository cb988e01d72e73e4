//! Tests `redis-lock failover`, including the cases in which it refuses to act. The tests in `tests/runbooks` also run
//! it under load, with Sentinel, and in a cluster.

use crate::support::{Expect, add_documented_user, login, redis_lock, redis_lock_at};
use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;
use testkit::{
    Cluster, Flavour, MASTERS, Proxy, Sentinels, Server, SetClock, ToWords, address, cli,
    on_servers, wait_until,
};

/// Starts a primary and two replicas. Their `lock.max-ttl` is so high that the pause in grants after a failover (the
/// quiet time) would outlast the test, unless it is ended early.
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

/// Revokes the maintainer's `CONFIG GET`, so that `failover` cannot check replication credentials.
fn hide_logins(servers: &[Server]) {
    for server in servers {
        server.call("ACL SETUSER maintainer -config|get");
    }
}

/// Returns each server's role and the content of its configuration file.
fn state(servers: &[Server]) -> Vec<(String, String)> {
    let file = |server: &Server| fs::read_to_string(server.dir().join("server.conf")).unwrap();
    let role = |server: &Server| server.info("replication")["role"].clone();
    let both = |server| (role(server), file(server));
    servers.iter().map(both).collect()
}

/// Builds the command that fails over from the first server to the second, as `maintainer`.
fn fail_over(servers: &[Server], options: &str) -> Command {
    let arguments = format!("failover --to {} {options}", address(&servers[1]));
    let mut command = redis_lock(&servers[0], &arguments);
    command.envs(login("maintainer"));
    command
}

/// Returns the port in the `replicaof` line of the server's configuration file.
fn saved_primary(server: &Server) -> Option<u16> {
    let file = fs::read_to_string(server.dir().join("server.conf")).unwrap();
    // Valkey 9.2 quotes the host.
    file.replace("\"127.0.0.1\"", "127.0.0.1")
        .lines()
        .find_map(|line| line.strip_prefix("replicaof 127.0.0.1 ")?.parse().ok())
}

fn before_stop(server: &Server, options: &str) -> Command {
    let arguments = format!(
        "failover --before-stop --url {} {options}",
        cli::url(server)
    );
    let mut command = redis_lock(server, &arguments);
    command.envs(login("maintainer"));
    command
}

#[test]
fn the_stop_hook_needs_exactly_one_url() {
    for (options, cause) in [
        ("", "exactly one --url"),
        ("-p 1", "exactly one --url"),
        ("-u 127.0.0.1:1 -u 127.0.0.1:2", "exactly one --url"),
        (
            "-u redis://127.0.0.1:1,redis://127.0.0.1:2",
            "exactly one --url",
        ),
        ("-u 127.0.0.1:1 --sentinel main", "no --sentinel"),
        ("-u 127.0.0.1:1 --accept-quiet-time", "cannot be used with"),
        ("-u 127.0.0.1:1 --to 127.0.0.1:2", "cannot be used with"),
    ] {
        redis_lock_at(
            "redis://127.0.0.1:1",
            &format!("failover --before-stop {options}"),
        )
        .fails(64, cause);
    }
}

on_servers! {
    [redis_7_0, valkey_9_1]

    fn failover_promotes_a_replica_without_a_quiet_time_and_saves_the_roles(flavour) needs(replicaof, own_config) {
        let [old, new, other] = protected(flavour);
        other.call("CONFIG SET replica-priority 0");
        let token = old.call("LOCK.ACQUIRE a alice 600000").as_int();
        redis_lock(&old, "failover").envs(login("maintainer")).succeeds();
        assert!(new.call("LOCK.ACQUIRE a bob 600000").is_nil());
        assert!(new.call("LOCK.ACQUIRE b bob 600000").as_int() > token);
        assert_eq!([&old, &new, &other].map(saved_primary), [Some(new.port()), None, Some(new.port())]);
    }

    fn failover_without_config_expects_a_quiet_time_only_with_max_ttl(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower().config("rename-command CONFIG", "");
        let old = build().without_module().start();
        let strict = build().config("lock.max-ttl", "600000").replica_of(&old).start();
        let best_effort = build().replica_of(&old).start();
        wait_until("both replicas are online", || {
            old.info("replication").values().filter(|line| line.contains("state=online")).count() == 2
        });
        let to = |new: &Server| redis_lock(&old, &format!("failover --no-rewrite --to {}", address(new)));
        to(&strict).fails(1, "--accept-quiet-time");
        to(&best_effort).succeeds();
        assert!(best_effort.call("LOCK.ACQUIRE a alice 600000").as_int() > 0);
    }

    fn stop_hook_does_not_fail_over_without_sentinel_or_cluster(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        let before = state(&servers);
        for options in ["", "--dry-run"] {
            before_stop(&servers[0], options).fails(1, "clients would not follow");
            before_stop(&servers[0], options).env("REDIS_LOCK_AUTH", "wrong").fails(1, "authentication failed");
        }
        servers[0].call("CONFIG SET min-replicas-to-write 0");
        assert!(before_stop(&servers[0], "").succeeds().contains("nothing to do"));
        assert_eq!(state(&servers), before);
    }

    fn stop_hook_ignores_the_url_in_the_environment_and_obeys_its_timeout(flavour) needs(replicaof, own_config) {
        let [primary, one, other] = protected(flavour);
        let elsewhere = [("REDIS_LOCK_URL", cli::url(&primary)), ("REDIS_LOCK_SENTINEL", "main".to_owned())];
        assert!(before_stop(&one, "").envs(elsewhere.clone()).succeeds().contains("can stop"));

        primary.call("CONFIG SET repl-diskless-sync-delay 600");
        other.call("REPLICAOF NO ONE");
        other.call(format!("REPLICAOF 127.0.0.1 {}", primary.port()).as_str());
        wait_until("a pending resync", || primary.info("replication").values().any(|line| line.contains("wait_bgsave")));
        before_stop(&one, "--timeout 3s").fails(1, "timed out after 3s");
        before_stop(&other, "").succeeds();

        let mut after_crash = before_stop(&other, "");
        drop(other);
        after_crash.envs(elsewhere).fails(1, "refused");
    }

    fn failover_without_lock_quiet_permission_keeps_the_quiet_time_and_saves_roles(flavour) needs(replicaof, own_config) {
        let [old, new, _other] = protected(flavour);
        old.call("ACL SETUSER maintainer -lock.quiet");
        redis_lock(&old, "failover --to").arg(address(&new)).envs(login("maintainer")).fails(77, "+lock.quiet");
        redis_lock(&old, "failover --accept-quiet-time --to").arg(address(&new)).envs(login("maintainer")).fails(75, "stays quiet");
        assert_eq!(saved_primary(&old), Some(new.port()));
        redis_lock(&new, "failover").fails(1, "is quiet for another");
    }

    fn failover_changes_nothing_without_an_eligible_replica(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        redis_lock(&primary, "failover").fails(1, "has no replica");
        let bare = Server::build(flavour).without_module().replica_of(&primary).start();
        redis_lock(&primary, "failover").fails(1, "has not loaded");
        redis_lock(&primary, "failover --to").arg(address(&primary)).fails(1, "is not a replica");
        redis_lock(&bare, "failover").fails(1, &format!("its primary is {}", address(&primary)));
        // Imitate a Sentinel that is subscribed to the hello channel only on a replica, as can happen just after a
        // failover. `redis-lock failover` must still detect that Sentinel.
        let mut sentinel = bare.raw();
        sentinel.call("SUBSCRIBE __sentinel__:hello");
        redis_lock(&primary, "failover").fails(64, "--sentinel");
        assert_eq!(primary.call("SET a 1"), "OK");
    }

    /// With `lock.max-ttl` set, a new primary pauses grants (the quiet time). `failover` normally ends that pause with
    /// the old primary's `LOCK.QUIET PROOF`. If the old primary lacks the module, `failover` must require
    /// `--accept-quiet-time`.
    fn failover_from_a_primary_without_the_module_needs_accept_quiet_time(flavour) needs(replicaof, own_config) {
        let old = Server::build(flavour).without_module().without_follower().start();
        let new = Server::build(flavour).config("lock.max-ttl", "600000").replica_of(&old).start();
        wait_until("an online replica", || old.info("replication")["slave0"].contains("online"));
        redis_lock(&old, "failover").fails(1, &format!("{} has not loaded the module, and so has no proof", address(&old)));
        assert_eq!(new.info("replication")["role"], "slave");
        redis_lock(&old, "failover --timeout 30s --accept-quiet-time").fails(75, "stays quiet");
    }

    fn failover_names_a_missing_acl_permission_before_changing_anything(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        let before = state(&servers);
        for (index, rule) in [(0, "failover"), (2, "replicaof"), (1, "lock.quiet"), (2, "config|rewrite")] {
            servers[index].call(format!("ACL SETUSER maintainer +acl|dryrun -{rule}"));
            let remedy = format!("{}: the user maintainer lacks rights: send ACL SETUSER maintainer +{rule}", address(&servers[index]));
            for options in ["--dry-run", ""] {
                fail_over(&servers, options).fails(77, &remedy);
            }
            servers[index].call(format!("ACL SETUSER maintainer +{rule}"));
        }
        assert!(fail_over(&servers, "--dry-run").succeeds().contains("can take over"));
        assert_eq!(state(&servers), before);
        assert_eq!(servers[1].info_number("stats", "sync_full"), 0);
    }

    fn failover_warns_when_acls_deny_one_of_its_checks(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        for server in &servers {
            server.call("ACL SETUSER maintainer -lock.doctor -acl|dryrun -client|list");
        }
        servers[2].call("ACL SETUSER maintainer -config|rewrite");
        fail_over(&servers, "--dry-run").fails(0, "WARNING: cannot check the right to CONFIG REWRITE");
        fail_over(&servers, "").fails(1, "No role was changed");
        fail_over(&servers, "--no-rewrite").succeeds();
        assert_eq!(saved_primary(&servers[0]), None);

        servers[2].call("ACL SETUSER maintainer +config|rewrite");
        wait_until("both replicas", || servers[0].is_linked() && servers[2].is_linked());
        redis_lock(&servers[1], "failover").envs(login("maintainer")).fails(0, "WARNING: cannot check whether the server starts");
    }

    fn failover_refuses_if_any_servers_replication_credentials_would_fail(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        let [old, new, other] = &servers;
        let refusal = |from: &Server, to: &Server, cause: &str| {
            let text = format!("{} could not replicate from {}: {cause}", address(from), address(to));
            fail_over(&servers, "").fails(1, &text);
        };
        new.call("ACL SETUSER default -psync");
        refusal(old, new, "it has no masterauth");
        new.call("ACL SETUSER copy on >word +replconf +ping");
        old.call("CONFIG SET masteruser copy masterauth stale");
        refusal(old, new, "its masteruser and masterauth are refused");
        old.call("CONFIG SET masterauth word");
        refusal(old, new, &format!("{}: the user copy lacks rights: send ACL SETUSER copy +psync", address(new)));
        new.call("ACL SETUSER copy +psync");
        refusal(other, new, "it has no masterauth");
        other.call("CONFIG SET masteruser copy masterauth word");
        new.call("CONFIG SET masterauth stale");
        refusal(new, old, "its masteruser and masterauth are refused");
        new.call(("CONFIG", "SET", "masterauth", ""));
        fail_over(&servers, "").succeeds();
        wait_until("both replicas", || old.is_linked() && other.is_linked());
    }

    fn failover_and_doctor_fail_when_server_clocks_differ(flavour) needs(replicaof, own_config) {
        let clock = SetClock::new();
        let build = || Server::build(flavour).config("lock.max-ttl", "600000").without_follower();
        let old = build().start();
        let _new = build().clock(&clock).replica_of(&old).start();
        old.call("LOCK.QUIET END");
        clock.set_ahead(30_000);
        redis_lock(&old, "failover").fails(1, "apart: synchronise them");
        assert!(redis_lock(&old, "doctor").exits(1).0.contains("Synchronise the clocks"));
    }

    fn failover_at_best_effort_warns_if_clocks_differ_and_goes_on(flavour) needs(replicaof, own_config) {
        let clock = SetClock::new();
        let old = Server::build(flavour).without_follower().start();
        let new = Server::build(flavour).clock(&clock).replica_of(&old).start();
        wait_until("an online replica", || old.info("replication")["slave0"].contains("online"));
        let (_, warnings) = redis_lock(&old, "failover --dry-run").exits(0);
        assert!(!warnings.contains("clock"), "{warnings}");

        let warning = format!("WARNING: the clocks of {} and {} are ", address(&old), address(&new));
        for (ahead_ms, options) in [(-30_000, "--dry-run"), (30_000, "--dry-run --accept-quiet-time"), (30_000, "")] {
            clock.set_ahead(ahead_ms);
            redis_lock(&old, &format!("failover {options}")).fails(0, &warning);
        }
        assert_eq!(new.info("replication")["role"], "master");
    }

    fn failover_from_a_paused_primary_needs_accept_quiet_time_and_keeps_the_pause(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower().config("lock.failover-quiet", "600000");
        let first = build().start();
        let old = build().replica_of(&first).start();
        assert_eq!(old.call("REPLICAOF NO ONE"), "OK");
        let new = build().replica_of(&old).start();
        wait_until("an online replica", || old.info("replication")["slave0"].contains("online"));
        redis_lock(&old, "failover").fails(1, "which --accept-quiet-time allows");
        redis_lock(&old, "failover --accept-quiet-time --timeout 4s").fails(75, "stays quiet");
        assert!(new.info_number("lock", "lock_quiet_ms") > 0);
    }

    fn a_failed_failover_reports_the_quiet_time_that_it_caused(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        hide_logins(&servers);
        servers[1].call("ACL SETUSER default -psync");
        fail_over(&servers, "").fails(1, "grants no locks for");
    }

    fn a_failover_that_hangs_does_not_leave_writes_paused(flavour) needs(replicaof, own_config) {
        let servers = protected(flavour);
        let [old, new, _other] = &servers;
        hide_logins(&servers);
        old.call("CONFIG SET masteruser maintainer masterauth wrong");
        fail_over(&servers, "--timeout 2s").fails(1, "its log");
        wait_until("writes on the old primary", || old.call("SET a 1") == "OK");
        assert_eq!(new.info("replication")["role"], "slave");
    }
}

on_servers! {
    [redis_7_0]

    fn cluster_failover_that_times_out_succeeds_after_the_advised_wait(flavour) needs(own_config, failover_vote_limit) {
        let mut cluster = Cluster::start(flavour);
        for _ in 0..2 {
            cluster.fail_over(0);
            cluster.wait_for_replicas();
            // A primary that is still paused has no proof for its successor.
            wait_until("the proof", || cluster.nodes.iter().all(|node| node.info_number("lock", "lock_quiet_ms") == 0));
        }
        let set_node_timeout = |ms: u64| {
            for node in &cluster.nodes {
                assert_eq!(node.call(("CONFIG", "SET", "cluster-node-timeout", ms)), "OK");
            }
        };
        let (old, new) = (&cluster.nodes[0], &cluster.nodes[MASTERS]);
        // A long timeout keeps the first failover recent, however slow the machine is.
        set_node_timeout(600_000);
        let remedy = format!("If {} is still the primary, wait four times cluster-node-timeout", address(old));
        redis_lock(old, "failover --timeout 6s").fails(1, &remedy);

        set_node_timeout(2_000);
        // The advice names a time, and no command shows when it is over.
        thread::sleep(Duration::from_secs(4 * 2));
        redis_lock(old, "failover").succeeds();
        assert_eq!(new.info("replication")["role"], "master");
    }
}

on_servers! {
    [redis_7_0]

    fn failover_at_the_defaults_ends_the_pause_without_a_proof_or_warns_that_it_may_not(flavour) needs(replicaof, own_config) {
        let old = Server::build(flavour).without_follower().config("lock.failover-quiet", "0").start();
        let new = Server::build(flavour).without_follower().replica_of(&old).start();
        let _sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
        for server in [&old, &new] {
            assert_eq!(server.call("ACL SETUSER operator on >secret ~* &* +@all -lock.quiet"), "OK");
            // Rule out Valkey's coordinated failover, which ends the pause by itself.
            assert_eq!(server.call("ACL SETUSER default -client|pause"), "OK");
        }
        let fail_over = |options| {
            let mut command = redis_lock(&old, &format!("failover --timeout 20s {options}"));
            command.envs(login("operator"));
            command
        };
        fail_over("--dry-run").fails(0, "will make each new lock wait");
        fail_over("--dry-run").fails(0, "send ACL SETUSER operator +lock.quiet");
        assert_eq!(new.call("ACL SETUSER operator +lock.quiet"), "OK");
        fail_over("").succeeds();
        assert!(new.raw().call("LOCK.ACQUIRE a alice 600000").as_int() > 0);
    }

    /// The proxy keeps the demoted primary from synchronising until it has refused a request for its proof. Valkey's
    /// Sentinel would wait for that link in a coordinated failover, so its user lacks the permission for one.
    fn failover_waits_for_the_proof_of_a_primary_that_serves_no_stale_data(flavour) needs(replicaof, own_config) {
        let build = || {
            Server::build(flavour)
                .without_follower()
                .config("lock.max-ttl", "600000")
                .config("replica-serve-stale-data", "no")
        };
        let proxy = Proxy::start();
        let old = build().start();
        let new = build().config("replica-announce-port", &proxy.port().to_string()).replica_of(&old).start();
        proxy.lead_to(new.port());
        proxy.hold_back_from(old.port());
        for server in [&old, &new] {
            assert_eq!(server.call("ACL SETUSER operator on >secret ~* &* +@all"), "OK");
            assert_eq!(server.call("ACL SETUSER default -client|pause"), "OK");
        }
        assert_eq!(old.call("CONFIG SET min-replicas-to-write 1"), "OK");
        let _sentinels = Sentinels::watch(flavour, old.port(), &[proxy.port()]);
        assert_eq!(old.call("LOCK.QUIET END"), "OK");

        // The failover disconnects the clients of both servers, so each question gets a new connection.
        let was_refused = || {
            let mut link = old.raw();
            let reply = link.try_send(&"INFO commandstats".to_words()).and_then(|()| link.try_read());
            reply.is_ok_and(|reply| {
                let mut lines = reply.as_text().lines().map(str::to_lowercase);
                lines.any(|line| line.starts_with("cmdstat_lock.quiet") && !line.contains("rejected_calls=0"))
            })
        };
        assert!(!was_refused());
        thread::scope(|scope| {
            let failover = scope.spawn(|| redis_lock(&old, "failover --timeout 20s").envs(login("operator")).succeeds());
            wait_until("MASTERDOWN", || failover.is_finished() || was_refused());
            proxy.heal();
        });
        assert!(was_refused());
        assert!(new.raw().call("LOCK.ACQUIRE a alice 1000").as_int() > 0);
    }
}
