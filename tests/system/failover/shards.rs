//! Starts a cluster with replica migration disabled, as `docs/operate/failures.md` requires. The first shard serves nearly all
//! slots, and each other shard serves one.

use testkit::{Server, ServerBuilder, free_port};

use super::site::eventually;

/// Starts shards of the given sizes. The first server of each shard is its primary. Each primary is sent
/// `LOCK.QUIET END`, so that it does not pause grants as it normally would after starting.
pub(super) fn start<const SHARDS: usize>(
    sizes: [usize; SHARDS],
    build: impl Fn() -> ServerBuilder,
) -> [Vec<Server>; SHARDS] {
    let mut addresses: Vec<String> = Vec::new();
    let mut add_node = || {
        let bus = free_port().to_string();
        let node = build()
            .config("cluster-enabled", "yes")
            .config("cluster-port", &bus)
            .config("cluster-node-timeout", "5000")
            .config("cluster-allow-replica-migration", "no")
            .start();
        let epoch = addresses.len() + 1;
        assert_eq!(node.call(format!("CLUSTER SET-CONFIG-EPOCH {epoch}")), "OK");
        for address in &addresses {
            assert_eq!(node.call(format!("CLUSTER MEET {address}")), "OK");
        }
        addresses.push(format!("127.0.0.1 {} {bus}", node.port()));
        node
    };
    let shards = sizes.map(|size| (0..size).map(|_| add_node()).collect::<Vec<_>>());
    for (number, shard) in shards.iter().enumerate() {
        let slots = match number.checked_sub(1) {
            None => format!("CLUSTER ADDSLOTSRANGE {} 16383", SHARDS - 1),
            Some(slot) => format!("CLUSTER ADDSLOTS {slot}"),
        };
        assert_eq!(shard[0].call(slots), "OK");
        for replica in &shard[1..] {
            // Wait before starting replication. A Valkey replica sends its node id when it connects, and the primary
            // ignores an id that it does not know yet. At shutdown, the primary would then not fail over to that
            // replica.
            eventually("the primary to know the replica", || {
                let nodes = shard[0].call("CLUSTER NODES");
                nodes.as_text().contains(&id(replica))
            });
            let replicate = format!("CLUSTER REPLICATE {}", id(&shard[0]));
            eventually("the nodes to meet", || replica.call(&replicate) == "OK");
        }
    }
    for shard in &shards {
        let primary = id(&shard[0]);
        // In `CLUSTER NODES`, a primary's id appears on its own line and on each of its replicas' lines. So a node
        // knows the whole shard once the id appears as often as the shard has servers.
        let knows_shard = |node: &Server| {
            let nodes = node.call("CLUSTER NODES");
            nodes.as_text().matches(&primary).count() == shard.len() && is_up(node)
        };
        let is_ready =
            || shard[1..].iter().all(Server::is_linked) && shards.iter().flatten().all(knows_shard);
        eventually("the nodes to agree", is_ready);
        assert_eq!(shard[0].call("LOCK.QUIET END"), "OK");
    }
    shards
}

fn id(node: &Server) -> String {
    node.call("CLUSTER MYID").as_text().to_owned()
}

fn is_up(node: &Server) -> bool {
    let info = node.call("CLUSTER INFO");
    info.as_text().contains("cluster_state:ok")
}
