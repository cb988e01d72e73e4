//! The cluster layout: one shard with the locks, and two more primaries for failover votes and slot migration.

use std::time::{Duration, Instant};

use testkit::random::Random;
use testkit::{Flavour, Server, free_port};

use super::lanes::{Lane, TAG, counter_name, lock_name};
use super::shard::{Shard, good_replicas, is_primary, member, ok};
use super::stage::{Layout, Stage, eventually};

/// The interval between attempts of `CLUSTER FAILOVER`. A replica gives up a manual failover after five seconds.
const FAILOVER_RETRY: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// The locks' slot migrates to another primary key by key. It then migrates back, atomically if the server supports
    /// that.
    SlotMoves,
    PlannedFailover,
    /// The primary crashes, and its last releases and grants are lost.
    Crash,
    /// Like `Crash`, but the new primary also restarts while its grants are still paused (the quiet time).
    CrashAndRestart,
}

pub(super) struct Clustered {
    shard: Shard,
    others: Vec<Server>,
    slot: i64,
}

impl Layout for Clustered {
    type Change = Change;
    const NAME: &str = "cluster";
    const CHANGES: &[Change] = &[
        Change::SlotMoves,
        Change::PlannedFailover,
        Change::Crash,
        Change::CrashAndRestart,
    ];

    fn port(&self) -> u16 {
        self.shard.primary().port()
    }

    fn make(&mut self, change: Change, stage: &Stage, random: &mut Random) {
        match change {
            Change::SlotMoves => {
                let (home, away) = (self.shard.primary(), &self.others[0]);
                self.migrate(home, away, stage, random);
                let flavour = home.flavour();
                if flavour.at_least("redis-8.4") || flavour.at_least("valkey-9.0") {
                    self.migrate_atomically(away, home, stage);
                } else {
                    self.migrate(away, home, stage, random);
                }
            }
            Change::PlannedFailover => {
                stage.begin_change();
                self.shard.0.rotate_left(1);
                self.promote("CLUSTER FAILOVER", stage);
                stage.end_change();
                self.gather(&self.shard.0[1]);
            }
            Change::Crash => self.crash(false, stage, random),
            Change::CrashAndRestart => self.crash(true, stage, random),
        }
        self.wait_until_settled();
    }
}

fn id(node: &Server) -> String {
    node.call("CLUSTER MYID").as_text().to_owned()
}

impl Clustered {
    pub(super) fn start(flavour: Flavour) -> Self {
        let mut nodes: Vec<Server> = Vec::new();
        for (epoch, slots) in (1..).zip([Some("2 16383"), None, None, Some("0 0"), Some("1 1")]) {
            let bus = free_port().to_string();
            let node = member(flavour)
                .config("cluster-enabled", "yes")
                .config("cluster-port", &bus)
                .config("cluster-node-timeout", "4000")
                .config("cluster-allow-replica-migration", "no")
                // Disable automatic failovers, so that the test picks the successor and load cannot trigger one.
                .config("cluster-replica-no-failover", "yes")
                .start();
            ok(&node, &format!("CLUSTER SET-CONFIG-EPOCH {epoch}"));
            if let Some(slots) = slots {
                ok(&node, &format!("CLUSTER ADDSLOTSRANGE {slots}"));
            }
            for other in &nodes {
                ok(
                    other,
                    &format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port()),
                );
            }
            nodes.push(node);
        }
        let others = nodes.split_off(3);
        let replicate = format!("CLUSTER REPLICATE {}", id(&nodes[0]));
        for replica in &nodes[1..] {
            eventually("the nodes to meet", || replica.call(&replicate) == "OK");
        }
        for other in &others {
            ok(other, "CONFIG SET min-replicas-to-write 0");
            ok(other, "LOCK.QUIET END");
        }
        let slot = nodes[0].call(("CLUSTER", "KEYSLOT", TAG)).as_int();
        let layout = Self {
            shard: Shard(nodes),
            others,
            slot,
        };
        layout.wait_until_settled();
        ok(layout.shard.primary(), "LOCK.QUIET END");
        layout
    }

    /// Waits until all nodes agree on the shard's primary, its replicas and its slots.
    fn wait_until_settled(&self) {
        self.shard.wait_for_replicas();
        let primary = id(self.shard.primary());
        eventually("the nodes to agree", || {
            self.shard.0.iter().chain(&self.others).all(|node| {
                let known = node.call("CLUSTER NODES");
                // A node that knows the whole shard lists the primary's id three times: on the primary's own line, and
                // on those of its two replicas.
                known.as_text().matches(&primary).count() == 3
                    && known.as_text().contains(" 2-16383")
                    && node
                        .call("CLUSTER INFO")
                        .as_text()
                        .contains("cluster_state:ok")
            })
        });
    }

    fn set_slot(&self, node: &Server, state: &str, other: &Server) {
        let command = format!("CLUSTER SETSLOT {} {state} {}", self.slot, id(other));
        // Retry, since Valkey refuses `CLUSTER SETSLOT` if its replicas are slow to acknowledge it.
        eventually(&command, || node.call(&command) == "OK");
    }

    /// Migrates the slot key by key. Pauses twice to let clients work: before the first `MIGRATE`, and halfway, when
    /// only one key of each `Lane` (its lock or its counter) has been migrated.
    fn migrate(&self, source: &Server, target: &Server, stage: &Stage, random: &mut Random) {
        let slot = self.slot;
        let move_key = |key: &str| {
            eventually("a key to move", || {
                let reply =
                    source.call(format!("MIGRATE 127.0.0.1 {} {key} 0 10000", target.port()));
                // Retry after these errors, which occur when a busy machine delays the heartbeats of replicas and
                // nodes.
                let is_transient = ["NOREPLICAS", "CLUSTERDOWN"]
                    .iter()
                    .any(|code| reply.as_text().contains(code));
                let is_moved = reply == "OK" || reply == "NOKEY";
                assert!(
                    is_moved || is_transient,
                    "MIGRATE {key}: {reply:?}\n{}",
                    stage.report()
                );
                is_moved
            });
        };
        stage.begin_change();
        self.set_slot(target, "IMPORTING", source);
        self.set_slot(source, "MIGRATING", target);
        stage.let_clients_work();
        let parity = random.below(2);
        for Lane { index, .. } in Lane::all() {
            let name = if index % 2 == parity {
                lock_name
            } else {
                counter_name
            };
            move_key(&name(index));
        }
        stage.let_clients_work();
        eventually("the source to be empty", || {
            let keys = source.call(format!("CLUSTER GETKEYSINSLOT {slot} 100"));
            keys.items().iter().for_each(|key| move_key(key.as_text()));
            keys.items().is_empty()
        });
        for node in [target, source, &self.others[1]] {
            self.set_slot(node, "NODE", target);
        }
        Self::follow_slot(target, stage);
    }

    fn migrate_atomically(&self, source: &Server, target: &Server, stage: &Stage) {
        stage.log("atomic migration");
        stage.begin_change();
        source.move_slot_at_once(self.slot, target);
        Self::follow_slot(target, stage);
    }

    /// Lets clients follow `MOVED` for a while, and then points them directly at `target`.
    fn follow_slot(target: &Server, stage: &Stage) {
        stage.let_clients_work();
        stage.send_all_to(target.port());
        stage.end_change();
    }

    /// Repeats the failover `command` until the shard's first server is the primary.
    fn promote(&self, command: &str, stage: &Stage) {
        let successor = self.shard.primary();
        let mut asked: Option<Instant> = None;
        eventually("the failover", || {
            if asked.is_none_or(|asked| asked.elapsed() > FAILOVER_RETRY) {
                stage.log(format!("{command}: {:?}", successor.call(command)));
                asked = Some(Instant::now());
            }
            is_primary(successor)
        });
        stage.send_all_to(self.port());
    }

    /// Attaches `replica` to the new primary if necessary. After a failover, a replica can keep following the old one.
    fn gather(&self, replica: &Server) {
        let primary = self.shard.primary();
        if replica.info_number("replication", "master_port") != u64::from(primary.port()) {
            let command = format!("CLUSTER REPLICATE {}", id(primary));
            eventually(&command, || replica.call(&command) == "OK");
        }
    }

    fn crash(&mut self, restarts: bool, stage: &Stage, random: &mut Random) {
        stage.pin_holders();
        let replicated = self.shard.replicate(stage);
        // Make the replica that will be promoted miss the next writes: disconnect it, and give it a wrong password so
        // that it cannot reconnect. The other replica stays connected, so the primary still accepts writes.
        ok(self.shard.successor(), "CONFIG SET masterauth wrong");
        self.shard.successor().call("CLIENT KILL TYPE master");
        stage.replace_holders(random);
        stage.begin_change();
        let crashed = self.shard.0.remove(0).kill();
        stage.may_lose_writes_since(replicated);
        assert_eq!(
            self.shard
                .primary()
                .call(("CONFIG", "SET", "masterauth", "")),
            "OK"
        );
        self.promote("CLUSTER FAILOVER FORCE", stage);
        eventually("a replica", || good_replicas(self.shard.primary()) > 0);
        if restarts {
            self.shard.restart_primary(stage, random);
        }
        self.shard.0.push(crashed.start());
        stage.end_change();
    }
}
