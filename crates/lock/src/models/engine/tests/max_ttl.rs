//! `lock.max-ttl`, which no lease may exceed, or it would outlast a quiet time.

use super::*;

/// A waiting request is refused if `lock.max-ttl` was lowered below its TTL while it waited.
#[test]
fn waiter_is_refused_if_max_ttl_was_lowered_below_its_ttl() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let waiting = params("b", WaitKind::Block(None));
    assert_eq!(server.ask(2, &waiting, at(0)), Reply::Waits);
    server.engine.max_ttl.set(9, MonotonicMillis(0));
    assert_eq!(server.release(0, "a", at(1)), Done::Yes);
    assert_eq!(server.told(), []);
    assert_eq!(server.inbox.borrow().refused, [(2, Refusal::TtlOverMax(9))]);
    assert!(server.keys.keys.is_empty());
}
