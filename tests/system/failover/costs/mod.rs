//! Verifies the table "The cost of each event" in `docs/reference/guarantees.md`, which supplies the expected results.
//!
//! By default each event runs on either Redis or Valkey, with an append-only file. `REDIS_LOCK_EVENTS=all` runs it on
//! both where possible, with and without that file. Any other value works like `all`, but selects only the table rows
//! whose event contains that text. Some layouts always use their own persistence.

mod clients;
mod deployment;
mod events;
mod resharding;

use std::{env, fs, thread};

use testkit::{Flavour, is_under_valgrind, on_servers, root};

use clients::Clients;
use deployment::{Deployment, Layout, Persistence};

/// The maximum number of deployments that one test runs concurrently. They are normally idle most of the time. Under
/// Valgrind, dozens of servers would starve each other until leases expire.
fn at_once() -> usize {
    if is_under_valgrind() { 2 } else { 14 }
}

/// Lease lengths in milliseconds. Each scenario in `ROWS` names the one that its clients use. `DEFAULT` is the default
/// lease of the client packages, which the documented table assumes. `SHORT` is for events that block writes for a few
/// seconds at most. With `SHORT`, the test starts the event just before a renewal is due, so that even a brief event
/// can disturb the renewal.
const DEFAULT: u64 = 30_000;
const SHORT: u64 = 15_000;

/// The kind of server on which an event runs, unless `REDIS_LOCK_EVENTS` is set.
#[derive(Clone, Copy, PartialEq)]
enum On {
    Redis,
    Valkey,
    /// The event needs Valkey 9 or later, so it never runs on Redis.
    ValkeyOnly,
}

type Event = (On, Layout, u64, fn(&mut Deployment));

/// Each event in the cost table of `docs/reference/guarantees.md`, in order, with the scenarios that test it.
#[rustfmt::skip]
const ROWS: &[(&str, &[Event])] = {
    use Layout::{AppendOnly, Cluster, Durable, Pair, Plain, Sentinel, Snapshots, TwoShards};
    use On::{Redis, Valkey, ValkeyOnly};
    &[
        ("the replicas restart one at a time", &[
            (Valkey, Plain, SHORT, events::replicas_restart_in_turn),
        ]),
        ("both restart at once, and load the snapshots that they saved at shutdown", &[
            (Redis, Snapshots, DEFAULT, events::replicas_stop_and_start),
        ]),
        ("both restart at once after a crash, or from append-only files", &[
            (Redis, Plain, DEFAULT, events::replicas_crash_and_start),
            (Valkey, AppendOnly, DEFAULT, events::replicas_stop_and_start),
        ]),
        ("the only replica restarts", &[
            (Valkey, Pair, DEFAULT, events::replicas_crash_and_start),
        ]),
        ("one replica overflows its output buffer or the backlog", &[
            (Redis, Plain, SHORT, events::one_overflows_its_buffer),
            (Valkey, Plain, SHORT, events::one_overflows_the_backlog),
        ]),
        ("both do, and get a full resync", &[
            (Valkey, Plain, DEFAULT, events::both_overflow_their_buffers),
            (Redis, Plain, DEFAULT, events::both_overflow_the_backlog),
        ]),
        ("the replicas lag", &[
            (Redis, Plain, SHORT, events::replicas_lag),
        ]),
        ("their links fall silent, or break and reconnect", &[
            (Valkey, Plain, DEFAULT, events::links_fail),
        ]),
        ("they come back from another primary", &[
            (Valkey, Plain, DEFAULT, events::replicas_return_from_another_primary),
        ]),
        ("a replica is added, or chained to another", &[
            (Redis, Plain, SHORT, events::replicas_are_added),
        ]),
        ("a replica is refused, or `redis-cli --rdb` fetches a snapshot", &[
            (Redis, Plain, DEFAULT, events::others_ask_while_the_links_are_down),
        ]),
        ("the replication password changes", &[
            (Valkey, Plain, DEFAULT, events::password_changes),
        ]),
        ("a snapshot is slow", &[
            (Valkey, Plain, SHORT, events::snapshot_is_slow),
        ]),
        ("the primary freezes, or runs a script, for 3 seconds", &[
            (Redis, Plain, SHORT, events::primary_freezes),
            (Valkey, Plain, SHORT, events::script_runs),
        ]),
        ("`redis-lock failover`", &[
            (Redis, Cluster, DEFAULT, events::planned_failover),
        ]),
        ("the primary is stopped gracefully, and restarts or is replaced", &[
            (Redis, Durable, DEFAULT, events::primary_stops_and_starts),
            (Valkey, Sentinel, DEFAULT, events::primary_stops_and_is_replaced),
        ]),
        ("it is stopped after `SENTINEL FAILOVER`, as Helm charts and operators do it", &[
            (Redis, Sentinel, DEFAULT, events::primary_stops_after_sentinel_failover),
        ]),
        ("it is stopped with Valkey's `shutdown-on-sigterm failover`, in a cluster", &[
            (ValkeyOnly, Cluster, DEFAULT, events::primary_fails_over_on_sigterm),
        ]),
        ("all servers restart at once", &[
            (Redis, Plain, DEFAULT, events::all_stop_and_start),
        ]),
        ("a cluster [gets a shard](../operate/cluster.md#add-a-shard)", &[
            (Valkey, Cluster, SHORT, resharding::shard_is_added),
        ]),
        ("[a reshard](../operate/cluster.md#reshard) moves the lock's slot", &[
            (Redis, TwoShards, SHORT, resharding::slot_moves),
        ]),
        ("that move is interrupted, and [then finished](../operate/cluster.md#finish-an-interrupted-move)", &[
            (Valkey, TwoShards, SHORT, resharding::move_is_interrupted),
        ]),
        ("another shard is emptied and [removed](../operate/cluster.md#remove-a-shard)", &[
            (Redis, TwoShards, SHORT, resharding::shard_is_removed),
        ]),
    ]
};

/// Parses the cost table in `docs/reference/guarantees.md` into each row's event and expected results. Text after a comma in a
/// result cell is a remark, and is dropped. The page promises that a package keeps its lock through every event, and
/// explains the column "connections" for a holder with `WATCHDOG` and a waiter with `BLOCK`.
fn table() -> Vec<(String, Vec<String>)> {
    let page = fs::read_to_string(root().join("docs/reference/guarantees.md")).unwrap();
    let (_, section) = page.split_once("## The cost of each event").unwrap();
    let lines = section.lines().skip_while(|line| !line.starts_with('|'));
    let row = |line: &str| {
        let mut cells = line.trim_matches('|').split('|').map(str::trim);
        let event = cells.next().unwrap().to_owned();
        let (watchdog, waiter) = match cells.next().unwrap() {
            "stay" => ("kept", "stays"),
            "end" => ("disconnected", "queues again"),
            other => panic!("{event}: connections cannot {other}"),
        };
        let quiet = cells.next().unwrap().split(',').next().unwrap();
        let results = ["kept", watchdog, waiter, quiet.trim_matches('*')];
        (event, results.map(str::to_owned).to_vec())
    };
    let lines = lines.take_while(|line| line.starts_with('|'));
    lines.skip(2).map(row).collect()
}

fn is_selected(row: &str, on: On, flavour: Flavour) -> bool {
    let is_possible = on != On::ValkeyOnly || flavour.at_least("valkey-9");
    match env::var("REDIS_LOCK_EVENTS") {
        Ok(words) => is_possible && (words == "all" || row.contains(&words)),
        Err(_) => is_possible && (on == On::Redis) == flavour.is_redis(),
    }
}

fn persistences() -> &'static [Persistence] {
    match env::var_os("REDIS_LOCK_EVENTS") {
        Some(_) => &[Persistence::EverySecond, Persistence::Snapshots],
        None => &[Persistence::EverySecond],
    }
}

fn cost_of(
    (_, layout, ttl, event): Event,
    flavour: Flavour,
    persistence: Persistence,
) -> [&'static str; 4] {
    let mut deployment = Deployment::start(flavour, layout, persistence);
    let is_brief = ttl == SHORT;
    // `SHORT` leaves the job 6.5 seconds to renew, and Valgrind can stretch a brief event beyond that.
    let ttl = if is_under_valgrind() { DEFAULT } else { ttl };
    let clients = Clients::start(&deployment, ttl);
    if is_brief {
        Clients::wait_until_renewals_are_near(deployment.primary(), ttl);
    }
    event(&mut deployment);
    deployment.wait_for_replicas();
    clients.outcome(deployment.primary())
}

#[test]
fn every_row_of_documented_event_cost_table_has_a_test_scenario() {
    let rows: Vec<String> = table().into_iter().map(|(event, _)| event).collect();
    assert_eq!(rows, ROWS.iter().map(|(row, _)| *row).collect::<Vec<_>>());
}

on_servers! {
    [redis_8_8, valkey_9_1]

    fn events_cause_the_pauses_and_lock_losses_that_the_manual_states(flavour) needs(replicaof, plaintext) {
        let table = table();
        let rows = table.iter().zip(ROWS);
        let events = rows.flat_map(|(row, (_, events))| events.iter().map(move |event| (row, *event)));
        let events: Vec<_> = events.filter(|((row, _), (on, ..))| is_selected(row, *on, flavour)).collect();
        assert!(!events.is_empty(), "REDIS_LOCK_EVENTS selects no row");
        for &persistence in persistences() {
            for batch in events.chunks(at_once()) {
                thread::scope(|scope| {
                    for ((row, expected), event) in batch {
                        let check = move || assert_eq!(cost_of(*event, flavour, persistence), **expected, "{row}");
                        let name = format!("{row} ({persistence:?})");
                        thread::Builder::new().name(name).spawn_scoped(scope, check).unwrap();
                    }
                });
            }
        }
    }
}
