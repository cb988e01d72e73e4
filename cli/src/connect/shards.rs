//! Sends `CLUSTER SHARDS` to a node that can answer it.
//!
//! After a failover, a stale `PONG` can make a node list the old and the new primary as each other's replica, until
//! its next message from the new primary (valkey#1015). During those seconds, `CLUSTER SHARDS` enters an endless loop
//! on Redis 7.2 to 8.8, and the server has to be killed. Other servers omit the shard from their reply.

use super::node::{Connection, Node};
use super::node_table::NodeTable;
use crate::failure::{Failure, Result, status};
use crate::reply::error;
use redis::{Value, cmd};

/// Each node that does not answer costs a timeout.
const MAX_OTHER_NODES: usize = 3;

/// Asks `server`, or another node if the table of `server` has a cycle. An error reply is returned as a value.
pub(super) fn read(server: &mut Connection) -> Result<Value> {
    let Some(table) = node_table(server)?.filter(NodeTable::has_cycle) else {
        return server.send(cmd("CLUSTER").arg("SHARDS"));
    };
    let mut others = table.healthy_peers().take(MAX_OTHER_NODES);
    let reply = others.find_map(|address| read_from_peer(&server.node.at(address), &table.own.id));
    reply.ok_or_else(|| {
        let message = "its CLUSTER NODES lists two nodes as each other's replica, which is possible for some seconds \
                       after a failover. Try again, or give the address of another node";
        Failure::new(status::UNREACHABLE, message).context(&server.node)
    })
}

/// Returns the reply of `peer`, if that knows the node `member` and has no cycle.
fn read_from_peer(peer: &Node, member: &str) -> Option<Value> {
    let mut peer = peer.open().ok()?;
    let table = node_table(&mut peer).ok()??;
    // The peer may have been reset, or its address may lead to another cluster from this host.
    if !table.has_peer(member) || table.has_cycle() {
        return None;
    }
    peer.call(cmd("CLUSTER").arg("SHARDS")).ok()
}

/// Returns `None` if the server refuses `CLUSTER NODES`. Users with the rights that 0.1.7 listed for a viewer lack that
/// command, and must keep working.
fn node_table(server: &mut Connection) -> Result<Option<NodeTable>> {
    if server.is_table_denied {
        return Ok(None);
    }
    let reply = server.send(cmd("CLUSTER").arg("NODES"))?;
    match error(&reply) {
        Some(refusal) => {
            server.is_table_denied = refusal.starts_with("NOPERM");
            Ok(None)
        }
        None => NodeTable::from_reply(&reply, &server.node).map(Some),
    }
}
