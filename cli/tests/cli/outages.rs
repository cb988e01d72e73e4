//! The subcommands, mainly `run`, during temporary and permanent server outages.

#[allow(clippy::duplicate_mod, reason = "the doctor's tests have it too")]
#[path = "../../../tests/server/quorum/relay.rs"]
mod relay;

use crate::support::{
    Expect, Terminal, Wrapper, add_documented_user, has_line, login, redis_lock, redis_lock_at,
    urls, wait_for_waiters,
};
use nix::sys::signal::Signal;
use std::fs;
use std::net::TcpListener;
use std::thread;
use std::time::Duration;
use testkit::{Proxy, Quorum, Server, cli, on_servers, wait_for, wait_until};

/// Starts `run --quorum` behind another holder of `job`, and returns when it waits.
fn waiting_on_quorum(node: &Server, options: &str) -> Wrapper {
    assert!(!node.call("LOCK.QACQUIRE job first 600000").is_nil());
    let mut run = redis_lock(node, &format!("run --quorum {options} job --"));
    let wrapper = Wrapper::start(&mut run, "echo $LOCK_TOKEN; cat");
    wait_until("it waits", || node.info_number("lock", "lock_waiters") == 1);
    wrapper
}

on_servers! {
    [redis_8_8]

    fn run_keeps_its_lock_through_a_crash_of_a_server_without_persistence(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        let mut wrapper = Wrapper::holding(&mut redis_lock(&server, "run --ttl 6s job --"));
        let journal = server.dir().join(format!("redis-lock-{}.journal", server.port()));
        wait_until("the lock in the journal", || {
            fs::read(&journal).unwrap().windows(3).any(|bytes| bytes == b"job")
        });
        let server = server.kill().start();
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        assert!(server.call("LOCK.ACQUIRE job rival 1000").is_nil());
        let restored = server.deadline("job");
        wait_until("a renewal", || server.deadline("job") > restored);
        assert_eq!(wrapper.finish(), Some(0));
        assert_eq!(server.dbsize(), 0);
    }

    /// A frozen `run` stands for one that has exited behind a network cut: its coordinator still sees the connection.
    fn waiting_quorum_run_gets_its_full_ttl_only_after_confirming_the_grant(flavour) needs(own_config) {
        for (options, loses_grant) in [("--at-least 10m", false), ("--ttl 10m --shared", false), ("--ttl 10m", true)] {
            let quorum = Quorum::start(flavour, 1);
            let node = &quorum[0];
            let mut wrapper = waiting_on_quorum(node, options);
            wrapper.signal(Signal::SIGSTOP);
            node.call("LOCK.QRELEASE job first");
            wait_until("the grant", || node.blocked_clients() == 0);
            assert!(node.call("PTTL job").as_int() <= 5_000, "{options}");
            if loses_grant {
                node.call("DEL job");
            }
            wrapper.signal(Signal::SIGCONT);
            wrapper.next_line();
            assert!(node.call("PTTL job").as_int() > 500_000, "{options}");
            assert_eq!(wrapper.finish(), Some(0));
            assert_eq!(node.call("PTTL job").as_int() > 500_000, options.contains("--at-least"), "{options}");
        }
    }

    fn waiting_quorum_run_keeps_its_first_grant_when_nodes_are_slow(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let node = &quorum[0];
        let link = relay::Relay::to(node.port());
        quorum.set("quorum.nodes", &relay::behind([&link]));
        let wrapper = waiting_on_quorum(node, "--ttl 10m");
        link.set_round_trip(1_000);
        node.call("DEL job");
        let mut first_token = None;
        wait_until("the grant", || {
            let info = node.call("LOCK.INFO job");
            first_token = (*info.field("state") == *"held").then(|| info.field("token").as_int());
            first_token.is_some()
        });
        assert_eq!(wrapper.next_line().parse().ok(), first_token);
        assert!(node.call("PTTL job").as_int() > 500_000);
    }

    /// If an outage keeps the server from granting an uncontended lock, `run` reports an error, not a busy lock.
    /// Otherwise `-E 0` would silently skip the job on every machine.
    fn run_exits_69_instead_of_busy_when_the_server_refuses_all_locks(flavour) needs(own_config) {
        thread::scope(|scope| {
            for (setting, value, cause) in [
                ("lock.max-ttl", "600000", "QUIET"),
                ("min-replicas-to-write", "1", "NOREPLICAS"),
                ("maxmemory", "1", "OOM"),
            ] {
                scope.spawn(move || {
                    let server = Server::build(flavour).without_follower().config(setting, value).start();
                    add_documented_user(&server, "job");
                    redis_lock(&server, "run -n -E 0 job:1 -- true").envs(login("job")).fails(69, cause);
                });
            }
        });
    }

    fn top_shows_why_a_server_grants_no_locks(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        add_documented_user(&server, "viewer");
        let json = || redis_lock(&server, "top --json").envs(login("viewer")).json(0);
        let terminal = Terminal::start(&["redis-lock", "top", "--interval", "100", &cli::url(&server)]);
        for (setting, cause) in [("min-replicas-to-write", "NOREPLICAS"), ("maxmemory", "OOM")] {
            assert_eq!(json()["outages"], serde_json::json!([]));
            server.call(("CONFIG", "SET", setting, 1));
            terminal.wait_for_line(&[cause]);
            assert!(has_line(&redis_lock(&server, "top --once").succeeds(), &["grants no locks", cause]));
            assert!(json()["outages"][0].as_str().unwrap().contains(cause));
            assert_eq!(json()["problems"], serde_json::json!([]));
            server.call(("CONFIG", "SET", setting, 0));
        }
    }

    fn top_names_the_cause_of_a_pause_and_the_ttls_that_come_first(flavour) needs(own_config, replicaof) {
        let server = Server::build(flavour).without_follower().config("lock.failover-quiet", "600000").start();
        server.raw().pipeline(["REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"]);
        let top = redis_lock(&server, "top --once").succeeds();
        assert!(has_line(&top, &["grants no locks: ", "it was promoted", "A TTL of up to 30000 ms is granted in"]), "{top}");
        assert!(!top.contains("PROOF"), "{top}");
    }

    fn a_removed_node_among_the_urls_is_skipped(flavour) needs(own_config) {
        let node = || {
            let server = Server::build(flavour).without_follower().config("cluster-enabled", "yes");
            server.config("cluster-port", &testkit::free_port().to_string()).config("cluster-announce-ip", "127.0.0.1").start()
        };
        let [removed, member] = [node(), node()];
        member.take_all_slots();
        member.call("LOCK.ACQUIRE job:held alice 600000");
        let both = urls([removed.port(), member.port()]);
        for (role, arguments) in [("job", "run -n job:1 echo alice"), ("viewer", "list"), ("viewer", "show job:held")] {
            add_documented_user(&removed, role);
            add_documented_user(&member, role);
            // Pause the node that is still in the cluster, so that the removed node replies first.
            member.call("CLIENT PAUSE 300");
            assert!(redis_lock_at(&both, arguments).envs(login(role)).succeeds().contains("alice"));
        }
        assert!(removed.call("ACL LOG").items().is_empty());
        redis_lock(&removed, "list").fails(1, "knows no slots");
        drop(member);
        redis_lock_at(&both, "list").fails(69, "knows no slots");
    }

    fn run_uses_the_next_coordinator_when_one_does_not_reply(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let silent = Proxy::start();
        silent.lead_to(quorum[0].port());
        silent.cut_off_from_all_but(&[]);
        let coordinators = urls([silent.port(), quorum[0].port()]);
        redis_lock_at(&coordinators, "run --quorum -n job -- sh -c").arg("exit 3").exits(3);
    }

    fn subcommands_skip_a_full_busy_or_loading_coordinator(flavour) needs(own_config) {
        let quorum = Quorum::start(flavour, 1);
        let coordinator = || {
            let server = Server::build(flavour).coordinator_only().config("quorum.nodes", &quorum.addresses());
            server.config("busy-reply-threshold", "1").config("enable-debug-command", "yes").start()
        };
        let [full, busy, loading] = [(); 3].map(|()| coordinator());
        for server in [&full, &busy, &loading, &quorum[0]] {
            add_documented_user(server, "job");
            add_documented_user(server, "operator");
        }
        let mut last = full.raw();
        last.call("CONFIG SET maxclients 1");
        let mut script = busy.raw();
        script.send(("EVAL", "while true do end", 0));
        loading.call("DEBUG POPULATE 20000");
        loading.call("CONFIG SET key-load-delay 10000 loading-process-events-interval-bytes 1024");
        let mut reload = loading.raw();
        reload.send("DEBUG RELOAD");
        let token = quorum[0].call("LOCK.QACQUIRE job:held alice 60000").items()[0].as_int();

        for (server, cause) in [(&full, "max number of clients"), (&busy, "BUSY"), (&loading, "LOADING")] {
            let show = || redis_lock(server, "show --quorum job:held");
            wait_until("the state", || show().output().unwrap().status.code() != Some(0));
            show().fails(69, cause);
            show().envs(login("operator")).fails(69, cause);
        }
        let with_database = format!("{}/3", urls([full.port()]));
        redis_lock_at(&with_database, "list").envs(login("operator")).fails(69, "the server closed the connection");
        let all = urls([full.port(), busy.port(), loading.port(), quorum[0].port()]);
        redis_lock_at(&all, "run --quorum -n job:1 -- sh -c").arg("exit 3").envs(login("job")).exits(3);
        for _ in 0..5 {
            assert!(redis_lock_at(&all, "show --quorum job:held").succeeds().contains("alice"));
        }
        redis_lock_at(&all, &format!("release --quorum job:held --token {token}")).envs(login("operator")).succeeds();
    }

    fn a_renewal_or_release_that_runs_out_of_time_names_its_last_failure(flavour) needs(own_config) {
        thread::scope(|scope| {
            for (rest, status, outcome) in [("sleep 600", 76, "the job stopped"), ("true", 0, "could not be released")] {
                scope.spawn(move || {
                    let server = Server::build(flavour).without_follower().start();
                    let job = format!("redis-cli -p {} CONFIG SET min-replicas-to-write 1; {rest}", server.port());
                    let (_, error) = redis_lock(&server, "run --ttl 4s job -c").arg(job).exits(status);
                    assert!(has_line(&error, &[outcome, "NOREPLICAS"]), "{error}");
                });
            }
        });
    }

    fn failover_timeout_limits_how_long_run_waits_out_a_quiet_time(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("lock.max-ttl", "600000").start();
        let start = |time| Wrapper::start(&mut redis_lock(&server, &format!("run -n --failover-timeout {time} job --")), "exit 3");
        let mut patient = start("10m");
        assert_eq!(start("6s").status(), Some(69));
        for options in ["", "--at-least 10s"] {
            redis_lock(&server, &format!("run -w 0.2 --failover-timeout 1s {options} waiting true")).fails(69, "QUIET");
        }
        server.call("LOCK.QUIET END");
        assert_eq!(patient.status(), Some(3));
    }

    fn run_exits_69_when_its_server_is_or_becomes_a_replica(flavour) needs(replicaof) {
        let [old, new] = [(); 2].map(|()| Server::build(flavour).without_follower().start());
        old.call("LOCK.ACQUIRE job other 600000");
        let mut waiter = Wrapper::start(&mut redis_lock(&old, "run job --"), "true");
        wait_for_waiters(&old, "job", 1);
        old.call(format!("REPLICAOF 127.0.0.1 {}", new.port()));
        let mut latecomer = Wrapper::start(&mut redis_lock(&old, "run job --"), "true");
        redis_lock(&old, "run -n job -- true").fails(69, "is a replica");
        assert_eq!([waiter.status(), latecomer.status()], [Some(69); 2]);
    }

    fn a_job_that_is_due_during_a_failover_runs(flavour) needs(replicaof, own_config) {
        let new = Server::build(flavour).without_follower().config("lock.max-ttl", "600000").start();
        let old = Server::build(flavour).replica_of(&new).start();
        let address = Proxy::start();
        address.lead_to(old.port());
        let has_seen = |server: &Server, section, line| server.info(section).contains_key(line);
        let mut job = Wrapper::start(&mut redis_lock_at(&urls([address.port()]), "run -n job --"), "exit 3");
        wait_until("the first connection", || has_seen(&old, "commandstats", "cmdstat_hello"));
        address.lead_to(new.port());
        wait_until("a refusal", || has_seen(&new, "errorstats", "errorstat_QUIET"));
        new.raw().pipeline(["CLIENT KILL TYPE normal", "LOCK.QUIET END"]);
        assert_eq!(job.status(), Some(3));
    }

    /// HAProxy holds a connection while it retries the server, and then closes it. Here it closes the first connection
    /// after 2 s, and the second gets its reply after `run`'s 5 s of retries. So the second must be a retry, and no
    /// probe for the cause of the first failure.
    fn run_retries_when_a_proxy_closes_late_and_the_url_has_a_database(flavour) needs(databases, own_config) {
        let server = Server::build(flavour).without_follower().start();
        server.call("ACL SETUSER job on >secret ~* &* +@all");
        let outage = TcpListener::bind("127.0.0.1:0").unwrap();
        outage.set_nonblocking(true).unwrap();
        let proxy = Proxy::start();
        proxy.lead_to(outage.local_addr().unwrap().port());
        let mut run = redis_lock_at(&format!("{}/3", urls([proxy.port()])), "run -n -E 0 --at-least 10m job --");
        let mut job = Wrapper::start(run.envs(login("job")), "exit 3");
        let first = wait_for("the first connection", || outage.accept().ok());
        thread::sleep(Duration::from_secs(2));
        proxy.lead_to(server.port());
        server.call("CLIENT PAUSE 3100");
        drop(first);
        assert_eq!(job.status(), Some(3));
        assert!(server.info("keyspace").contains_key("db3"));
    }

    /// Checks that `run -n` runs the job if the lock turns out to be free just after a refusal.
    ///
    /// The proxy routes the first request to a server on which the lock is held. `run` then sends a plain
    /// `LOCK.ACQUIRE` (the probe) to confirm that the lock is busy. The proxy routes the probe to a second server,
    /// which grants it, so `run` must acquire the lock again rather than skip the job.
    fn nonblocking_run_starts_the_job_if_the_lock_is_free_just_after_a_refusal(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        server.call("LOCK.ACQUIRE job other 600000");
        let free = Server::start(flavour);
        let address = Proxy::start();
        address.lead_to(server.port());
        server.call("CLIENT PAUSE 60000 WRITE");
        let mut job = Wrapper::start(&mut redis_lock_at(&urls([address.port()]), "run -n job --"), "exit 3");
        wait_until("the request", || server.blocked_clients() > 0);
        address.lead_to(free.port());
        server.call("CLIENT UNPAUSE");
        wait_until("the probe", || free.info_number("lock", "lock_grants") > 0);
        server.call("DEL job");
        assert_eq!(job.status(), Some(3));
    }
}
