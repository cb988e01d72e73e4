//! Functions that cause the resharding events in the cost table of `docs/reference/guarantees.md`. After each, the primary that
//! has the locks is the first entry of `Deployment::servers`.

use std::mem;

use testkit::{Server, free_port};

use super::deployment::Deployment;
use super::events::ok;
use crate::failover::site::{eventually, field};

/// The number of nodes in the second shard of `Layout::TwoShards`. They are the first entries of `Deployment::others`.
const SECOND_SHARD: usize = 2;

fn id(node: &Server) -> String {
    node.call("CLUSTER MYID").as_text().to_owned()
}

/// A slot migration, using the same commands as `redis-cli --cluster reshard`.
struct Move<'s> {
    slot: i64,
    source: &'s Server,
    target: &'s Server,
}

impl<'s> Move<'s> {
    fn begin(slot: i64, source: &'s Server, target: &'s Server) -> Self {
        for node in [source, target] {
            eventually("a replica that counts", || {
                field(node, "min_slaves_good_slaves") != "0"
            });
        }
        ok(
            target,
            &format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(source)),
        );
        ok(
            source,
            &format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(target)),
        );
        Self {
            slot,
            source,
            target,
        }
    }

    fn of_the_locks(site: &'s Deployment) -> Self {
        let slot = site.primary().call("CLUSTER KEYSLOT {k}").as_int();
        Self::begin(slot, site.primary(), &site.others[0])
    }

    fn keys(&self) -> Vec<String> {
        let keys = self
            .source
            .call(("CLUSTER", "GETKEYSINSLOT", self.slot, 100));
        keys.items()
            .iter()
            .map(|key| key.as_text().to_owned())
            .collect()
    }

    fn migrate(&self, key: &str) {
        ok(
            self.source,
            &format!("MIGRATE 127.0.0.1 {} {key} 0 60000", self.target.port()),
        );
    }

    fn finish(self) {
        for key in self.keys() {
            self.migrate(&key);
        }
        for node in [self.target, self.source] {
            ok(
                node,
                &format!("CLUSTER SETSLOT {} NODE {}", self.slot, id(self.target)),
            );
        }
    }
}

fn go_on_in_the_second_shard(site: &mut Deployment) {
    let second = site.others.drain(..SECOND_SHARD).collect();
    let first = mem::replace(&mut site.servers, second);
    site.others.extend(first);
}

pub(super) fn slot_moves(site: &mut Deployment) {
    Move::of_the_locks(site).finish();
    go_on_in_the_second_shard(site);
}

/// Migrates only the lock of the test's `redis-lock run` job, waits until the job has renewed it on the importing node,
/// and then finishes the slot migration.
pub(super) fn move_is_interrupted(site: &mut Deployment) {
    let interrupted = Move::of_the_locks(site);
    interrupted.migrate("{k}job");
    let deadline = || {
        let replies = interrupted
            .target
            .raw()
            .pipeline(["ASKING", "PEXPIRETIME {k}job"]);
        replies[1].as_int()
    };
    let before = deadline();
    eventually("a renewal", || deadline() > before);
    Move::of_the_locks(site).finish();
    go_on_in_the_second_shard(site);
}

pub(super) fn shard_is_added(site: &mut Deployment) {
    let [primary, replica] = [(); 2].map(|()| {
        let bus = free_port().to_string();
        let node = site.build().config("cluster-enabled", "yes");
        let node = node.config("cluster-allow-replica-migration", "no");
        let node = node.config("cluster-port", &bus).start();
        ok(
            site.primary(),
            &format!("CLUSTER MEET 127.0.0.1 {} {bus}", node.port()),
        );
        node
    });
    let replicate = format!("CLUSTER REPLICATE {}", id(&primary));
    eventually("the nodes to meet", || replica.call(&replicate) == "OK");
    eventually("the new replica", || replica.is_linked());
    assert_ne!(field(&primary, "lock_quiet_ms"), "0");
    site.others.extend([primary, replica]);
}

pub(super) fn shard_is_removed(site: &mut Deployment) {
    Move::begin(0, &site.others[0], site.primary()).finish();
    let removed: Vec<Server> = site.others.drain(..SECOND_SHARD).collect();
    let ids: Vec<String> = removed.iter().map(id).collect();
    drop(removed);
    for node in site.servers.iter().chain(&site.others) {
        for id in &ids {
            ok(node, &format!("CLUSTER FORGET {id}"));
        }
    }
}
