//! `lock.max-ttl`, which no lease may exceed, or it would outlast a quiet time.

use super::*;
use crate::models::gates;

const OVER_MAX: Refusal = Refusal::TtlOverMax(9);

/// Sets `lock.max-ttl` to 9 ms, just below the TTL of [`params`].
fn lower_max_ttl(server: &mut Server) {
    server.engine.max_ttl.set(9, MonotonicMillis(0));
}

fn with_ttl(ttl: i64, params: &Params) -> Params {
    Params {
        ttl,
        ..params.clone()
    }
}

#[test]
fn acquire_over_max_ttl_is_refused() {
    for request in each_kind("a", WaitKind::No) {
        let mut server = Server::default();
        lower_max_ttl(&mut server);
        let outcome = server.acquire(1, &request, None, at(0));
        assert_eq!(outcome, Err(OVER_MAX), "{request:?}");
        assert!(server.keys.keys.is_empty(), "{request:?}");
        server.hold(&with_ttl(9, &request), at(0));
    }
}

#[test]
fn renewal_over_max_ttl_is_refused() {
    for request in each_kind("a", WaitKind::No) {
        for mut server in [Server::default(), Server::with_watchdog()] {
            server.hold(&request, at(0));
            lower_max_ttl(&mut server);
            assert_eq!(server.renew(&request, at(5)), Err(OVER_MAX), "{request:?}");
            assert_eq!(server.lease_end(), Some(10), "{request:?}");
            assert_eq!(server.renew(&with_ttl(9, &request), at(5)), Ok(()));
            assert_eq!(server.lease_end(), Some(14), "{request:?}");
        }
    }
}

#[test]
fn reentry_and_retry_over_max_ttl_are_refused() {
    for (request, has_token) in [(None, false), (None, true), (Some(1), false)] {
        let request = Params {
            mode: REENTRANT,
            request,
            ..params("a", WaitKind::No)
        };
        let mut server = Server::default();
        let token = server.hold(&request, at(0));
        lower_max_ttl(&mut server);
        let outcome = server.acquire(1, &request, has_token.then_some(token), at(5));
        assert_eq!(outcome, Err(OVER_MAX), "{request:?}");
        assert_eq!(server.lease_end(), Some(10), "{request:?}");
    }
}

#[test]
fn deferred_reentry_and_retry_are_refused_if_max_ttl_was_lowered() {
    for request in [None, Some(1)] {
        let request = Params {
            mode: REENTRANT,
            request,
            ..params("a", WaitKind::Block(None))
        };
        let mut server = Server::default();
        server.hold(&request, at(0));
        gates::pause(&mut server.engine.gate, 0, MonotonicMillis(0));
        assert_eq!(server.ask(1, &request, at(1)), Reply::Waits);
        lower_max_ttl(&mut server);
        server.run(at(5));
        assert_eq!(server.inbox.borrow().refused, [(1, OVER_MAX)]);
        assert_eq!(server.lease_end(), Some(10), "{request:?}");
    }
}

#[test]
fn every_kind_of_waiter_is_refused_at_an_expiry_if_max_ttl_was_lowered() {
    for waiter in each_kind("b", WaitKind::Block(None)) {
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        assert_eq!(server.ask(1, &waiter, at(0)), Reply::Waits);
        lower_max_ttl(&mut server);
        server.keys.expire(at(11).wall.as_millis());
        server.run(at(11));
        assert_eq!(server.inbox.borrow().refused, [(1, OVER_MAX)], "{waiter:?}");
        assert!(server.keys.keys.is_empty(), "{waiter:?}");
    }
}

/// A hand-over also grants the new holder's other requests, which are not at the head of the queue.
#[test]
fn hand_over_leaves_out_a_reentry_or_retry_over_max_ttl() {
    for (mode, request) in [
        (REENTRANT, None),
        (REENTRANT, Some(1)),
        (Mode::SHARED, Some(1)),
    ] {
        let long = Params {
            mode,
            request,
            ..params("b", WaitKind::Block(None))
        };
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        assert_eq!(server.ask(1, &with_ttl(9, &long), at(0)), Reply::Waits);
        assert_eq!(server.ask(2, &long, at(0)), Reply::Waits);
        lower_max_ttl(&mut server);
        assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
        assert_eq!(server.told(), [Delivered::Granted(1)], "{long:?}");
        assert_eq!(server.lease_end(), Some(10), "{long:?}");
    }
}

/// Until its client retries, a `QUEUE` request holds the lock for its keep time, which may exceed `lock.max-ttl`.
#[test]
fn lease_of_an_unclaimed_or_undelivered_grant_is_capped_at_max_ttl() {
    for (poll, reply) in [(None, Reply::Queued), (Some(20), Reply::Waits)] {
        let queued = Params {
            request: Some(1),
            ttl: 5,
            ..params("b", WaitKind::Keep(50, poll))
        };
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        lower_max_ttl(&mut server);
        assert_eq!(server.ask(1, &queued, at(0)), reply);
        assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
        for lost in mem::take(&mut server.inbox.borrow_mut().grants) {
            assert!(server.engine.on_grant_reply_freed(lost, || true));
        }
        server.run(at(1));
        assert_eq!(server.lease_end(), Some(10), "{poll:?}");
    }
}

#[test]
fn lease_of_an_unclaimed_share_is_capped_at_max_ttl_however_the_lock_became_available() {
    let queued = Params {
        request: Some(1),
        ttl: 5,
        mode: semaphore(2, 1),
        ..params("b", WaitKind::Keep(50, None))
    };
    let holder = |owner, ttl| Params {
        ttl,
        mode: queued.mode,
        ..params(owner, WaitKind::No)
    };
    // At 11 ms the lock is free, or still has a holder.
    for other_ttl in [10, 100] {
        let mut server = Server::default();
        server.hold(&holder("a", 10), at(0));
        server.hold(&holder("c", other_ttl), at(0));
        lower_max_ttl(&mut server);
        assert_eq!(server.ask(1, &queued, at(0)), Reply::Queued);
        server.run(at(11));
        assert_eq!(server.lease_end(), Some(20), "{other_ttl}");
    }
}

#[test]
fn unclaimed_reentry_extends_a_handed_over_lease_to_at_most_max_ttl() {
    let reentry = Params {
        request: Some(1),
        ttl: 5,
        mode: REENTRANT,
        ..params("b", WaitKind::Keep(50, None))
    };
    for locks in [vec![0], vec![0, 1]] {
        let first = Params {
            locks,
            ttl: 5,
            ..params("b", WaitKind::Block(None))
        };
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        lower_max_ttl(&mut server);
        assert_eq!(server.ask(1, &first, at(0)), Reply::Waits);
        assert_eq!(server.ask(2, &reentry, at(0)), Reply::Queued);
        assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
        assert_eq!(server.lease_end(), Some(10), "{first:?}");
    }
}

/// A lease that `lock.max-ttl` cut short can expire before the client retries.
#[test]
fn queued_request_gets_its_position_back_if_its_capped_lease_expired() {
    let queued = Params {
        request: Some(1),
        ttl: 5,
        ..params("b", WaitKind::Keep(50, None))
    };
    let blocked = |owner| with_ttl(9, &params(owner, WaitKind::Block(None)));
    let mut server = Server::default();
    server.hold(&params("a", WaitKind::No), at(0));
    lower_max_ttl(&mut server);
    assert_eq!(server.ask(1, &queued, at(0)), Reply::Queued);
    assert_eq!(server.ask(2, &blocked("c"), at(0)), Reply::Waits);
    assert_eq!(server.ask(3, &blocked("d"), at(0)), Reply::Waits);
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    server.keys.expire(at(11).wall.as_millis());
    server.run(at(11));
    assert_eq!(server.ask(4, &queued, at(12)), Reply::Queued);
    server.told();
    assert_eq!(
        server.release(0, "c", at(13)),
        ReleaseOrRenewResult::Applied
    );
    assert_eq!(server.told(), [Delivered::Granted(4)]);
}

#[test]
fn watchdog_renews_for_at_most_max_ttl() {
    for request in each_kind("a", WaitKind::No) {
        let mut server = Server::with_watchdog();
        server.hold(&request, at(0));
        lower_max_ttl(&mut server);
        server.run(at(3));
        assert_eq!(server.lease_end(), Some(12), "{request:?}");
    }
}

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
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.told(), []);
    assert_eq!(server.inbox.borrow().refused, [(2, Refusal::TtlOverMax(9))]);
    assert!(server.keys.keys.is_empty());
}
