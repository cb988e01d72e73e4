//! Tests of the quiet time, in which a restarted or promoted server grants no new locks: when it applies, how long it
//! lasts, and how the server replies meanwhile. Also tests the limit and the warning that come with `lock.max-ttl`.

use std::time::{Duration, Instant};

use testkit::waiters::LONG;
use testkit::{Flavour, Reply, Server, on_every_server, wait_until};

fn start(flavour: Flavour, max_ttl: i64) -> Server {
    let server = Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", &max_ttl.to_string())
        .start();
    server.into_new_node()
}

fn start_replica(primary: &Server, max_ttl: i64) -> Server {
    Server::build(primary.flavour())
        .config("lock.max-ttl", &max_ttl.to_string())
        .replica_of(primary)
        .start()
}

fn promote(replica: &Server) {
    assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
}

on_every_server! {
    /// During the quiet time (the pause in grants after a promotion), holders can renew and release, and waiters stay
    /// queued. The first waiter gets the lock when the quiet time ends.
    fn a_waiter_is_granted_when_the_quiet_time_ends(flavour) needs(replicaof, plaintext) {
        let primary = start(flavour, 0);
        let replica = Server::build(flavour)
            .config("min-replicas-max-lag", "0")
            .config("lock.max-ttl", "1000")
            .replica_of(&primary)
            .start();
        for key in ["renewed", "released"] {
            assert!(primary.call(("LOCK.RACQUIRE", key, "a", LONG)).as_int() > 0);
        }
        replica.wait_in_sync_with(&primary);
        promote(&replica);
        assert_eq!(replica.call("SET other-software v NX"), "OK");
        assert_eq!(replica.call("LOCK.RENEW renewed a 1000"), 1);
        let token = replica.call("LOCK.INFO renewed").field("token").as_int();
        assert_eq!(replica.call(format!("LOCK.RACQUIRE renewed a 1000 TOKEN {token}")), token);
        assert!(replica.call("LOCK.ACQUIRE renewed b 1000").is_nil());
        assert_eq!(replica.call("LOCK.RENEW unknown a 1000"), -1);
        assert_eq!(replica.call("LOCK.RELEASE released a"), 1);
        for request in [
            "LOCK.ACQUIRE released b 1000",
            "LOCK.ACQUIRE released b 1000 SHARED REQID r",
            "LOCK.MACQUIRE 2 released other b 1000",
            "EVAL return{redis.pcall('LOCK.ACQUIRE','released','b',1000,'BLOCK',0)} 0",
        ] {
            let refused = format!("{:?}", replica.call(request));
            assert!(refused.contains("QUIET"), "{request}: {refused}");
        }
        let mut waiting: Vec<_> = ["b", "c"].map(|owner| {
            let mut client = replica.raw();
            client.send(("LOCK.ACQUIRE", "released", owner, 1_000, "BLOCK", 0));
            wait_until("the client to wait", || {
                replica.call("LOCK.QUEUE released").items().iter().any(|waiter| *waiter.field("owner") == *owner)
            });
            client
        }).into();
        let kept = "LOCK.ACQUIRE released d 1000 QUEUE 60000 REQID r";
        assert_eq!(replica.call(kept), 0);
        let now = Instant::now();
        let left = replica.info_number("lock", "lock_quiet_ms");
        assert!(left > 0, "the machine took longer than the quiet time");
        assert!(waiting[0].read().as_int() > 0);
        assert!(now.elapsed() >= Duration::from_millis(left - 1));
        assert_eq!(replica.call("LOCK.RELEASE released b"), 1);
        assert!(waiting[1].read().as_int() > 0);
        assert_eq!(replica.call(kept), 0);
        assert_eq!(replica.call("LOCK.RELEASE released c"), 1);
        assert!(replica.call(kept).as_int() > 0);
        assert_eq!(replica.info_number("lock", "lock_quiet_ms"), 0);
        wait_until("two lines in the log", || {
            let log = replica.log();
            log.contains("redis-lock: grants no locks for") && log.contains("redis-lock: grants locks again")
        });
    }

    /// After a stall of over 2 seconds, a primary with replicas may have to pause grants, in case a failover has
    /// replaced it. A standalone server cannot be replaced, so it must grant locks at once.
    fn a_standalone_server_grants_locks_after_a_stall(flavour) needs(replicaof, plaintext) {
        let server = start(flavour, LONG);
        wait_until("the server to have run for a while", || {
            server.info_number("server", "uptime_in_seconds") > 1
        });
        let replies = server.raw().pipeline(["DEBUG SLEEP 2.1", "LOCK.ACQUIRE k a 1000"]);
        assert!(replies[1].as_int() > 0);
    }

    fn the_quiet_time_is_as_long_as_documented(flavour) needs(replicaof, plaintext) {
        for (max_ttl, expected) in [("60000", 64_642), ("10000", 14_142)] {
            let start = Instant::now();
            let server = Server::build(flavour)
                .config("lock.max-ttl", max_ttl)
                .config("min-replicas-max-lag", "2")
                .start();
            let left = server.info_number("lock", "lock_quiet_ms");
            let passed = u64::try_from(start.elapsed().as_millis()).unwrap();
            assert!(left <= expected && left + passed + 1 >= expected, "{left} after {passed}");
        }
    }

    /// `LOCK.QUIET END` makes a newly started server grant locks at once, also to existing waiters. It is meant for an
    /// operator who knows that no lock was lost.
    fn waiters_and_new_requests_are_granted_at_once_after_the_lock_quiet_end_command(flavour) needs(replicaof, plaintext) {
        let server = Server::build(flavour).config("lock.max-ttl", "100000").start();
        let mut waiting = server.raw();
        waiting.send(("LOCK.ACQUIRE", "k", "a", LONG, "BLOCK", 0));
        server.wait_for_blocked(1);
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        assert!(waiting.read().as_int() > 0);
        assert!(server.call("LOCK.ACQUIRE other b 1000").as_int() > 0);
    }

    /// A standalone server grants locks right after a restart if its AOF is known to be complete. Here every write is
    /// synced, so the crash cannot have lost a grant.
    fn restart_with_fully_synced_aof_has_no_quiet_time(flavour) needs(replicaof, plaintext) {
        let server = Server::build(flavour).trusted_aof().config("lock.max-ttl", "100000").start().into_new_node();
        assert!(server.call(("LOCK.ACQUIRE", "k", "a", LONG)).as_int() > 0);
        let server = server.kill().start();
        assert!(server.call("LOCK.ACQUIRE k b 1000").is_nil());
        assert!(server.call("LOCK.ACQUIRE other b 1000").as_int() > 0);
    }

    fn ttl_over_max_ttl_is_refused(flavour) needs(replicaof, plaintext) {
        let server = start(flavour, 1_000);
        assert!(server.call("LOCK.ACQUIRE k a 1000").as_int() > 0);
        // The witness would count the end of this lease as a side effect.
        assert_eq!(server.call(("PEXPIRE", "k", LONG)), 1);
        let mut witness = server.witness();
        for request in [
            "LOCK.ACQUIRE k a 1001",
            "LOCK.ACQUIRE free a 1001 SHARED BLOCK 0",
            "LOCK.RACQUIRE k a 1001",
            "LOCK.MACQUIRE 1 free a 1001",
            "LOCK.RENEW k a 1001",
            "LOCK.MRENEW 1 k a 1001",
        ] {
            let error = "ERR ttl is longer than lock.max-ttl allows: 1000 ms";
            assert_eq!(server.call(request), Reply::Error(error.to_owned()), "{request}");
        }
        witness.saw_nothing("a ttl that is too long");
    }

    /// A primary with `lock.max-ttl` and a replica logs a warning if `min-replicas-to-write` is 0. In a partition, it
    /// could keep granting locks after the replica has taken over.
    fn max_ttl_with_replica_but_no_min_replicas_to_write_logs_warning(flavour) needs(replicaof, plaintext) {
        const WARNING: &str = "min-replicas-to-write is 0";
        let primary = start(flavour, LONG);
        assert_eq!(primary.call("CONFIG SET maxclients 1000"), "OK");
        assert!(!primary.log().contains(WARNING));
        let _replica = start_replica(&primary, LONG);
        wait_until("a warning", || primary.log().contains(WARNING));
        for value in ["1", "0"] {
            assert_eq!(primary.call(("CONFIG", "SET", "min-replicas-to-write", value)), "OK");
        }
        assert_eq!(primary.log().matches(WARNING).count(), 2);
    }
}
