//! Slot migrations of contended locks, and failovers, in a cluster of three primaries and three replicas.

use super::driver::Manners;
use super::run::run;
use super::stage::{LOCKS, Stage};
use testkit::waiters::nobody_waits;
use testkit::{Cluster, Flavour, MASTERS, Server, is_under_valgrind, on_every_server, wait_until};

/// The redirects and errors that clients must expect from a cluster.
const CLUSTER: Manners = Manners {
    errors: &["MOVED", "ASK", "TRYAGAIN", "UNBLOCKED", "CLUSTERDOWN"],
    is_cluster: true,
};

/// A promoted replica pauses grants until the old primary's proof has arrived.
const FAILED_OVER: Manners = Manners {
    errors: &[
        "MOVED",
        "ASK",
        "TRYAGAIN",
        "UNBLOCKED",
        "CLUSTERDOWN",
        "QUIET",
    ],
    is_cluster: true,
};

/// A cluster, and the location of each test lock in it.
struct Locks {
    cluster: Cluster,
    /// For each lock, its slot and the index of the primary that serves it.
    at: Vec<(i64, usize)>,
}

fn done(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

impl Locks {
    fn start(flavour: Flavour) -> Self {
        let cluster = Cluster::start(flavour);
        // Under Valgrind, the workload stalls a primary for seconds, and the other nodes would mark it as failed.
        if is_under_valgrind() {
            for node in &cluster.nodes {
                done(node, "CONFIG SET cluster-node-timeout 60000");
            }
        }
        let at = (0..LOCKS).map(|key| cluster.slot_of(&format!("k{key}")));
        Self {
            at: at.collect(),
            cluster,
        }
    }

    /// Creates the `Stage` (the state shared with the clients), with each lock routed to the primary that serves it.
    fn stage(&self) -> Stage {
        let stage = Stage::new(&self.cluster.nodes[0]);
        for (key, (_, master)) in self.at.iter().enumerate() {
            stage.send_to(key, self.cluster.nodes[*master].port());
        }
        stage
    }

    /// Migrates a lock's slot to another primary key by key, and lets clients run during the migration.
    fn migrate(&mut self, key: usize, target: usize, stage: &Stage) {
        let (slot, source) = self.at[key];
        let (from, to) = (&self.cluster.nodes[source], &self.cluster.nodes[target]);
        let (source_id, target_id) = (&self.cluster.ids[source], &self.cluster.ids[target]);
        done(to, &format!("CLUSTER SETSLOT {slot} IMPORTING {source_id}"));
        done(
            from,
            &format!("CLUSTER SETSLOT {slot} MIGRATING {target_id}"),
        );
        stage.wait_for_requests(stage.pace() / 10);
        loop {
            let left = from.call(format!("CLUSTER GETKEYSINSLOT {slot} 100"));
            let Some(name) = left.items().first() else {
                break;
            };
            let (name, port) = (name.as_text(), to.port());
            let moved = from.call(format!("MIGRATE 127.0.0.1 {port} {name} 0 10000"));
            assert!(moved == "OK" || moved == "NOKEY", "{moved:?}");
        }
        stage.wait_for_requests(stage.pace() / 10);
        for node in [to, from, &self.cluster.nodes[MASTERS - source - target]] {
            done(node, &format!("CLUSTER SETSLOT {slot} NODE {target_id}"));
        }
        self.now_at(key, target);
    }

    /// Moves a lock's slot to the primary `target` by atomic slot migration.
    fn migrate_at_once(&mut self, key: usize, target: usize) {
        let (slot, source) = self.at[key];
        self.cluster.nodes[source].move_slot_at_once(slot, &self.cluster.nodes[target]);
        self.now_at(key, target);
    }

    /// Records that the primary `target` now serves lock `key`, and all other locks in the same slot.
    fn now_at(&mut self, key: usize, target: usize) {
        let slot = self.at[key].0;
        for lock in &mut self.at {
            if lock.0 == slot {
                lock.1 = target;
            }
        }
    }

    /// Runs a planned failover, in which the primary waits for its replica to catch up.
    fn fail_over(&mut self, master: usize, stage: &Stage) {
        self.cluster.fail_over(master);
        wait_until("the proof", || {
            self.cluster.nodes[master].info_number("lock", "lock_quiet_ms") == 0
        });
        for (key, (_, at)) in self.at.iter().enumerate() {
            if *at == master {
                stage.send_to(key, self.cluster.nodes[master].port());
            }
        }
        self.cluster.wait_for_replicas();
    }

    fn nobody_waits(&self) {
        self.cluster.nodes[..MASTERS].iter().for_each(nobody_waits);
    }
}

/// Picks the target of migration number `turn`: one of the two primaries other than `master`. The choice alternates
/// every `LOCKS` migrations.
fn other(master: usize, turn: usize) -> usize {
    (master + 1 + turn / LOCKS % 2) % MASTERS
}

on_every_server! {
    /// Runs the random workload while slots migrate key by key. A waiter for a migrated lock must be redirected, and
    /// must never get the lock on the old node.
    fn lock_invariants_hold_during_key_by_key_slot_migration(flavour) {
        let mut locks = Locks::start(flavour);
        let stage = locks.stage();
        let mut turn = 0;
        run("cluster, slots move", flavour, &stage, CLUSTER, |stage| {
            let key = turn % LOCKS;
            let target = other(locks.at[key].1, turn);
            locks.migrate(key, target, stage);
            turn += 1;
        });
        locks.nobody_waits();
    }

    fn lock_invariants_hold_during_cluster_failovers(flavour) {
        let mut locks = Locks::start(flavour);
        let stage = locks.stage();
        let mut turn = 0;
        run("cluster, CLUSTER FAILOVER", flavour, &stage, FAILED_OVER, |stage| {
            locks.fail_over(turn % MASTERS, stage);
            turn += 1;
            stage.wait_for_time(2_000);
        });
        locks.nobody_waits();
    }
}

fn slots_move_at_once(flavour: Flavour) {
    let mut locks = Locks::start(flavour);
    let stage = locks.stage();
    let mut turn = 0;
    let class = "cluster, slots move at once";
    run(class, flavour, &stage, CLUSTER, |_| {
        let key = turn % LOCKS;
        let target = other(locks.at[key].1, turn);
        locks.migrate_at_once(key, target);
        turn += 1;
    });
    locks.nobody_waits();
}

testkit::on_servers! {
    [redis_8_8, redis_8_10, valkey_9_0, valkey_9_1]

    fn lock_invariants_hold_during_atomic_slot_migration(flavour) needs(atomic_migration) {
        slots_move_at_once(flavour);
    }
}
