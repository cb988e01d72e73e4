//! Tests of the state that a server inherits after a failover or restart: locks that may be stale, and an unfinished
//! quiet time (the period in which it grants no new locks).

use testkit::waiters::{LONG, nobody_waits, queue};
use testkit::{Flavour, Server, on_every_server, wait_until};

/// Starts a server with `appendfsync always` that is ready to grant locks.
fn start(flavour: Flavour, max_ttl: i64) -> Server {
    let server = Server::build(flavour).without_follower().trusted_aof();
    server
        .config("lock.max-ttl", &max_ttl.to_string())
        .start()
        .into_new_node()
}

/// Makes the server a replica of an unused port, so that no sync replaces its keys.
fn demote(server: &Server) {
    assert_eq!(server.call("REPLICAOF 127.0.0.1 1"), "OK");
}

fn fail_over(server: &Server) {
    demote(server);
    assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
}

fn quiet_ms(server: &Server) -> u64 {
    server.info_number("lock", "lock_quiet_ms")
}

on_every_server! {
    fn holder_can_reenter_during_quiet_time_only_with_token(flavour) needs(replicaof) {
        let server = start(flavour, LONG);
        let (exclusive, shared) = ("LOCK.ACQUIRE k a 90000 REQID r", "LOCK.ACQUIRE s a 90000 SHARED REQID r");
        let token = server.call(exclusive).as_int();
        assert!(server.call(shared).as_int() > 0);
        fail_over(&server);
        for request in [exclusive, shared, "LOCK.RACQUIRE k a 90000"] {
            assert_eq!(server.call(request).error_code(), Some("QUIET"), "{request}");
        }
        assert!(server.call(format!("{shared} QUEUE 0")).is_nil());
        for _ in 0..2 {
            assert_eq!(server.call(format!("LOCK.RACQUIRE k a 90000 TOKEN {token} REQID inner")), token);
        }
        for reply in [1, 1, -1] {
            assert_eq!(server.call("LOCK.RELEASE k a"), reply);
        }
    }

    /// Owner `a` holds a lock when a failover pauses grants. Owner `b` queues for the lock. Then `a` sends a retry and
    /// two re-entries, which must also wait because of the pause. When the pause ends, the requests of `a` must be
    /// granted first. Otherwise `a` would wait behind `b`, while `b` waits for `a` to release.
    fn holders_retries_and_reentries_are_granted_before_other_waiters_when_quiet_time_ends(flavour) needs(replicaof) {
        let server = start(flavour, LONG);
        let token = server.call("LOCK.ACQUIRE k a 90000 REQID r").as_int();
        fail_over(&server);
        let (other, kept) = ("LOCK.ACQUIRE k b 90000 REQID b QUEUE 60000", "LOCK.RACQUIRE k a 90000 REQID kept QUEUE 60000");
        assert_eq!(server.call(other), 0);
        assert_eq!(server.call(kept), 0);
        let (mut copy, mut inner) = (server.raw(), server.raw());
        copy.send("LOCK.ACQUIRE k a 90000 REQID r BLOCK 0");
        inner.send("LOCK.RACQUIRE k a 90000 BLOCK 0");
        server.wait_for_blocked(2);
        assert_eq!(server.raw().pipeline(["LOCK.QUIET END", kept])[1], token);
        assert_eq!(copy.read(), token);
        assert_eq!(inner.read(), token);
        for _ in 0..3 {
            assert_eq!(server.call(other), 0);
            assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        }
        assert!(server.call(other).as_int() > token);
        nobody_waits(&server);
    }

    /// A client can learn of its grant from a message while its retry is still queued. The retry must not be granted
    /// after the release, since nobody would use that lock.
    fn release_cancels_retries_deferred_by_quiet_time(flavour) needs(replicaof) {
        let mut server = start(flavour, LONG);
        let requests = ["LOCK.ACQUIRE k a 90000", "LOCK.RACQUIRE k a 90000", "LOCK.ACQUIRE k a 90000 SHARED"];
        let cases = requests.into_iter().flat_map(|request| [(request, false), (request, true)]);
        for (id, (request, restarts)) in cases.enumerate() {
            let token = server.call(format!("{request} REQID {id}")).as_int();
            fail_over(&server);
            // Like a promoted replica, a restarted server has the lock but no memory of the request.
            if restarts {
                server = server.kill().start();
            }
            assert_eq!(server.call(format!("{request} REQID {id} QUEUE 60000")), 0);
            let mut copy = server.raw();
            copy.send(format!("{request} REQID {id} BLOCK 0"));
            server.wait_for_blocked(1);
            let other = format!("LOCK.ACQUIRE k b 90000 REQID {id} QUEUE 60000");
            assert_eq!(server.call(&other), 0);

            assert_eq!(server.call(format!("LOCK.RELEASE k a TOKEN {token}")), 1);
            assert_eq!(queue(&server), ["b"], "{request}, restarts: {restarts}");
            assert_eq!(copy.read().error_code(), Some("ENDED"));
            assert_eq!(server.call("LOCK.QUIET END"), "OK");
            assert!(server.call(&other).as_int() > token);
            assert_eq!(server.call("LOCK.RELEASE k b"), 1);
            nobody_waits(&server);
        }
    }

    fn release_during_quiet_time_leaves_the_owners_new_request_in_the_queue(flavour) needs(replicaof) {
        let server = start(flavour, LONG);
        let token = server.call("LOCK.RACQUIRE k a 90000 REQID outer").as_int();
        assert_eq!(server.call("LOCK.RACQUIRE k a 90000 REQID inner"), token);
        fail_over(&server);
        let new = "LOCK.RACQUIRE k a 90000 REQID new QUEUE 60000";
        for request in ["LOCK.RACQUIRE k a 90000 REQID outer QUEUE 60000", new] {
            assert_eq!(server.call(request), 0);
        }
        for waiters in [2, 1] {
            assert_eq!(server.call("LOCK.RELEASE k a"), 1);
            assert_eq!(queue(&server).len(), waiters);
        }
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        assert!(server.call(new).as_int() > token);
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        assert!(server.call("GET k").is_nil());
    }

    fn quiet_time_counts_down_only_once_min_replicas_to_write_is_met(flavour) needs(replicaof, plaintext) {
        let server = start(flavour, 100);
        assert_eq!(server.call("CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 2"), "OK");
        fail_over(&server);
        let uptime = || server.info_number("server", "uptime_in_seconds");
        let promoted_at = uptime();
        wait_until("a second to pass", || uptime() > promoted_at + 1);
        assert_eq!(quiet_ms(&server), 4_143);
        let _replica = Server::build(flavour).replica_of(&server).start();
        wait_until("the quiet time to end", || quiet_ms(&server) == 0);
    }

    fn a_restart_does_not_end_a_quiet_time(flavour) needs(replicaof) {
        // After either role change, the append-only file may lack locks, so the restarted server must reply `QUIET`. It
        // restarts as a primary even after `demote`, because its configuration file has no `replicaof`.
        for change_role in [fail_over, demote] {
            let mut server = start(flavour, LONG);
            assert_eq!(server.call("SET other v"), "OK");
            change_role(&server);
            for _ in 0..2 {
                server = server.kill().start();
                assert_eq!(server.call("LOCK.ACQUIRE k a 1000").error_code(), Some("QUIET"));
                assert_eq!(server.call("LOCK.NODE VOTE v o 1000 5 7").error_code(), Some("NOVOTE"));
            }
            assert_eq!(server.call("LOCK.QUIET END"), "OK");
            assert_eq!(quiet_ms(&server.kill().start()), 0);
        }
    }

    fn restart_after_quiet_time_has_ended_starts_no_new_one(flavour) needs(replicaof) {
        let server = start(flavour, 100);
        assert_eq!(server.call("CONFIG SET min-replicas-max-lag 0"), "OK");
        fail_over(&server);
        assert!(server.call("LOCK.ACQUIRE k a 100 BLOCK 0").as_int() > 0);
        assert_eq!(quiet_ms(&server.kill().start()), 0);
    }

    fn queued_request_is_notified_when_demotion_drops_it(flavour) needs(replicaof) {
        let server = start(flavour, LONG);
        let mut subscriber = server.raw();
        subscriber.call("SUBSCRIBE grants");
        assert!(server.call("LOCK.ACQUIRE k a 90000").as_int() > 0);
        assert_eq!(server.call("LOCK.ACQUIRE k b 1000 REQID r QUEUE 60000 NOTIFY grants"), 0);
        demote(&server);
        assert_eq!(subscriber.read().items()[2], "r");
    }
}
