//! Locks whose slot moves to another cluster node. They look free here, but a grant would make a second holder.

use super::*;

fn ask() -> Refusal {
    Refusal::Ask("1 127.0.0.1:7001".to_owned())
}

/// Moves a lock to another node, and runs the timer once.
fn migrate(server: &mut Server, key: u8, redirection: Refusal, now: Now) {
    server.keys.delete(Lock { db: 0, key: &[key] });
    server.keys.redirections.insert(vec![key], redirection);
    server.engine.waits.schedule_recheck_of_all();
    assert!(server.engine.run_timers(&mut server.keys, now));
}

/// What a request is told about a migrating lock. One for several keys cannot follow `ASK`.
fn redirection_of(request: &Params) -> Refusal {
    if request.locks.len() > 1 {
        Refusal::TryAgain
    } else {
        ask()
    }
}

#[test]
fn waiter_for_a_migrated_lock_is_redirected() {
    for waiter in each_kind("b", WaitKind::Block(None)) {
        let mut server = Server::default();
        server.hold(&params("a", WaitKind::No), at(0));
        assert_eq!(server.ask(1, &waiter, at(0)), Reply::Waits);
        migrate(&mut server, 0, ask(), at(1));
        let refused = [(1, redirection_of(&waiter))];
        assert_eq!(server.inbox.borrow().refused, refused, "{waiter:?}");
        assert!(server.keys.keys.is_empty(), "{waiter:?}");
    }
}

#[test]
fn multi_key_waiter_is_not_granted_if_its_other_lock_has_migrated() {
    let waiter = Params {
        locks: vec![0, 1],
        ..params("b", WaitKind::Block(None))
    };
    let mut server = Server::default();
    server.hold(&params("a", WaitKind::No), at(0));
    assert_eq!(server.ask(1, &waiter, at(0)), Reply::Waits);
    server.keys.redirections.insert(vec![1], ask());
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.inbox.borrow().refused, [(1, Refusal::TryAgain)]);
    assert!(server.keys.keys.is_empty());
}

/// The server accepted the command while the key still existed. The redirected waiter may hold the lock elsewhere.
#[test]
fn acquire_is_redirected_after_the_locks_waiter_was() {
    let moved = Refusal::Moved("1 127.0.0.1:7001".to_owned());
    for request in each_kind("c", WaitKind::No) {
        for (redirection, expected) in [
            (ask(), redirection_of(&request)),
            (moved.clone(), moved.clone()),
        ] {
            let mut server = Server::default();
            server.hold(&params("a", WaitKind::No), at(0));
            let waiter = params("b", WaitKind::Block(None));
            assert_eq!(server.ask(1, &waiter, at(0)), Reply::Waits);
            migrate(&mut server, 0, redirection, at(1));
            let outcome = server.acquire(2, &request, None, at(1));
            assert_eq!(outcome, Err(expected), "{request:?}");
            assert!(server.keys.keys.is_empty(), "{request:?}");
        }
    }
}

#[test]
fn watchdog_disconnects_the_holder_of_a_migrated_lock() {
    let mut server = Server::with_watchdog();
    server.hold(&params("a", WaitKind::No), at(0));
    migrate(&mut server, 0, ask(), at(3));
    assert_eq!(server.keys.disconnected, [ClientId(0)]);
    assert!(server.engine.watches.is_empty());
}
