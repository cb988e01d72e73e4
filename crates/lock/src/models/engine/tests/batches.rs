//! Bulk work, which runs in batches and starves no lock.

use super::*;
use crate::engine::SLICE;

/// A lock whose key still exists after its lease has expired is rechecked once per timer run, not in an endless
/// loop. Such a key can exist because the server's cached clock lags behind the module's.
#[test]
fn expired_lock_whose_key_still_exists_is_rechecked_once_per_timer_run() {
    let mut server = Server::default();
    assert_eq!(
        server.ask(1, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    assert_eq!(
        server.ask(2, &params("b", WaitKind::Block(None)), at(0)),
        Reply::Waits
    );
    for _ in 0..3 {
        assert_eq!(server.next_due(at(11)), Some(0));
        assert!(server.engine.run_timers(&mut server.keys, at(11)));
        assert_eq!(server.told(), []);
    }
    server.keys.expire(UnixMillis(1_000_011));
    assert!(server.engine.run_timers(&mut server.keys, at(11)));
    assert_eq!(server.told(), [Delivered::Granted(2)]);
}

/// Creates a server with 101 contended locks. The lease of the last one expires first.
fn with_many_queues() -> Server {
    let mut server = Server::default();
    server.engine.wait_limits.total = 1_000;
    server.engine.wait_limits.blocked = 1_000;
    server.engine.wait_limits.per_user = 1_000;
    for lock in 0..=100 {
        let of = |owner, wait_kind| Params {
            locks: vec![lock],
            ttl: if lock == 100 { 10 } else { 1_000 },
            ..params(owner, wait_kind)
        };
        let id = u32::from(lock);
        assert_eq!(
            server.ask(id, &of("a", WaitKind::No), at(0)),
            Reply::Granted
        );
        let waiting = of("b", WaitKind::Block(None));
        assert_eq!(server.ask(id, &waiting, at(0)), Reply::Waits);
    }
    server
}

/// Enough timer runs to check each of the 101 locks once.
const TURNS: usize = 101_usize.div_ceil(SLICE) + 1;

#[test]
fn constantly_changing_locks_do_not_starve_the_waiter_of_another_lock() {
    let mut server = with_many_queues();
    server.keys.expire(UnixMillis(1_000_011));
    for _ in 0..TURNS {
        (0..100).for_each(|lock| server.mark(lock, false));
        assert!(server.engine.run_timers(&mut server.keys, at(11)));
    }
    assert_eq!(server.told(), [Delivered::Granted(100)]);
}

#[test]
fn repeated_rechecks_of_all_locks_do_not_starve_a_waiter() {
    let mut server = with_many_queues();
    server.keys.delete(Lock { db: 0, key: &[100] });
    for _ in 0..TURNS {
        server.engine.waits.schedule_recheck_of_all();
        assert!(server.engine.run_timers(&mut server.keys, at(1)));
    }
    assert_eq!(server.told(), [Delivered::Granted(100)]);
}

/// Releasing 100 locks in one command serves only the first `SLICE` waiters at once. The timer serves the rest.
#[test]
fn release_of_many_locks_hands_them_over_in_batches() {
    const COUNT: u8 = 100;
    for readers in [1, 3] {
        let mut server = Server::default();
        server.engine.wait_limits.total = 1_000;
        server.engine.wait_limits.blocked = 1_000;
        server.engine.wait_limits.per_user = 1_000;
        for lock in 0..COUNT {
            let of = |owner, mode, wait_kind| Params {
                locks: vec![lock],
                mode,
                ..params(owner, wait_kind)
            };
            let exclusive = of("a", Mode::Exclusive { reentrant: false }, WaitKind::No);
            assert_eq!(server.ask(0, &exclusive, at(0)), Reply::Granted);
            for (number, owner) in OWNERS.into_iter().enumerate().skip(1).take(readers) {
                let id = u32::from(lock) * 5 + u32::try_from(number).expect("in range");
                let shared = of(owner, Mode::SHARED, WaitKind::Block(None));
                assert_eq!(server.ask(id, &shared, at(0)), Reply::Waits);
            }
        }
        let keys: Vec<[u8; 1]> = (0..COUNT).map(|lock| [lock]).collect();
        let locks: Vec<Lock<'_>> = keys.iter().map(|key| Lock { db: 0, key }).collect();
        let (engine, keys) = (&mut server.engine, &mut server.keys);
        let done = engine.release_all(keys, &locks, owner("a"), at(1));
        assert_eq!(done, Ok(vec![ReleaseOrRenewResult::Applied; locks.len()]));
        assert_eq!(server.told().len(), SLICE);
        server.run(at(1));
        assert_eq!(server.told().len(), locks.len() * readers - SLICE);
    }
}

#[test]
fn waiters_for_1000_permits_each_are_granted_in_separate_batches() {
    let mut server = roomy();
    assert_eq!(
        server.ask(0, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    for (id, owner) in (1..).zip(["b", "c", "d"]) {
        let large = of_a_million(owner, 1_000, WaitKind::Block(None));
        assert_eq!(server.ask(id, &large, at(0)), Reply::Waits);
    }
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    assert_eq!(server.told(), [Delivered::Granted(1)]);
    server.run(at(1));
    assert_eq!(server.told(), [2, 3].map(Delivered::Granted));
}

/// A release lets 600 waiting readers in. They are granted in several batches, and in order of arrival.
#[test]
fn many_waiting_readers_are_granted_in_batches_and_in_order() {
    let mut server = Server::default();
    server.engine.wait_limits = WaitLimits {
        total: 1_000,
        per_lock: 1_000,
        ..LIMITS
    };
    server.engine.wait_limits.blocked = 1_000;
    server.engine.wait_limits.per_user = 1_000;
    assert_eq!(
        server.ask(0, &params("a", WaitKind::No), at(0)),
        Reply::Granted
    );
    let names: Vec<String> = (0..600).map(|number| format!("reader {number}")).collect();
    for (id, name) in (1..).zip(&names) {
        let params = Params {
            owner: name.clone().leak(),
            mode: Mode::SHARED,
            ..params("", WaitKind::Block(None))
        };
        assert_eq!(server.ask(id, &params, at(0)), Reply::Waits);
    }
    assert_eq!(server.release(0, "a", at(1)), ReleaseOrRenewResult::Applied);
    let first = server.told();
    assert!(!first.is_empty() && first.len() <= SLICE);
    server.run(at(1));
    let all: Vec<Delivered> = first.into_iter().chain(server.told()).collect();
    assert_eq!(all, (1..=600).map(Delivered::Granted).collect::<Vec<_>>());
}
