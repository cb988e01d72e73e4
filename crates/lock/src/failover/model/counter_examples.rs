//! For each rule, a history that goes wrong without it.

use super::world::Step::{
    self, Acquire, AcquireAndFollow, Cut, Fetch, Follow, Freeze, Present, Promote, Release,
    Restore, Sync, Thaw, Wait,
};
use super::world::{LAG, Layout, QUIET, TTL};
use crate::failover::rule::Rule;

pub(super) const THREE: Layout = Layout {
    servers: 3,
    clocks_ahead: [0; 5],
    unprotected: None,
};
pub(super) const FIVE: Layout = Layout {
    servers: 5,
    ..THREE
};

/// A planned failover, and a request to the new primary.
pub(super) fn hand_over(old: usize, new: usize) -> Vec<Step> {
    vec![
        Promote(new),
        Follow(old, new),
        Fetch(old),
        Present(new),
        Acquire(new),
    ]
}

pub(super) fn all() -> Vec<(Rule, Layout, Vec<Step>)> {
    let mut all = Vec::new();
    let mut add = |rule, layout, parts: &[&[Step]]| all.push((rule, layout, parts.concat()));
    let carry = &[Fetch(0), Present(1), Acquire(1)];
    let planned = &hand_over(0, 1);

    // The new primary lacks a grant of the old one.
    add(Rule::WholeHistory, THREE, &[&[Acquire(0)], planned]);
    add(
        Rule::NoTransaction,
        THREE,
        &[&[Promote(1), AcquireAndFollow(0, 1)], carry],
    );

    // The old primary lacks a grant itself.
    let lossy = &[Acquire(0), Promote(2), Follow(1, 2)];
    let unprotected = Layout {
        unprotected: Some(2),
        ..THREE
    };
    add(Rule::NotQuiet, THREE, &[lossy, &hand_over(2, 1)]);
    add(Rule::MaxTtl, unprotected, &[lossy, &hand_over(2, 1)]);

    // The old primary vouches for two successors.
    let first = &hand_over(0, 2);
    add(Rule::Addressee, THREE, &[first, planned]);
    add(
        Rule::OneSuccessor,
        THREE,
        &[first, &[Promote(1), Follow(2, 1), Sync(0)], carry],
    );

    // Server 2 waits out its quiet time with the help of one of the two.
    let with_old = &[Cut(1), Promote(2), Follow(0, 2), Wait(QUIET - LAG)];
    add(
        Rule::OnePrimary,
        THREE,
        &[with_old, planned, &[Wait(LAG), Acquire(2)]],
    );
    let with_new = &[Promote(2), Follow(1, 2), Wait(QUIET), Acquire(2)];
    add(Rule::SameHistory, THREE, &[with_new, planned]);
    add(Rule::Synced, THREE, &[with_new, &[Restore(1)], planned]);

    // Of five servers it needs neither.
    let rival = &[Promote(2), Follow(3, 2), Follow(4, 2)];
    let grant = &[Wait(QUIET), Acquire(2)];
    let join = &[Follow(3, 1)];
    add(
        Rule::Majority,
        FIVE,
        &[rival, planned, grant, join, &[Acquire(1)]],
    );
    add(Rule::ShortGap, FIVE, &[rival, planned, grant, join, carry]);
    add(Rule::LagMargin, FIVE, &[rival, grant, planned, join, carry]);

    // A server that stood still counts replicas that have left.
    let wake = &[Thaw(0), Wait(5_000)];
    add(
        Rule::FreshMajority,
        FIVE,
        &[&[Freeze(0)], rival, grant, wake, planned, join, carry],
    );
    let frozen = &[Promote(1), Follow(0, 1), Follow(3, 1), Freeze(1)];
    add(
        Rule::Awake,
        FIVE,
        &[frozen, &[Fetch(0)], rival, grant, &[Thaw(1)], carry],
    );

    // The clocks differ.
    let ahead = |clocks_ahead| Layout {
        clocks_ahead,
        ..THREE
    };
    add(
        Rule::Clocks,
        ahead([0, 5_000, 0, 0, 0]),
        &[&[Acquire(0), Wait(TTL - 4_000)], planned],
    );
    add(
        Rule::Tokens,
        ahead([400, 0, 0, 0, 0]),
        &[&[Acquire(0), Release(0), Sync(1)], planned],
    );
    all
}
