//! The quiet time, and every other pause in which the engine must grant or renew nothing.

use super::*;

/// While grants are paused (the quiet time), a holder keeps its lock and can release it, but no waiter gets it.
/// When the pause ends, the waiters get the lock in order of arrival.
#[test]
fn waiters_are_granted_in_order_when_a_quiet_time_ends() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    server.engine.quiet.begin(98, 0, MonotonicMillis(0));
    assert_eq!(
        server.ask(2, &params("b", WaitKind::No), at(1)),
        Reply::Busy
    );
    for (id, owner) in [(3, "c"), (4, "d")] {
        let params = params(owner, WaitKind::Block(None));
        assert_eq!(server.ask(id, &params, at(1)), Reply::Waits);
    }
    assert_eq!(server.release(0, "a", at(2)), Done::Yes);
    let other = Params {
        locks: vec![1],
        ..params("b", WaitKind::No)
    };
    assert_eq!(server.ask(5, &other, at(3)), Reply::Quiet);
    server.run(at(99));
    assert_eq!(server.told(), []);
    assert_eq!(server.next_due(at(99)), Some(1_000));
    server.run(at(100));
    assert_eq!(server.told(), [Delivered::Granted(3)]);
    assert_eq!(server.release(0, "c", at(101)), Done::Yes);
    assert_eq!(server.told(), [Delivered::Granted(4)]);
    assert_eq!(server.ask(6, &other, at(101)), Reply::Granted);
}

#[test]
fn waiters_are_granted_when_the_pause_after_a_stall_ends() {
    let mut server = Server::default();
    server.engine.quiet.heartbeat(true, at(0));
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let waiting = params("b", WaitKind::Block(None));
    assert_eq!(server.ask(2, &waiting, at(0)), Reply::Waits);
    assert_eq!(server.release(0, "a", at(3_000)), Done::Yes);
    server.run(at(3_000));
    server.engine.quiet.heartbeat(true, at(3_000));
    assert_eq!(server.told(), []);
    for ms in (4_000..=8_000).step_by(1_000) {
        server.engine.quiet.heartbeat(true, at(ms));
    }
    server.run(at(8_000));
    assert_eq!(server.told(), [Delivered::Granted(2)]);
}
