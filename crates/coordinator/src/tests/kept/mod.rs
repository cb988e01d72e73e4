//! Tests that holders keep their locks and waiters are served, in a simulation of whole coordinators and nodes.
//!
//! A lock that is being renewed must never be lost, provided that a majority replies in time and that nodes are
//! restarted one at a time, with the pauses that `docs/operate/quorum.md` prescribes.
//!
//! * `outage.rs`: free locks are granted after a node returns.
//! * `server.rs`: a node with its event loop and its disk.
//! * `world.rs`: the clients, the coordinators and the connections.

#[path = "../../../../quorum/src/tests/key.rs"]
mod key;
mod outage;
mod server;
mod world;

use world::{Client, LOST, Verdict, World};

/// The lease in the rolling restart tests, in milliseconds.
const TTL: u64 = 6_000;
const SEEDS: u64 = 12;

/// The environment variable that overrides [`SEEDS`].
const MORE_SEEDS: &str = "REDIS_LOCK_KEPT_SEEDS";

fn seeds() -> u64 {
    std::env::var(MORE_SEEDS).map_or(SEEDS, |seeds| seeds.parse().expect("a number"))
}

/// Restarts each node in turn, and fails if a holder loses its lock. Clients acquire locks while a node is down, so the
/// node comes back without those holds, and renewals have to copy them there.
fn rolling_restart(seed: u64, copies_shares: bool) -> Verdict {
    let mut random = fastrand::Rng::with_seed(seed);
    let nodes = if seed.is_multiple_of(4) { 5 } else { 3 };
    let mut world = World::new(nodes, TTL, seed);
    for server in &mut world.servers {
        server.sync = [0, 0, 30, 200, 400][random.usize(..5)];
        server.distance = [0, 0, 20, 60][random.usize(..4)];
        server.hides_missing_shares = !copies_shares;
    }
    for node in 0..nodes {
        world.stop(node);
        world.release_some(&mut random);
        let (leader, catalog) = (format!("leader{node}"), format!("catalog{node}"));
        world.join(Client::writer(&leader));
        for _ in 0..3 {
            world.join(Client::reader(&catalog));
            world.pass(random.u64(..1_000))?;
        }
        if node < 2 {
            for key in [&leader, &leader, &catalog] {
                world.join(Client::writer(key));
            }
        }
        // Keep the node down for a whole lease, so that any lock that cannot be renewed without it expires.
        world.pass(TTL)?;
        world.start(node);
        world.pass(2 * TTL)?;
    }
    assert!(world.holders() >= 2 * nodes, "seed {seed}");
    Ok(())
}

#[test]
fn rolling_restart_loses_no_lock() {
    for seed in 0..seeds() {
        assert_eq!(rolling_restart(seed, true), Ok(()), "seed {seed}");
    }
}

#[test]
fn rolling_restart_loses_shared_locks_if_renewals_do_not_restore_shares() {
    assert!((0..SEEDS).any(|seed| rolling_restart(seed, false) == Err(LOST)));
}

const SHARDS: usize = 100;
const STANDBYS: usize = 6 * SHARDS;

/// Adds `SHARDS` locks, each with one holder and six standby clients that wait for it.
fn add_shards(world: &mut World) -> Verdict {
    for shard in 0..SHARDS + STANDBYS {
        world.join(Client::writer(&format!("shard{}", shard % SHARDS)));
        if shard < SHARDS {
            world.pass(40)?;
        }
    }
    world.pass(2_000)
}

#[test]
fn many_waiters_on_slow_majority_are_served_and_no_holder_loses_its_lock() -> Verdict {
    let mut world = World::new(3, 15_000, 0);
    add_shards(&mut world)?;
    assert_eq!(world.waiters(), [STANDBYS; 3]);
    world.servers[1].sync = 500;
    world.servers[2].sync = 500;
    world.pass(45_000)?;
    assert_eq!((world.holders(), world.waiters()[0]), (SHARDS, STANDBYS));

    world.release("shard7");
    world.pass(4_000)?;
    assert_eq!(world.holders(), SHARDS);

    world.servers[1].sync = 0;
    world.servers[2].sync = 0;
    // Wait until every waiter has retried. The longest pause between retries is four times `LONGEST_WAIT`, or 7.6 s.
    world.pass(8_000)?;
    assert_eq!(world.waiters(), [STANDBYS - 1; 3]);
    Ok(())
}

#[test]
fn waiter_retries_do_not_starve_renewals_on_a_slow_node() -> Verdict {
    let mut world = World::new(3, 15_000, 0);
    world.stop(2);
    add_shards(&mut world)?;
    world.servers[1].sync = 500;
    // Node 2 was down while the locks were acquired, so it has none of them. Their renewals therefore need the slow
    // node 1, and must succeed although the waiters' retries compete for that node.
    world.start(2);
    world.pass(16_000)?;
    assert_eq!((world.holders(), world.waiters()[0]), (SHARDS, STANDBYS));
    Ok(())
}

#[test]
fn waiters_stay_queued_on_a_slow_node_only_if_its_latency_is_below_node_timeout() -> Verdict {
    for (node_timeout, has_all) in [(100, false), (200, true)] {
        let mut world = World::new(3, 15_000, 0);
        world.servers[2].distance = 150;
        world.node_timeout = node_timeout;
        world.reconfigure_coordinators();
        add_shards(&mut world)?;
        world.pass(2_000)?;
        assert_eq!(world.waiters() == [STANDBYS; 3], has_all, "{node_timeout}");
    }
    Ok(())
}

#[test]
fn waiters_poll_slower_nodes_less_often_and_stay_queued() -> Verdict {
    let mut votes = Vec::new();
    for distance in [0, 300, 900] {
        let mut world = World::new(3, 30_000, 0);
        for server in &mut world.servers {
            server.distance = distance;
        }
        for _ in 0..4 {
            world.join(Client::writer("leader"));
        }
        world.pass(20_000)?;
        let before = world.servers[0].votes;
        for _ in 0..200 {
            world.pass(100)?;
            assert_eq!(world.waiters(), [3; 3], "{distance}");
        }
        votes.push(world.servers[0].votes - before);
    }
    assert!(
        votes[0] > 2 * votes[1] && votes[1] > 2 * votes[2],
        "{votes:?}"
    );
    Ok(())
}

/// Checks that a waiter gets a released lock promptly even if all notifications are lost.
///
/// The first client acquires the lock while node 2 is down. Node 2 returns, and a second client waits. Its periodic
/// retries find the lock free only on node 2, so they send `UNVOTE` right behind `VOTE`, and cannot acquire the lock.
/// After the release, one such retry finds the lock free on a majority, and a normal round must follow immediately.
#[test]
fn waiter_gets_released_lock_promptly_when_all_notifications_are_lost() -> Verdict {
    let mut world = World::new(3, 30_000, 0);
    world.loses_notifications = true;
    world.stop(2);
    world.join(Client::writer("leader"));
    world.pass(100)?;
    world.start(2);
    world.join(Client::writer("leader"));
    world.pass(3_000)?;
    world.release("leader");
    world.pass(250)?;
    assert_eq!(world.holders(), 1);
    Ok(())
}

/// Checks that a waiter needs only one round to get a released lock if node 0 is near and the other two are distant.
///
/// Node 0 notifies the waiter long before the others, so the waiter retries while the lock seems free on only a
/// minority. That retry must not undo its votes: it can succeed, because the release reaches the distant nodes before
/// the retry does.
#[test]
fn waiter_gets_released_lock_in_one_round_with_distant_nodes() -> Verdict {
    let mut world = World::new(3, 30_000, 0);
    world.servers[1].distance = 400;
    world.servers[2].distance = 400;
    for _ in 0..2 {
        world.join(Client::writer("leader"));
        world.pass(1_000)?;
    }
    for _ in 0..8 {
        // Wait until the waiter's periodic retry has reached the distant nodes. A retry in flight during the release
        // would delay the hand-over.
        let votes = world.servers[1].votes;
        while world.servers[1].votes == votes {
            world.pass(20)?;
        }
        world.release("leader");
        // Allow for the longest pause after a notification (150 ms), one round (400 ms) and a margin.
        world.pass(150 + 400 + 50)?;
        assert_eq!(world.holders(), 1);
        world.join(Client::writer("leader"));
        world.pass(2_300)?;
    }
    Ok(())
}
