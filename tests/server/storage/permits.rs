//! How several permits are stored, replicated and announced.

use testkit::sharing::{outwait, permits_of, take_permits, try_permits};
use testkit::waiters::LONG;
use testkit::{Server, on_every_server};

/// Asserts that `a` holds 3 permits of `k` with `token` and `b` holds one, and releases both.
fn check_and_release(server: &Server, token: i64) {
    let info = server.call("LOCK.INFO k");
    assert_eq!((info.field("holders").as_int(), permits_of(&info)), (2, 4));
    assert!(try_permits(server, "c", 5, 2).is_nil());
    assert_eq!(
        server.call("LOCK.ACQUIRE k a 1000 LIMIT 5 PERMITS 3 REQID r"),
        token
    );
    assert_eq!(
        server.call(("LOCK.RENEW", "k", "a", LONG, "TOKEN", token)),
        1
    );
    assert_eq!(server.call("LOCK.RELEASE k a"), 1);
    assert_eq!(server.call("ZCARD k"), 3);
    assert_eq!(server.call("LOCK.RELEASE k b"), 1);
}

/// Creates what `check_and_release` expects, and removes an expired share on the way. Returns the token of `a`.
fn fill(server: &Server) -> i64 {
    take_permits(server, "b", 5, 1);
    assert!(
        server
            .call("LOCK.ACQUIRE k gone 1 LIMIT 5 PERMITS 4")
            .as_int()
            > 0
    );
    outwait(1);
    let token = server.call("LOCK.ACQUIRE k a 50000 LIMIT 5 PERMITS 3 REQID r");
    assert_eq!(server.call(("LOCK.RENEW", "k", "a", 2 * LONG)), 1);
    token.as_int()
}

on_every_server! {
    fn acquire_of_several_permits_writes_one_member_each_and_emits_one_event(flavour) {
        let server = Server::start(flavour);
        server.call(("LOCK.ACQUIRE", "k", "other", LONG, "SHARED"));
        let (mut stream, mut events) = (server.replication_stream(), server.events());
        let token = server.call("LOCK.ACQUIRE k a 50000 LIMIT 5 PERMITS 2").as_int();
        let deadline: i64 = server.call(format!("ZSCORE k p:{token}:000")).as_text().parse().unwrap();
        let summary = (i128::from(deadline) * 1_000 + 1) << 53;
        let summary: f64 = summary.to_string().parse().unwrap();
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        let one = server.call("LOCK.ACQUIRE k a 50000 LIMIT 5 PERMITS 1").as_int();
        let writes = stream.writes(&server);
        let expected = [
            format!("ZADD k {deadline} p:{token}:001 {deadline} p:{token}:000 {summary:e} o:a -{token} t:a"),
            format!("ZREM k t:a o:a p:{token}:000 p:{token}:001"),
            format!("ZADD k * o:a -{one} t:a"),
        ];
        assert_eq!(writes.len(), expected.len(), "{writes:?}");
        for (write, expected) in writes.iter().zip(&expected) {
            assert!(write.matches(expected), "{write} is not {expected}");
        }
        let expected = ["zadd", "lock.acquired", "lock.released", "zrem", "zadd", "lock.acquired"];
        let expected = expected.map(|event| format!("0 {event} k"));
        assert_eq!(events.so_far(), expected.each_ref().map(String::as_str));
        assert_eq!(server.info_number("lock", "lock_grants"), 3);
    }

    fn permits_last_through_a_failover(flavour) needs(replicaof) {
        let primary = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&primary).start();
        let token = fill(&primary);
        replica.wait_in_sync_with(&primary);
        assert_eq!(replica.snapshot(), primary.snapshot());
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(replica.call("LOCK.QUIET END"), "OK");
        check_and_release(&replica, token);
    }

    fn permits_last_through_a_crash_and_a_restore(flavour) {
        let server = Server::build(flavour).trusted_aof().without_follower().start();
        let token = fill(&server);
        let (before, dump) = (server.snapshot(), server.call("DUMP k"));
        let server = server.kill().start();
        assert_eq!(server.snapshot(), before);
        check_and_release(&server, token);
        // A restart forgets that the request has ended.
        let server = server.restart();
        assert_eq!(server.call(("RESTORE", "k", 2 * LONG, dump.as_bytes())), "OK");
        check_and_release(&server, token);
    }
}
