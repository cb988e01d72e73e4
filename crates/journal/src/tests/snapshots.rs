//! When a release needs a tombstone, and what that frees.

use super::{LONG, at, hold, kill_and_start, list, new_store};
use crate::{Hold, Snapshots};
use lock::record::Owner;
use lock::time::UnixMicros;

const SECOND: u64 = 1_000_000;

/// The tombstone of a hold that was granted in that second, and is released now.
fn release(snapshots: &Snapshots, granted_s: u64) -> Hold<'static> {
    let mut tombstone = hold(b"a", granted_s * SECOND, LONG);
    assert!(granted_s * SECOND <= snapshots.mark());
    tombstone.released_at = Some(snapshots.mark());
    tombstone
}

#[test]
fn a_tombstone_is_needed_until_a_snapshot_that_began_after_it_is_saved() {
    let mut snapshots = Snapshots::default();
    snapshots.on_begun(0, 1, UnixMicros(10 * SECOND));
    assert_eq!(snapshots.mark(), 10 * SECOND);
    let tombstone = release(&snapshots, 9);
    assert!(snapshots.needs(&tombstone));
    for (begins_s, last_save_before_s, last_save_after_s, is_needed) in
        [(20, 12, 12, true), (30, 12, 31, false)]
    {
        snapshots.on_begun(0, last_save_before_s, UnixMicros(begins_s * SECOND));
        assert!(snapshots.needs(&tombstone));
        snapshots.on_ended(last_save_after_s);
        assert_eq!(snapshots.needs(&tombstone), is_needed);
    }
}

#[test]
fn a_child_that_saved_nothing_leaves_no_need_for_tombstones() {
    let mut snapshots = Snapshots::default();
    snapshots.on_begun(0, 1, UnixMicros(10 * SECOND));
    let tombstone = release(&snapshots, 9);
    snapshots.on_ended(1);
    assert!(!snapshots.needs(&tombstone) && snapshots.mark() == 0);
}

#[test]
fn of_two_saves_within_one_second_either_may_be_on_the_disk() {
    let mut snapshots = Snapshots::default();
    snapshots.on_begun(0, 1, UnixMicros(10 * SECOND));
    let in_first = release(&snapshots, 9);
    snapshots.on_begun(11 * SECOND, 10, UnixMicros(10 * SECOND + 1));
    snapshots.on_ended(10);
    assert!(snapshots.needs(&in_first) && snapshots.needs(&release(&snapshots, 11)));
}

#[test]
fn a_start_keeps_the_tombstones_of_the_previous_run() {
    let (mut before, mut after) = (Snapshots::default(), Snapshots::default());
    before.on_begun(0, 1, UnixMicros(10 * SECOND));
    after.on_loading(0, UnixMicros(20 * SECOND));
    assert!(after.needs(&release(&before, 9)));
}

#[test]
fn a_tombstone_frees_only_its_own_grant_unless_that_was_renewed_since() {
    let tombstone = Hold {
        released_at: Some(9),
        ..hold(b"a", 5, LONG)
    };
    let mut of_bob = hold(b"a", 5, LONG);
    of_bob.record.owner = Owner::new(b"bob").unwrap();
    assert!(tombstone.frees(&hold(b"a", 5, LONG)) && tombstone.frees(&hold(b"a", 5, 1)));
    for found in [
        hold(b"a", 4, LONG),
        hold(b"a", 6, LONG),
        hold(b"a", 5, LONG + 1),
        of_bob,
    ] {
        assert!(!tombstone.frees(&found), "{found:?}");
    }
}

#[test]
fn tombstones_stand_beside_a_later_hold_and_cost_no_pause() {
    let store = new_store();
    for (token, ms, is_released) in [(1, 30_000, true), (2, LONG, true), (3, LONG, false)] {
        store.grant(
            &Hold {
                released_at: is_released.then_some(9),
                ..hold(b"a", token, ms)
            },
            at(0),
        );
    }
    let (next, restart) = kill_and_start(&store, at(0));
    assert_eq!(
        list(&next, |it| (it.record.token.get(), it.is_released())),
        [(1, true), (2, true), (3, false)]
    );
    assert_eq!((next.status().holds, restart.pause_ms), (1, 0));
}
