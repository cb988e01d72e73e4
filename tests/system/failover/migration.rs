//! Why a cluster needs `cluster-allow-replica-migration no`.
//!
//! A primary and one of its replicas lose power, and the other replica takes over. The two failed servers then restart,
//! partitioned from the rest of the cluster. If a replica from another shard has migrated to the new primary, both
//! primaries satisfy `min-replicas-to-write` and can grant the same lock.

use std::thread;

use testkit::{Flavour, Reply, Server, Stopped, on_servers, unix_millis};

use super::shards;
use super::site::{eventually, field};

const TTL: &str = "8000";
const LACKS_REPLICAS: &str = "3";

/// A cluster in which a primary and one of its replicas were killed, and the other replica, `new`, was promoted.
struct Outage {
    new: Server,
    others: Vec<Server>,
    stopped: [Stopped; 2],
}

impl Outage {
    fn begin(flavour: Flavour, allows_migration: &str) -> Self {
        // The first shard is the one that will fail. The second has a spare replica, which can migrate to a primary
        // that has none. The third shard therefore needs a replica of its own, or the spare would migrate there before
        // the outage.
        let [shard, spares, voters] = shards::start([3, 3, 2], || {
            Server::build(flavour)
                .without_coordinator()
                .trusted_aof()
                .config("lock.max-ttl", TTL)
                .config("min-replicas-to-write", "1")
                .config("min-replicas-max-lag", "2")
        });
        let others: Vec<Server> = spares.into_iter().chain(voters).collect();
        for node in shard.iter().chain(&others) {
            let set = ["CONFIG", "SET", "cluster-allow-replica-migration"];
            assert_eq!(node.call([&set[..], &[allows_migration]].concat()), "OK");
        }
        let [old, new, replica] = shard.try_into().ok().unwrap();
        eventually("a grant", || is_granted(&old, "first", "a"));
        new.wait_in_sync_with(&old);
        eventually("a file with all locks", || {
            !(old.dir().join("appendonlydir/appendonly.aof.quiet-locks")).exists()
        });
        let stopped = [old.kill(), replica.kill()];
        eventually("a failover", || field(&new, "role") == "master");
        Self {
            new,
            others,
            stopped,
        }
    }

    /// Restarts the old primary and its replica while all other nodes are suspended, which simulates a partition.
    /// Returns the time at which the old primary granted `k`.
    fn end_behind_partition(self) -> i64 {
        let _paused: Vec<_> = (self.others.iter().chain([&self.new]))
            .map(Server::pause)
            .collect();
        let [old, _replica] = self.stopped.map(Stopped::start);
        eventually("the old primary to grant", || is_granted(&old, "k", "a"));
        unix_millis()
    }
}

fn is_granted(server: &Server, key: &str, owner: &str) -> bool {
    matches!(
        server.call(("LOCK.ACQUIRE", key, owner, TTL)),
        Reply::Int(_)
    )
}

on_servers! {
    [redis_8_8]

    fn both_primaries_grant_in_partition_only_if_replica_migration_is_allowed(flavour) needs(replicaof, plaintext) {
        let [default, documented] = thread::scope(|scope| {
            let outages = ["yes", "no"].map(|allows| scope.spawn(move || Outage::begin(flavour, allows)));
            outages.map(|outage| outage.join().unwrap())
        });
        eventually("the new primary to grant", || is_granted(&default.new, "k", "b"));
        // In the cluster with replica migration disabled, the new primary still has no replica, so it cannot grant
        // locks.
        assert_eq!(field(&documented.new, "connected_slaves"), "0");
        assert_eq!(field(&documented.new, "lock_quiet_reason"), LACKS_REPLICAS);
        assert!(!is_granted(&documented.new, "k", "b"));
        let lease_ends = default.new.deadline("k");
        assert!(default.end_behind_partition() < lease_ends, "the lease of b was over");
    }
}
