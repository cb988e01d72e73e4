//! What reaches the file, and when.

use super::{LONG, STANDING, at, hold, keys, kill_and_start, list, new_store, start_from};
use crate::image::PAGE;
use crate::{Disk, Hold, Outlook, Sweep};
use lock::failover::Standing;
use lock::record::RequestId;
use lock::time::MonotonicMillis;
use std::sync::atomic::Ordering::SeqCst;

#[test]
fn no_file_is_created_before_it_is_needed() {
    let store = new_store();
    store.take_turn(at(0), true);
    assert_eq!(store.disk().size(), None);
    assert!(!store.close(at(0)));
}

#[test]
fn short_leases_write_only_a_header_that_they_make_untrue() {
    let store = new_store();
    for token in 1..100 {
        store.grant(&hold(b"a", token, 29_999), at(0));
        store.free(hold(b"a", token, 0).lock, None);
    }
    assert_eq!(store.disk().writes.load(SeqCst), 1);
    assert_eq!(kill_and_start(&store, at(1)).1.pause_ms, 30_000);
    store.grant(&hold(b"a", 100, 60_000), at(0));
    assert_eq!(kill_and_start(&store, at(1)).1.pause_ms, 60_000);
}

#[test]
fn a_short_lease_that_is_released_before_the_writers_turn_changes_no_page() {
    let store = new_store();
    store.grant(&hold(b"held", 1, 30_000), at(0));
    store.take_turn(at(0), false);
    store.take_turn(at(0), false);
    let before = store.disk().writes.load(SeqCst);
    store.grant(&hold(b"a", 2, 30_000), at(0));
    store.grant(&hold(b"a", 2, 29_000), at(0));
    store.free(hold(b"a", 2, 0).lock, None);
    store.take_turn(at(0), false);
    assert_eq!(store.disk().writes.load(SeqCst), before);
    assert_eq!(keys(&kill_and_start(&store, at(0)).0), ["held"]);
}

#[test]
fn the_writers_turn_writes_each_short_lease_that_is_still_held() {
    // More holds, and more bytes, than can wait for their slots.
    for (count, key_len) in [(10, 8), (1_000, 8), (20, 10_000), (3, 50_000)] {
        let names: Vec<_> = (1..=count).map(|it| format!("{it:0key_len$}")).collect();
        let granted = names.iter().zip(1..).map(|(name, token)| {
            let mut it = hold(name.as_bytes(), token, 30_000);
            it.is_shared = token % 2 == 0;
            it.record.hold_count = token % 5 + 1;
            it.record.request_id = RequestId::new(b"id").filter(|_| token % 4 < 2);
            it.lock.db = i32::from(token % 7 == 0);
            it
        });
        let (released, held): (Vec<_>, _) = granted.partition(|it| it.record.token.get() % 3 == 0);
        let store = new_store();
        for it in held.iter().chain(&released) {
            store.grant(it, at(0));
        }
        for it in &released {
            store.free(it.lock, it.sharer());
        }
        store.take_turn(at(0), false);
        let found = list(&kill_and_start(&store, at(0)).0, |it| held.contains(&it));
        assert_eq!(found, vec![true; held.len()]);
    }
}

#[test]
fn a_new_short_lease_keeps_its_flag() {
    let (store, mut flagged) = (new_store(), hold(b"a", 1, 30_000));
    flagged.lacks_data = true;
    store.grant(&flagged, at(0));
    assert!(store.lacks_data(flagged.lock, None, flagged.record.token));
}

#[test]
fn many_long_leases_of_one_command_cost_one_write() {
    let store = new_store();
    for token in 1..=200_u64 {
        assert!(store.record(&hold(&token.to_le_bytes(), token, LONG), at(0)));
    }
    let before = store.disk().writes.load(SeqCst);
    store.commit();
    assert_eq!(store.disk().writes.load(SeqCst) - before, 1);
    assert_eq!(kill_and_start(&store, at(0)).0.status().holds, 200);
}

#[test]
fn an_abandoned_file_is_not_created_again() {
    let store = new_store();
    store.grant(&hold(b"a", 1, LONG), at(0));
    store.abandon();
    *store.disk().cached() = None;
    store.take_turn(at(0), true);
    assert_eq!(store.disk().size(), None);
}

#[test]
fn the_pause_is_the_longest_short_lease_of_the_last_minute() {
    let store = new_store();
    store.grant(&hold(b"a", 1, 30_000), at(0));
    store.grant(&hold(b"b", 2, 52_000), at(50_000));
    store.grant(&hold(b"c", 3, LONG), at(50_000));
    for (now, pause_ms) in [(60_000, 30_000), (60_001, 2_000), (110_001, 0)] {
        store.take_turn(at(now), false);
        assert_eq!(kill_and_start(&store, at(now)).1.pause_ms, pause_ms);
    }
}

#[test]
fn a_running_pause_and_the_standing_outlast_a_clean_stop() {
    let store = new_store();
    store.set_outlook(Outlook {
        unknown_leases_ms: 4_200,
        standing: STANDING,
    });
    assert!(store.close(at(0)));
    let restart = kill_and_start(&store, at(0)).1;
    assert_eq!((restart.pause_ms, restart.standing), (5_000, STANDING));
}

#[test]
fn each_change_of_the_standing_is_synced() {
    let store = new_store();
    for term in [Some(0), None, Some(u64::MAX)] {
        let standing = Standing { term, ..STANDING };
        store.set_outlook(Outlook {
            unknown_leases_ms: 0,
            standing,
        });
        store.take_turn(at(0), true);
        for seed in 0..8 {
            let file = store
                .disk()
                .after_power_cut(&mut fastrand::Rng::with_seed(seed));
            assert_eq!(start_from(file, at(0)).1.standing, standing);
        }
    }
}

#[test]
fn the_file_shrinks_when_its_leases_have_expired() {
    let store = new_store();
    for token in 1..5_000_u64 {
        store.grant(&hold(&token.to_le_bytes(), token, 1_000), at(0));
    }
    store.take_turn(at(0), true);
    assert!(store.disk().size() > Some(50 * PAGE));
    store.sweep(&mut Sweep::default(), true, at(1_001), |_| true);
    store.take_turn(at(1_001), true);
    assert_eq!(store.disk().size(), Some(2 * PAGE));
    assert!(!kill_and_start(&store, at(1_001)).1.is_damaged);
}

#[test]
fn holds_that_end_without_a_release_do_not_pile_up_between_turns_of_the_cron() {
    const LIVE: u64 = 2_000;
    // A lease ends either by its deadline, or because a plain command has deleted its key.
    for ttl in [LIVE.cast_signed(), 60_000] {
        let (store, mut sweep) = (new_store(), Sweep::default());
        for token in 1..=10 * LIVE {
            let now = token.cast_signed();
            store.grant(&hold(&token.to_le_bytes(), token, now + ttl), at(now));
            while store.is_sweep_due() {
                store.sweep(&mut sweep, false, at(now), |hold| {
                    let is_held = hold.record.token.get() + LIVE >= token;
                    store.correct(hold, is_held.then_some(hold), at(now));
                    is_held
                });
            }
            assert!((token.min(LIVE)..=2 * LIVE).contains(&(store.status().holds as u64)));
        }
    }
}

#[test]
fn a_flush_forgets_only_its_database() {
    let store = new_store();
    for (db, key) in [(0, b"a"), (1, b"b"), (2, b"c")] {
        let mut held = hold(key, 1, LONG);
        held.lock.db = db;
        store.grant(&held, at(0));
    }
    for (db, left) in [
        (1, &["a", "c"][..]),
        (5, &["a", "c"]),
        (0, &["c"]),
        (1, &["c"]),
        (2, &[]),
    ] {
        store.forget_database(Some(db));
        store.take_turn(at(0), false);
        assert_eq!(keys(&kill_and_start(&store, at(0)).0), left);
    }
}

#[test]
fn a_grant_after_a_flush_brings_no_flushed_hold_back() {
    let store = new_store();
    for token in 1..500_u64 {
        store.grant(&hold(&token.to_le_bytes(), token, LONG), at(0));
    }
    store.take_turn(at(0), true);
    store.forget_database(None);
    store.grant(&hold(b"a", 500, LONG), at(0));
    store.take_turn(at(0), false);
    let (next, restart) = kill_and_start(&store, at(0));
    assert_eq!(
        (keys(&next), restart.is_damaged),
        (vec!["a".to_owned()], false)
    );
}

#[test]
fn the_flag_stays_with_its_grant() {
    let store = new_store();
    let flags = || list(&kill_and_start(&store, at(0)).0, |hold| hold.lacks_data);
    store.grant(
        &Hold {
            lacks_data: true,
            ..hold(b"a", 1, LONG)
        },
        at(0),
    );
    store.grant(&hold(b"a", 1, LONG + 1), at(0));
    assert_eq!((flags(), store.has_any_lacking_data()), (vec![true], true));
    store.grant(&hold(b"a", 2, LONG), at(0));
    assert_eq!(
        (flags(), store.has_any_lacking_data()),
        (vec![false], false)
    );
}

#[test]
fn a_failure_is_reported_until_everything_is_written() {
    for has_file in [false, true] {
        let store = new_store();
        if has_file {
            store.grant(&hold(b"a", 1, LONG), at(0));
        }
        store.disk().is_full.store(true, SeqCst);
        store.grant(&hold(b"a", 2, LONG), at(0));
        store.take_turn(at(0), true);
        assert!(store.status().error.is_some());
        store.disk().is_full.store(false, SeqCst);
        store.take_turn(at(0), true);
        assert_eq!(store.status().error, None);
        assert_eq!(
            list(&kill_and_start(&store, at(0)).0, |it| it.record.token.get()),
            [2]
        );
    }
}

#[test]
fn a_stuck_writer_is_reported_and_the_header_still_covers_new_leases() {
    let store = new_store();
    // The first gap is that of a frozen process.
    for (second, is_stuck) in [0, 100]
        .into_iter()
        .chain(101..110)
        .map(|it| (it, it == 109))
    {
        store.watch_writer(MonotonicMillis(second * 1_000));
        assert_eq!(store.status().error.is_some(), is_stuck, "{second}");
    }
    store.grant(&hold(b"a", 1, 30_000), at(0));
    assert_eq!(kill_and_start(&store, at(600_000)).1.pause_ms, 30_000);
    store.state().turns += 1;
    store.watch_writer(MonotonicMillis(110_000));
    assert_eq!(store.status().error, None);
}

#[test]
fn a_deleted_or_emptied_file_is_written_again_even_if_it_has_its_length_back() {
    for left in [None, Some(Vec::new()), Some(vec![0; 2 * PAGE])] {
        let store = new_store();
        store.grant(&hold(b"a", 1, LONG), at(0));
        *store.disk().cached() = left;
        store.take_turn(at(0), true);
        let (next, restart) = kill_and_start(&store, at(0));
        assert_eq!((keys(&next), restart.pause_ms), (vec!["a".to_owned()], 0));
    }
}
