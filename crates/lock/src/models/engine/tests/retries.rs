//! Requests that are sent again. A wrong reply makes a client believe in a lock that it lacks, or give up one it has.

use super::*;
use crate::models::gates;

fn with_id(id: u8, wait_kind: WaitKind) -> Params {
    Params {
        mode: REENTRANT,
        request: Some(id),
        ..params("b", wait_kind)
    }
}

/// Releases lock 0 of the owner "b" with `TOKEN`, and with `REQID` if `id` is given.
fn release(server: &mut Server, token: Token, id: Option<&[u8]>) -> ReleaseOrRenewResult {
    let (lock, keys) = (Lock { db: 0, key: &[0] }, &mut server.keys);
    let id = id.map(|id| RequestId::new(id).expect("in range"));
    let result = (server.engine).release(keys, lock, owner("b"), Some(token), id, at(1));
    result.expect("it is a lock")
}

#[test]
fn retry_of_an_acquire_gets_its_grant_until_the_last_hold_is_released() {
    let first = with_id(1, WaitKind::No);
    let mut server = Server::default();
    let token = server.hold(&first, at(0));
    server.hold(&with_id(2, WaitKind::No), at(0));
    assert_eq!(
        release(&mut server, token, None),
        ReleaseOrRenewResult::Applied
    );
    assert_eq!(server.hold(&first, at(1)), token);
    assert_eq!(
        release(&mut server, token, None),
        ReleaseOrRenewResult::Applied
    );
    assert_eq!(server.ask(1, &first, at(1)), Reply::Ended);
    assert_eq!(server.lease_end(), None);
}

#[test]
fn deferred_request_leaves_the_queue_if_its_retry_is_granted_before_the_timer_runs() {
    let reentry = with_id(2, WaitKind::Keep(50, None));
    let mut server = Server::default();
    server.hold(&with_id(1, WaitKind::No), at(0));
    gates::pause(&mut server.engine.gate, 0, MonotonicMillis(0));
    assert_eq!(server.ask(1, &reentry, at(1)), Reply::Queued);
    server.hold(&reentry, at(2));
    assert!(server.engine.waits.is_empty());
}

/// An operator's forced release has both `TOKEN` and `REQID`, and the holder must learn that it lost the lock.
#[test]
fn release_with_a_token_succeeds_again_unless_the_first_one_had_a_request_id() {
    for (id, expected) in [
        (None, ReleaseOrRenewResult::Applied),
        (Some(&b"forced"[..]), ReleaseOrRenewResult::NoLock),
    ] {
        let mut server = Server::default();
        let token = server.hold(&params("b", WaitKind::No), at(0));
        assert_eq!(
            release(&mut server, token, id),
            ReleaseOrRenewResult::Applied
        );
        assert_eq!(release(&mut server, token, None), expected);
    }
}

/// A hold that is counted too few ends while its owner still relies on it.
#[test]
fn hand_over_adds_a_hold_for_each_reentry_and_none_for_a_duplicate() {
    for (ids, holds) in [
        ([Some(1), Some(2), Some(1)], 2),
        ([Some(1), Some(2), Some(3)], 3),
        ([None, None, None], 3),
    ] {
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        for (connection, request) in (1..).zip(ids) {
            let waiter = Params {
                request,
                ..with_id(0, WaitKind::Block(None))
            };
            assert_eq!(server.ask(connection, &waiter, at(0)), Reply::Waits);
        }
        assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
        assert_eq!(server.told(), [1, 2, 3].map(Delivered::Granted));
        let releases =
            (0..5).filter(|_| server.release(0, "b", at(1)) == ReleaseOrRenewResult::Applied);
        assert_eq!(releases.count(), holds, "{ids:?}");
    }
}

/// An owner has one share, which its first release ends. So only a duplicate may be told of it too.
#[test]
fn hand_over_of_a_share_leaves_out_the_owners_other_requests() {
    let reader = |request, mode| Params {
        mode,
        request,
        ..params("b", WaitKind::Block(None))
    };
    for (first, second) in [
        (None, reader(None, Mode::SHARED)),
        (Some(1), reader(Some(2), Mode::SHARED)),
        (Some(1), reader(Some(1), REENTRANT)),
        (Some(1), reader(Some(1), semaphore(5, 2))),
    ] {
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        assert_eq!(
            server.ask(1, &reader(first, Mode::SHARED), at(0)),
            Reply::Waits
        );
        assert_eq!(server.ask(2, &second, at(0)), Reply::Waits);
        assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
        assert_eq!(server.told(), [Delivered::Granted(1)], "{second:?}");
    }
}

#[test]
fn full_server_refuses_new_requests_but_lets_a_queued_one_wait_and_claim() {
    let queued = with_id(1, WaitKind::Keep(50, None));
    let mut server = Server::default();
    server.hold(&params("a", WaitKind::No), at(0));
    assert_eq!(server.ask(1, &queued, at(0)), Reply::Queued);
    server.keys.is_out_of_memory = true;
    let new = server.acquire(2, &with_id(2, WaitKind::Keep(50, None)), None, at(1));
    assert_eq!(new, Err(Refusal::OutOfMemory));
    assert_eq!(server.ask(1, &queued, at(1)), Reply::Queued);
    assert_eq!(server.release(0, "a", at(2)), ReleaseOrRenewResult::Applied);
    server.hold(&queued, at(3));
    assert_eq!(server.lease_end(), Some(13));
}

/// A client takes "busy" to mean that somebody else does the job.
#[test]
fn full_server_replies_busy_to_queue_0_only_if_the_lock_is_held() {
    let leaving = with_id(1, WaitKind::GiveUp);
    let mut server = Server::default();
    server.hold(&params("a", WaitKind::No), at(0));
    server.keys.is_out_of_memory = true;
    assert_eq!(server.ask(1, &leaving, at(0)), Reply::Busy);
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    let of_free_lock = server.acquire(1, &with_id(2, WaitKind::GiveUp), None, at(1));
    assert_eq!(of_free_lock, Err(Refusal::OutOfMemory));
}
