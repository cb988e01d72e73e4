//! Test clusters, with helpers for failover and slot migration.

use std::thread;

use super::builder::free_port;
use super::flavour::Flavour;
use super::server::Server;
use super::set_up::SetUp;
use super::wait::wait_until;

pub const MASTERS: usize = 3;

/// Slots per primary. The last primary also gets the remainder.
const SHARE: usize = 5_461;

/// A cluster of [`MASTERS`] primaries with one replica each. `nodes` lists the primaries first, and then their replicas
/// in the same order. Automatic failover is disabled.
pub struct Cluster {
    pub nodes: Vec<Server>,
    pub ids: Vec<String>,
}

fn done(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

impl Cluster {
    pub fn start(flavour: Flavour) -> Self {
        let _set_up = SetUp;
        let starting: Vec<_> = (0..2 * MASTERS)
            .map(|_| {
                let bus = free_port().to_string();
                let builder = Server::build(flavour)
                    .config("cluster-enabled", "yes")
                    .config("cluster-port", &bus)
                    .config("cluster-allow-replica-migration", "no")
                    .config("cluster-require-full-coverage", "no")
                    // Keep the node timeout short, so that tests can fail over a shard repeatedly: Redis nodes wait
                    // twice this long before they vote to replace the same primary again. On a busy machine a healthy
                    // node can exceed such a short timeout, so turn automatic failover off.
                    .config("cluster-node-timeout", "2000")
                    .config("cluster-replica-no-failover", "yes");
                thread::spawn(|| (builder.start(), bus))
            })
            .collect();
        let (nodes, buses): (Vec<_>, Vec<_>) = starting
            .into_iter()
            .map(|node| node.join().expect("a server"))
            .unzip();
        for (epoch, node) in (1..).zip(&nodes) {
            done(node, &format!("CLUSTER SET-CONFIG-EPOCH {epoch}"));
        }
        for (index, node) in nodes.iter().enumerate().take(MASTERS) {
            let end = if index + 1 == MASTERS {
                16_384
            } else {
                (index + 1) * SHARE
            };
            let (first, last) = (index * SHARE, end - 1);
            done(node, &format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
        }
        for (node, bus) in nodes.iter().zip(&buses).skip(1) {
            let port = node.port();
            done(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {port} {bus}"));
        }
        wait_until("all servers know the cluster", || {
            nodes.iter().all(|node| {
                let info = node.call("CLUSTER INFO");
                let known = node.call("CLUSTER NODES");
                info.as_text().contains("cluster_slots_assigned:16384")
                    && info.as_text().contains("cluster_state:ok")
                    && known.as_text().lines().count() == 2 * MASTERS
                    && !known.as_text().contains("handshake")
            })
        });
        let ids: Vec<String> = nodes
            .iter()
            .map(|node| node.call("CLUSTER MYID").as_text().to_owned())
            .collect();
        for (replica, id) in nodes[MASTERS..].iter().zip(&ids) {
            done(replica, &format!("CLUSTER REPLICATE {id}"));
        }
        let cluster = Self { nodes, ids };
        cluster.wait_for_replicas();
        cluster
    }

    /// Waits until every replica is connected to its primary, and all nodes know these roles.
    pub fn wait_for_replicas(&self) {
        wait_until("the replicas", || {
            let know = self.nodes.iter().all(|node| {
                let known = node.call("CLUSTER NODES").as_text().to_owned();
                let replicas = self.ids[MASTERS..].iter().zip(&self.ids);
                replicas.into_iter().all(|(replica, master)| {
                    let line = known.lines().find(|line| line.starts_with(replica));
                    line.is_some_and(|line| line.contains(master.as_str()))
                })
            });
            know && self.nodes[MASTERS..].iter().all(Server::is_linked)
        });
    }

    /// Returns the slot of `key`, and the index of the primary to which that slot was originally assigned.
    pub fn slot_of(&self, key: &str) -> (i64, usize) {
        let slot = self.nodes[0].call(("CLUSTER", "KEYSLOT", key)).as_int();
        let master = usize::try_from(slot).unwrap() / SHARE;
        (slot, master.min(MASTERS - 1))
    }

    /// Runs `CLUSTER FAILOVER` on the replica of the primary at index `master`, and swaps the two in `nodes`.
    pub fn fail_over(&mut self, master: usize) {
        let (old, new) = (master, MASTERS + master);
        done(&self.nodes[new], "CLUSTER FAILOVER");
        let is = |node: &Server, role| node.info("replication")["role"] == role;
        wait_until("the replica to be a master", || {
            is(&self.nodes[new], "master") && is(&self.nodes[old], "slave")
        });
        self.nodes.swap(old, new);
        self.ids.swap(old, new);
    }
}

impl Server {
    /// Returns false if `REDIS_LOCK_CLUSTER` has made this server a cluster node, and the semicolon-separated
    /// `commands` include `MOVE`, `SELECT` or `SWAPDB`. Such a node has only database 0, so tests skip these cases.
    pub fn has_databases_for(&self, commands: &str) -> bool {
        let mut words = commands.split([' ', ';']);
        !self.is_whole_cluster() || !words.any(|word| ["MOVE", "SELECT", "SWAPDB"].contains(&word))
    }

    /// Assigns all slots to this server, and waits until the one-node cluster is up. The assignment is skipped if the
    /// server already has slots, as after a restart.
    pub fn take_all_slots(&self) {
        let is_up = || {
            let info = self.call("CLUSTER INFO");
            info.as_text().contains("cluster_state:ok")
        };
        if self.call("CLUSTER SLOTS").items().is_empty() {
            done(self, "CLUSTER ADDSLOTSRANGE 0 16383");
        }
        wait_until("the cluster to be up", is_up);
    }

    /// Migrates a slot to `target` atomically, and waits until it has moved. Needs Redis 8.4 or Valkey 9.0.
    pub fn move_slot_at_once(&self, slot: i64, target: &Server) {
        let (asked, state) = if self.flavour().is_redis() {
            let task = target.call(format!("CLUSTER MIGRATION IMPORT {slot} {slot}"));
            let state = format!("CLUSTER MIGRATION STATUS ID {}", task.as_text());
            (target, state)
        } else {
            let id = target.call("CLUSTER MYID");
            let range = format!("SLOTSRANGE {slot} {slot} NODE {}", id.as_text());
            assert_eq!(self.call(format!("CLUSTER MIGRATESLOTS {range}")), "OK");
            (self, "CLUSTER GETSLOTMIGRATIONS".to_owned())
        };
        wait_until("the slot to have moved", || {
            let tasks = asked.call(&state);
            let state = tasks.items()[0].field("state").as_text().to_owned();
            assert!(
                state != "failed" && !state.starts_with("cancel"),
                "{tasks:?}"
            );
            state == "success" || state == "completed"
        });
    }
}
