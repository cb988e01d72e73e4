//! The pause after a promotion, and the fence on the old primary, which protect a failover under the default settings.

use std::thread;
use std::time::{Duration, Instant};

use super::site::{Site, ask, eventually, field};
use testkit::{
    Flavour, Reply, Sentinels, Server, on_every_server, on_servers, wait_for, wait_until,
};

/// The least time for which a promoted server allows that the old primary goes on granting.
const MARGIN: Duration = Duration::from_secs(7);
/// Long enough for a primary to miss a silent replica, and then to give up on the Sentinels.
const FENCE_DELAY: Duration = Duration::from_secs(8);

const STALLED: &str = "4";
const FENCED: &str = "6";

fn ok(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

fn replica_of(primary: &Server) -> Server {
    let builder = Server::build(primary.flavour()).without_follower();
    let replica = builder.replica_of(primary).start();
    wait_until("the replica to be online", || {
        field(primary, "slave0").contains("online")
    });
    replica
}

/// A primary on which `a` holds the lock `held`, and its replica.
fn pair(flavour: Flavour) -> (Server, Server) {
    let primary = Server::build(flavour).without_follower().start();
    assert!(primary.call("LOCK.ACQUIRE held a 600000").as_int() > 0);
    let replica = replica_of(&primary);
    (primary, replica)
}

fn hand_over(old: &Server) {
    wait_until("the failover to begin", || old.call("FAILOVER") == "OK");
    wait_until("the failover to end", || old.is_linked());
}

fn is_paused(server: &Server) -> bool {
    server.info_number("lock", "lock_quiet_ms") > 0
}

/// Waits until `server` refuses a renewal of `held`, and checks that it names `cause` wherever an operator looks.
fn wait_for_fence(server: &Server, cause: &str) {
    let is_fenced =
        |reply: Reply| reply.error_code() == Some("NOREPLICAS") && reply.as_text().contains(cause);
    eventually(cause, || is_fenced(server.call("LOCK.RENEW held a 600000")));
    assert!(is_fenced(server.call("LOCK.ACQUIRE free b 1000")));
    assert_eq!(field(server, "lock_quiet_reason"), FENCED);
    assert!(format!("{:?}", server.call("LOCK.DOCTOR")).contains(cause));
    wait_until("the log", || server.log().contains(cause));
    ok(server, "SET data 1");
}

/// Asserts that `server` renews `held` all the time until a fence would have come, and calls `meanwhile` in between.
fn assert_no_fence(server: &Server, mut meanwhile: impl FnMut()) {
    let start = Instant::now();
    eventually("the time of a fence", || {
        meanwhile();
        assert_eq!(server.call("LOCK.RENEW held a 600000"), 1);
        start.elapsed() > FENCE_DELAY
    });
}

fn site(flavour: Flavour, settings: &[(&str, String)]) -> Site<1> {
    let site = Site::start(flavour, settings);
    assert!(
        site.primary
            .server
            .call("LOCK.ACQUIRE held a 600000")
            .as_int()
            > 0
    );
    site
}

on_every_server! {
    fn promoted_server_grants_each_lock_after_its_own_ttl_while_holders_go_on(flavour) needs(replicaof, plaintext) {
        let (_old, new) = pair(flavour);
        let before = Instant::now();
        ok(&new, "REPLICAOF NO ONE");
        let waiters = ["LOCK.ACQUIRE one b 500 BLOCK 0", "LOCK.MACQUIRE 2 two three b 500 BLOCK 0"].map(|request| {
            let mut waiter = new.raw();
            waiter.send(request);
            waiter
        });
        assert_eq!(new.call("LOCK.RENEW held a 600000"), 1);
        assert_eq!(new.call("LOCK.RELEASE held a"), 1);
        ok(&new, "SET data 1");
        assert!(format!("{:?}", new.call("LOCK.DOCTOR")).contains("a shorter TTL is granted sooner"));

        eventually("the grants", || new.info_number("lock", "lock_handovers") == 3);
        assert!(before.elapsed() > MARGIN + Duration::from_millis(500));
        for mut waiter in waiters {
            assert!(waiter.read().as_int() > 0);
        }
        // The lease of 1 ms is the probe of `redis-lock run`.
        for ttl in [1, 50_000, 86_400_000] {
            assert_eq!(new.call(("LOCK.ACQUIRE", "free", "b", ttl)).error_code(), Some("QUIET"), "{ttl}");
        }
        assert!(new.info_number("lock", "lock_quiet_ms") < 60_603);
    }

    fn failover_command_costs_no_pause(flavour) needs(replicaof, plaintext) {
        let (first, second) = pair(flavour);
        for (old, new) in [(&first, &second), (&second, &first)] {
            hand_over(old);
            assert!(!is_paused(new));
            assert_eq!(new.call("LOCK.RENEW held a 600000"), 1);
        }
    }

    fn failover_command_passes_a_pause_on_until_it_has_been_ended(flavour) needs(replicaof, plaintext) {
        let (crashed, first) = pair(flavour);
        crashed.kill();
        ok(&first, "REPLICAOF NO ONE");
        let second = replica_of(&first);
        hand_over(&first);
        assert!(is_paused(&second));
        hand_over(&second);
        assert!(is_paused(&first));
        ok(&first, "LOCK.QUIET END");
        hand_over(&first);
        assert!(!is_paused(&second));
        for server in [&first, &second] {
            assert!(!server.log().contains("CRITICAL"), "{}", server.log());
        }
    }

    fn replica_that_resyncs_right_after_a_promotion_does_not_end_the_pause(flavour) needs(replicaof, plaintext) {
        let (_old, new) = pair(flavour);
        let id = field(&new, "master_replid");
        let offset = (new.info_number("replication", "master_repl_offset") + 1).to_string();
        let [mut operator, mut replica] = [new.raw(), new.raw()];
        // The operator pings last, because epoll may still list that connection, and then reports it first.
        assert_eq!([replica.call("PING"), operator.call("PING")], ["PONG"; 2]);
        // Both requests arrive in one turn of the event loop.
        let frozen = new.pause();
        operator.send("REPLICAOF NO ONE");
        replica.send(("PSYNC", &id, &offset));
        drop(frozen);
        assert_eq!(operator.read(), "OK");
        wait_until("the replica", || field(&new, "connected_slaves") == "1");
        assert!(is_paused(&new));
    }

    fn proof_ends_the_pause_but_not_the_quiet_time_of_a_strict_successor(flavour) needs(replicaof, plaintext) {
        for (max_ttl, accepts) in [(0, true), (60_000, false)] {
            let (old, new) = pair(flavour);
            // With several needed replicas, the strict level's limit on a failover's length would be 0 here.
            ok(&new, &format!("CONFIG SET lock.max-ttl {max_ttl} lock.failover-quiet 10000 min-replicas-to-write 2"));
            ok(&old, "CLIENT PAUSE 60000 WRITE");
            wait_until("the last write", || field(&new, "master_repl_offset") == field(&old, "master_repl_offset"));
            ok(&new, "REPLICAOF NO ONE");
            let _other = replica_of(&new);
            ok(&old, &format!("REPLICAOF 127.0.0.1 {}", new.port()));
            wait_until("the old primary to follow", || old.is_linked());
            assert!(is_paused(&new));
            let verdict = wait_for("a verdict", || {
                let proof = old.call("LOCK.QUIET PROOF");
                let verdict = new.call(("LOCK.QUIET", "END", "PROOF", proof.as_text()));
                (verdict.error_code() != Some("TRYAGAIN")).then_some(verdict)
            });
            assert_eq!(!is_paused(&new), accepts, "{verdict:?}");
            assert!(accepts || verdict.as_text().contains("had no lock.max-ttl"), "{verdict:?}");
        }
    }

    fn first_primary_and_a_server_without_failover_quiet_do_not_pause(flavour) needs(replicaof, plaintext) {
        let first = Server::build(flavour).without_follower().start();
        ok(&first, "REPLICAOF 127.0.0.1 1");
        ok(&first, "REPLICAOF NO ONE");
        assert!(!is_paused(&first));

        let second = replica_of(&first);
        ok(&second, "REPLICAOF NO ONE");
        assert!(is_paused(&second));
        ok(&second, "CONFIG SET lock.failover-quiet 0");
        assert!(!is_paused(&second));
        ok(&second, "REPLICAOF 127.0.0.1 1");
        ok(&second, "REPLICAOF NO ONE");
        assert!(!is_paused(&second));
    }

    fn primary_is_fenced_when_a_sentinel_names_its_successor(flavour) needs(replicaof, plaintext) {
        for host in ["127.0.0.1", "localhost"] {
            let old = Server::build(flavour).without_follower().start();
            assert!(old.call("LOCK.ACQUIRE held a 600000").as_int() > 0);
            let new = Server::build(flavour).without_follower().config("replica-announce-ip", host).replica_of(&old).start();
            let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
            // Sentinel demotes the old primary after four of these periods.
            sentinels.debug("PUBLISH-PERIOD 3000");
            sentinels.fail_over(old.port());
            wait_for_fence(&old, "a Sentinel names one of its replicas");
        }
    }

    fn primary_that_is_cut_off_is_fenced_until_the_operator_ends_that(flavour) needs(replicaof, plaintext) {
        let site = site(flavour, &[]);
        let primary = &site.primary.server;
        site.primary.network.cut_off_from_all_but(&[]);
        wait_for_fence(primary, "send LOCK.QUIET END");
        ok(primary, "LOCK.QUIET END");
        assert_eq!(primary.call("LOCK.RENEW held a 600000"), 1);
    }
}

on_servers! {
    [redis_8_8, valkey_9_1]

    fn fence_is_lifted_when_the_cut_heals_without_a_failover(flavour) needs(replicaof, plaintext) {
        let site = site(flavour, &[]);
        let primary = &site.primary.server;
        site.primary.network.cut_off_from_all_but(&[]);
        wait_for_fence(primary, "neither a replica nor most Sentinels");
        site.primary.network.heal();
        eventually("a grant", || primary.call("LOCK.ACQUIRE free b 600000").error_code().is_none());
    }

    fn dead_replica_and_refused_hellos_raise_no_fence(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary, replicas: [replica] } = site(flavour, &[]);
        let forged = format!("127.0.0.1,1,forger,9,locks,127.0.0.1,{},9", replica.port());
        replica.server.kill();
        ok(&primary.server, "ACL SETUSER guest on nopass +publish");
        let mut guest = primary.server.raw();
        assert_eq!(guest.call("AUTH guest any"), "OK");
        assert_no_fence(&primary.server, || {
            assert_eq!(guest.call(("PUBLISH", "__sentinel__:hello", &forged)).error_code(), Some("NOPERM"));
        });
    }

    fn cut_raises_no_fence_without_failover_quiet(flavour) needs(replicaof, plaintext) {
        let site = site(flavour, &[("lock.failover-quiet", "0".to_owned())]);
        site.primary.network.cut_off_from_all_but(&[]);
        assert_no_fence(&site.primary.server, || {});
    }

    fn primary_that_was_replaced_while_frozen_refuses_when_it_wakes(flavour) needs(replicaof, plaintext) {
        let (old, new) = pair(flavour);
        let mut client = old.raw();
        // The cron begins to watch for stalls once it has seen a replica.
        let second = old.info_number("server", "uptime_in_seconds");
        wait_until("the cron", || old.info_number("server", "uptime_in_seconds") > second + 1);
        let frozen = old.pause();
        client.send("LOCK.RENEW held a 600000");
        ok(&new, "REPLICAOF NO ONE");
        // The length of the stall is what is tested.
        thread::sleep(Duration::from_millis(5_200));
        drop(frozen);
        assert_eq!(client.read().error_code(), Some("NOREPLICAS"));
        wait_until("the cron", || old.log().contains("it has stalled"));
        assert_eq!(field(&old, "lock_quiet_reason"), STALLED);
        // No Sentinel watches this server, so nothing else shows that it was replaced.
        assert_eq!(ask(&old, "LOCK.RENEW held a 600000"), 1);
    }
}
