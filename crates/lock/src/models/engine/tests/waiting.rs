//! Who may wait for a lock, and who gets it next.

use super::*;

/// An expired lock goes to its waiter, even if a new request arrives before the timer has noticed the expiry.
#[test]
fn expired_lock_goes_to_its_waiter_before_a_new_acquire() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    assert_eq!(
        server.ask(2, &params("b", WaitKind::Block(None)), at(0)),
        Reply::Waits
    );
    server.keys.expire(UnixMillis(1_000_011));
    assert_eq!(
        server.ask(3, &params("c", WaitKind::No), at(11)),
        Reply::Busy
    );
    assert_eq!(server.told(), [Delivered::Granted(2)]);
}

/// A `QUEUE` request that is not retried in time loses its queue position, even if the timer has not removed it
/// yet.
#[test]
fn queued_request_expires_unless_refreshed() {
    let kept = |owner, keep_ms| Params {
        request: Some(1),
        ..params(owner, WaitKind::Keep(keep_ms, None))
    };
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    assert_eq!(server.ask(2, &kept("late", 5), at(0)), Reply::Queued);
    assert_eq!(server.ask(3, &kept("gone", 5), at(1)), Reply::Queued);
    assert_eq!(server.ask(4, &kept("c", 50), at(1)), Reply::Queued);
    // Owner "late" retries just as its 5 ms run out, so it moves to the end of the queue. Owner "gone" never
    // retries, and expires at 6 ms. So when the holder "a" releases, the lock goes to the third waiter, "c".
    assert_eq!(server.ask(5, &kept("late", 5), at(5)), Reply::Queued);
    assert_eq!(server.release(0, "a", at(6)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.ask(6, &kept("c", 50), at(6)), Reply::Granted);
}

/// Withdrawing a request also unblocks a client that is still blocked on it.
#[test]
fn a_request_that_gives_up_leaves_the_queue() {
    let asked = |wait_kind| Params {
        request: Some(1),
        ..params("b", wait_kind)
    };
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let question = asked(WaitKind::Keep(50, Some(20)));
    assert_eq!(server.ask(2, &question, at(0)), Reply::Waits);
    assert_eq!(server.ask(3, &asked(WaitKind::GiveUp), at(1)), Reply::Busy);
    assert_eq!(server.told(), [Delivered::NotGranted(2)]);
    assert_eq!(server.release(0, "a", at(2)), ReleaseOrRenewResult::Applied);
    assert!(server.keys.keys.is_empty());
}

#[test]
fn waiter_is_refused_after_losing_its_acl_permission() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let waiting = params("b", WaitKind::Block(None));
    assert_eq!(server.ask(2, &waiting, at(0)), Reply::Waits);
    server.keys.acl_denies_all = true;
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.inbox.borrow().refused, [(2, Refusal::NotPermitted)]);
    assert!(server.keys.keys.is_empty());
}

#[test]
fn tokens_rise_over_a_restart_with_a_clock_that_was_set_back() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(5)),
        Reply::Granted
    );
    server.engine = Engine::default();
    assert_eq!(server.release(0, "a", at(0)), ReleaseOrRenewResult::Applied);
    let next = server
        .engine
        .token_generator
        .mint(at(0).wall)
        .expect("in range");
    assert!(next.get() > at(5).wall.0);
}

#[test]
fn nothing_is_granted_while_the_server_refuses_writes() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    assert_eq!(
        server.ask(2, &params("b", WaitKind::Block(None)), at(0)),
        Reply::Waits
    );
    server.keys.refuses_writes = true;
    server.keys.expire(UnixMillis(1_000_011));
    assert!(!server.engine.run_timers(&mut server.keys, at(11)));
    assert!(server.keys.keys.is_empty());
    server.keys.refuses_writes = false;
    assert!(server.engine.run_timers(&mut server.keys, at(12)));
    assert_eq!(server.told(), [Delivered::Granted(2)]);
}

/// Demotion removes all waiters, so they do not count against the limits after a later promotion.
#[test]
fn demotion_removes_all_waiters() {
    let mut server = Server::default();
    server.engine.wait_limits.per_user = 2;
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let kept = Params {
        request: Some(1),
        ..params("b", WaitKind::Keep(50, None))
    };
    for _ in 0..2 {
        assert_eq!(server.ask(2, &kept, at(0)), Reply::Queued);
        let blocked = params("c", WaitKind::Block(None));
        assert_eq!(server.ask(3, &blocked, at(0)), Reply::Waits);
        assert_eq!(server.ask(4, &blocked, at(0)), Reply::QueueFull);
        server.engine.demote();
        let refused = mem::take(&mut server.inbox.borrow_mut().refused);
        assert_eq!(refused, [(3, Refusal::Demoted)]);
        assert!(server.engine.waits.is_empty());
        server.run(at(0));
        assert_eq!(mem::take(&mut server.keys.published).len(), 1);
    }
}

/// When too many clients are blocked, a request with `QUEUE` and `BLOCK` is queued without blocking its client.
/// That leaves connections available for holders to release their locks.
#[test]
fn request_is_queued_without_blocking_when_too_many_clients_are_blocked() {
    let mut server = Server::default();
    server.engine.wait_limits.blocked = 1;
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let kept = |owner| Params {
        request: Some(1),
        ..params(owner, WaitKind::Keep(20, Some(10)))
    };
    assert_eq!(server.ask(2, &kept("b"), at(0)), Reply::Waits);
    assert_eq!(server.ask(3, &kept("c"), at(0)), Reply::Queued);
    assert_eq!(server.ask(4, &kept("c"), at(0)), Reply::Queued);
    server.run(at(10));
    assert_eq!(server.told(), [Delivered::Queued(2)]);
    assert_eq!(server.ask(5, &kept("c"), at(10)), Reply::Waits);
}

/// One owner can queue at most 100 re-entrant requests for a lock, and other owners can still queue after that. An
/// owner's re-entrant requests are all granted at once, so without a limit they could block the server.
#[test]
fn owner_can_queue_at_most_100_requests_for_one_lock() {
    let mut server = Server::default();
    server.engine.wait_limits = WaitLimits {
        total: 1_000,
        per_lock: 1_000,
        per_user: 1_000,
        kept_places_per_client: 1_000,
        blocked: 1_000,
    };
    assert_eq!(
        server.ask(0, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let reentrant = Params {
        mode: Mode::Exclusive { reentrant: true },
        ..params("b", WaitKind::Block(None))
    };
    let waits = (1..=200).take_while(|id| server.ask(*id, &reentrant, at(0)) == Reply::Waits);
    assert_eq!(waits.count(), 100);
    let other = params("c", WaitKind::Block(None));
    assert_eq!(server.ask(201, &other, at(0)), Reply::Waits);
}

#[test]
fn server_out_of_memory_grants_a_waiter_one_permit_but_not_several() {
    let mut server = roomy();
    assert_eq!(
        server.ask(0, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    for (id, owner, permits) in [(1, "b", 2), (2, "c", 1)] {
        let waiter = of_a_million(owner, permits, WaitKind::Block(None));
        assert_eq!(server.ask(id, &waiter, at(0)), Reply::Waits);
    }
    server.keys.is_out_of_memory = true;
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.told(), [Delivered::Granted(2)]);
    assert_eq!(server.inbox.borrow().refused, [(1, Refusal::OutOfMemory)]);
}
