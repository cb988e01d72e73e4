//! The pause after a promotion, and the fence on the old primary, which protect a failover under the default settings.

use std::thread;
use std::time::{Duration, Instant};

use super::shards;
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
const LOST_REPLICA: &str = "7";
const UNCONFIRMED: &str = "most Sentinels have not confirmed it";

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

fn advises_quiet_end(server: &Server) -> bool {
    format!("{:?}", server.call("LOCK.DOCTOR")).contains("send LOCK.QUIET END")
}

/// How long `server` says that a new lock of `ttl` must wait after its promotion.
fn wait_ms(server: &Server, ttl: i64) -> i64 {
    let reply = server.call(("LOCK.ACQUIRE", "free", "b", ttl));
    assert!(
        reply.as_text().contains("since it was promoted"),
        "{reply:?}"
    );
    reply.as_text().split(' ').nth(1).unwrap().parse().unwrap()
}

/// Waits until `server` has had three rounds of hellos, and so knows all Sentinels.
fn wait_for_hellos(server: &Server) {
    let count = || {
        server
            .info("commandstats")
            .get("cmdstat_publish")
            .map_or(0, |line| {
                line.split(['=', ','])
                    .nth(1)
                    .unwrap()
                    .parse::<u64>()
                    .unwrap()
            })
    };
    let before = count();
    eventually("the hellos", || count() >= before + 9);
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
        assert_eq!(server.call("LOCK.RENEW held a 60000"), 1);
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
    wait_for_hellos(&site.primary.server);
    site
}

on_every_server! {
    fn promoted_server_grants_after_its_pause_while_holders_go_on(flavour) needs(replicaof, plaintext) {
        let (_old, new) = pair(flavour);
        ok(&new, "CONFIG SET lock.failover-quiet 500");
        let before = Instant::now();
        ok(&new, "REPLICAOF NO ONE");
        let waiters = ["LOCK.ACQUIRE one b 20 BLOCK 0", "LOCK.MACQUIRE 2 two three b 86400000 BLOCK 0"].map(|request| {
            let mut waiter = new.raw();
            waiter.send(request);
            waiter
        });
        assert_eq!(new.call("LOCK.RENEW held a 600000"), 1);
        assert_eq!(new.call("LOCK.RELEASE held a"), 1);
        ok(&new, "SET data 1");

        eventually("a grant", || new.info_number("lock", "lock_handovers") > 0);
        assert!(before.elapsed() > MARGIN + Duration::from_millis(500));
        for mut waiter in waiters {
            assert!(waiter.read().as_int() > 0);
        }
    }

    fn pause_covers_the_longest_lease_in_use_and_the_rivals_own(flavour) needs(replicaof, plaintext) {
        for (in_use, floor) in [(5_000, 30_000), (45_000, 45_000)] {
            let (old, new) = pair(flavour);
            assert!(old.call(("LOCK.ACQUIRE", "usual", "a", in_use)).as_int() > 0);
            wait_until("the news", || in_use < floor || new.call("CLIENT LIST TYPE master").as_text().contains("lease-45000"));
            ok(&new, "REPLICAOF NO ONE");
            // The lease of 1 ms is the probe of `redis-lock run`.
            let [longest, probe, own, short] = [86_400_000, 1, 50_000, 2].map(|ttl| (ttl, wait_ms(&new, ttl)));
            let first = format!("A TTL of up to {floor} ms is granted in");
            assert!(format!("{:?}", new.call("LOCK.DOCTOR")).contains(&first));
            for ((ttl, ms), lease) in [(longest, 60_000), (probe, 60_000), (own, 50_000), (short, floor)] {
                let whole = 7_002 + lease * 101 / 100;
                assert!((whole - 4_000..=whole).contains(&ms), "{ms} ms for a TTL of {ttl}");
            }
        }
    }

    fn replica_remembers_the_longest_lease_through_a_restart(flavour) needs(replicaof, plaintext) {
        let [old, new] = [(); 2].map(|()| Server::build(flavour).without_follower().start());
        ok(&new, &format!("REPLICAOF 127.0.0.1 {}", old.port()));
        ok(&new, "CONFIG REWRITE");
        assert!(old.call("LOCK.ACQUIRE usual a 45000").as_int() > 0);
        wait_until("the journal's header", || new.info_number("lock", "lock_journal_bytes") > 0);
        old.kill();
        let new = new.restart();
        ok(&new, "REPLICAOF NO ONE");
        let report = format!("{:?}", new.call("LOCK.DOCTOR"));
        assert!(report.contains("A TTL of up to 45000 ms") && !report.contains("PROOF"), "{report}");
    }

    fn doctor_notes_leases_that_a_failover_does_not_cover(flavour) needs(replicaof, plaintext) {
        let has_note = |server: &Server| format!("{:?}", server.call("LOCK.DOCTOR")).contains("Leases of 600000 ms were asked for");
        let primary = Server::build(flavour).without_follower().start();
        assert!(primary.call("LOCK.ACQUIRE held a 600000").as_int() > 0);
        assert!(!has_note(&primary));
        let _replica = replica_of(&primary);
        wait_until("the note", || has_note(&primary));
        ok(&primary, "CONFIG SET lock.failover-quiet 600000");
        assert!(!has_note(&primary));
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

    fn empty_replica_pauses_after_its_promotion_unless_failover_quiet_is_0(flavour) needs(replicaof, plaintext) {
        let server = Server::build(flavour).without_follower().start();
        ok(&server, "REPLICAOF 127.0.0.1 1");
        ok(&server, "REPLICAOF NO ONE");
        assert!(is_paused(&server));
        ok(&server, "CONFIG SET lock.failover-quiet 0");
        assert!(!is_paused(&server));
        ok(&server, "REPLICAOF 127.0.0.1 1");
        ok(&server, "REPLICAOF NO ONE");
        assert!(!is_paused(&server));
    }

    fn primary_is_fenced_when_a_sentinel_names_its_successor(flavour) needs(replicaof, plaintext) {
        for host in ["127.0.0.1", "localhost"] {
            let old = Server::build(flavour).without_follower().start();
            assert!(old.call("LOCK.ACQUIRE held a 600000").as_int() > 0);
            let new = Server::build(flavour).without_follower().config("replica-announce-ip", host).replica_of(&old).start();
            let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
            wait_for_hellos(&old);
            // Sentinel demotes the old primary after four of these periods.
            sentinels.debug("PUBLISH-PERIOD 3000");
            sentinels.fail_over(old.port());
            wait_for_fence(&old, "the Sentinels name another primary");
        }
    }

    fn primary_is_fenced_when_its_first_hello_follows_the_failover(flavour) needs(replicaof, plaintext) {
        let (old, new) = pair(flavour);
        // Keeps the hellos away for now, and the demotion for good.
        ok(&old, "ACL SETUSER default -publish -slaveof -replicaof");
        let sentinels = Sentinels::watch(flavour, old.port(), &[new.port()]);
        sentinels.fail_over(old.port());
        ok(&old, "ACL SETUSER default +publish");
        wait_for_fence(&old, "the Sentinels name another primary");
    }

    fn primary_that_is_cut_off_is_fenced_until_the_operator_ends_that(flavour) needs(replicaof, plaintext) {
        let site = site(flavour, &[]);
        let primary = &site.primary.server;
        site.primary.network.cut_off_from_all_but(&[]);
        wait_for_fence(primary, UNCONFIRMED);
        assert!(advises_quiet_end(primary));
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
        wait_for_fence(primary, UNCONFIRMED);
        site.primary.network.heal();
        eventually("a grant", || primary.call("LOCK.ACQUIRE free b 600000").error_code().is_none());
    }

    fn fenced_primary_pauses_when_it_is_given_its_role_back(flavour) needs(replicaof, plaintext) {
        let site = site(flavour, &[]);
        let primary = &site.primary.server;
        ok(primary, "REPLICAOF NO ONE");
        assert_eq!(primary.call("LOCK.RENEW held a 600000"), 1);
        assert!(!is_paused(primary));
        site.primary.network.cut_off_from_all_but(&[]);
        wait_for_fence(primary, UNCONFIRMED);
        ok(primary, "replicaof no one");
        assert!(primary.info_number("lock", "lock_quiet_ms") > 50_000);
        site.primary.network.heal();
        eventually("the fence to end", || primary.log().contains("it was fenced, and another primary may have granted"));
        assert_eq!(primary.call("LOCK.RENEW held a 60000"), 1);
        // The hellos can be back before the replica, whose loss bars long leases for seconds.
        eventually("a long renewal", || primary.call("LOCK.RENEW held a 600000") == 1);
        assert!(is_paused(primary));
    }

    fn restarted_primary_serves_once_the_sentinels_confirm_its_term(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary, replicas: [replica] } = site(flavour, &[]);
        replica.server.kill();
        primary.network.cut_off_from_all_but(&[]);
        let server = primary.server.restart();
        let reply = server.call("LOCK.RENEW held a 600000");
        assert!(reply.as_text().contains("this server may have been replaced"), "{reply:?}");
        assert_eq!(server.call("LOCK.ACQUIRE free b 30000").error_code(), Some("QUIET"));
        let mut waiter = server.raw();
        waiter.send("LOCK.ACQUIRE free b 30000 BLOCK 0");
        wait_until("the waiter", || server.info_number("lock", "lock_waiters") == 1);
        primary.network.heal();
        eventually("a grant", || server.info_number("lock", "lock_handovers") > 0);
        assert!(waiter.read().as_int() > 0);
        assert!(!server.log().contains("it was fenced"), "{}", server.log());
    }

    fn pause_behind_a_fence_is_not_advised_away_and_lets_a_script_renew(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary, replicas: [replica] } = site(flavour, &[]);
        assert!(primary.server.call("LOCK.ACQUIRE short a 60000").as_int() > 0);
        let _network = replica.network;
        let replica = replica.server.kill();
        primary.network.cut_off_from_all_but(&[]);
        let server = primary.server.kill().start();
        assert!(!advises_quiet_end(&server));
        let heartbeat = ("EVAL", "redis.call('INCR', 'beats') return redis.call('LOCK.RENEW', KEYS[1], 'a', 60000)", 1, "held");
        assert_eq!(server.call(heartbeat).error_code(), Some("NOREPLICAS"));
        primary.network.heal();
        eventually("the fence to end", || server.call("LOCK.RENEW held a 60000") == 1);
        assert_eq!(server.call(heartbeat), 1);

        let replica = replica.start();
        wait_until("the replica", || field(&server, "slave0").contains("online"));
        wait_for_hellos(&server);
        replica.kill();
        eventually("its loss", || server.call("LOCK.RENEW held a 600000").error_code().is_some());
        assert_eq!(server.call(heartbeat), 1);
        assert!(is_paused(&server));
    }

    fn operator_may_take_a_replica_out_of_a_shard_that_has_just_stopped(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary: _primary, replicas: [replica] } = site(flavour, &[]);
        wait_for_hellos(&replica.server);
        replica.network.cut_off_from_all_but(&[]);
        ok(&replica.server, "REPLICAOF NO ONE");
        ok(&replica.server, "LOCK.QUIET END");
        assert_no_fence(&replica.server, || ());
    }

    fn long_leases_wait_for_seconds_after_the_loss_of_a_replica(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary, replicas: [replica] } = site(flavour, &[]);
        let (server, mut waiter) = (&primary.server, primary.server.raw());
        let mut client = server.raw();
        replica.server.kill();
        wait_until("the loss", || field(server, "lock_quiet_reason") == LOST_REPLICA);
        let replies = client.pipeline([
            "LOCK.ACQUIRE long b 60001",
            "LOCK.RENEW held a 600000",
            "LOCK.ACQUIRE short b 60000",
            "INFO lock",
            "LOCK.DOCTOR",
        ]);
        assert_eq!((replies[0].error_code(), replies[1].error_code()), (Some("QUIET"), Some("NOREPLICAS")));
        assert!(!replies[0].as_text().starts_with("QUIET 1 ms"), "{replies:?}");
        assert!(replies[2].as_int() > 0);
        assert!(replies[3].as_text().contains("lock_quiet_above_ttl_ms:60000"));
        assert!(format!("{:?}", replies[4]).contains("grants no locks with a TTL above 60000 ms now: "));
        assert!(waiter.call("LOCK.ACQUIRE long b 60001 BLOCK 0").as_int() > 0);
    }

    fn script_that_the_wait_of_long_leases_has_aborted_is_refused_meanwhile(flavour) needs(replicaof, plaintext) {
        let Site { sentinels: _sentinels, primary, replicas: [replica] } = site(flavour, &[]);
        let (server, mut client) = (&primary.server, primary.server.raw());
        assert_eq!(server.call("RPUSH jobs 0 1 2 3 4 5 6 7 8 9"), 10);
        let script = "local job = redis.call('LPOP', KEYS[1]) return redis.call('LOCK.ACQUIRE', 'job:' .. job, 'w', 600000)";
        replica.server.kill();
        wait_until("the loss", || field(server, "lock_quiet_reason") == LOST_REPLICA);
        let replies = client.pipeline([("EVAL", script, 1, "jobs"); 9]);
        assert!(replies.iter().all(|reply| reply.error_code() == Some("QUIET")), "{replies:?}");
        // The first call may come before the module tracks scripts.
        assert!(server.call("LLEN jobs").as_int() >= 8);
        eventually("a grant", || server.call(("EVAL", script, 1, "jobs")).error_code().is_none());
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

    fn restarted_primary_of_a_cluster_grants_nothing_until_it_hears_the_others(flavour) needs(replicaof, plaintext) {
        let [mut shard, second, third] = shards::start([2, 1, 1], || Server::build(flavour).without_follower());
        let (replica, primary) = (shard.remove(1), shard.remove(0));
        wait_until("the journal's header", || primary.info_number("lock", "lock_journal_bytes") > 0);
        replica.kill();
        let frozen = [second[0].pause(), third[0].pause()];
        let primary = primary.restart();
        let refusal = wait_for("the node to accept writes", || {
            Some(primary.call("LOCK.ACQUIRE k a 30000")).filter(|reply| reply.error_code() != Some("CLUSTERDOWN"))
        });
        assert!(refusal.as_text().contains("it has restarted"), "{refusal:?}");
        drop(frozen);
        eventually("a grant", || primary.call("LOCK.ACQUIRE k a 30000").error_code().is_none());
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
