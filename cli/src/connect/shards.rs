//! Sends `CLUSTER SHARDS` to a node that can answer it.
//!
//! After a failover, a stale `PONG` can make a node list the old and the new primary as each other's replica, until
//! its next message from the new primary (valkey#1015). During those seconds, `CLUSTER SHARDS` enters an endless loop
//! on Redis 7.2 to 8.8, and the server has to be killed.

use super::node::{Connection, Node};
use super::node_table::NodeTable;
use crate::failure::{Failure, Result, status};
use crate::reply::{error, text_field};
use redis::{Value, cmd};

/// Each node that does not answer costs a timeout.
const MAX_OTHER_NODES: usize = 3;

/// Whether a cycle can freeze the server that sent this reply to `HELLO`. No release of Redis is known to have a fix.
pub(super) fn can_freeze(hello: &Value) -> bool {
    let version = text_field(hello, "version").unwrap_or_default();
    let version = version
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    text_field(hello, "server").as_deref() == Some("redis") && version.ge([7, 2])
}

/// Asks `server`, and fails if its table has a cycle. An error reply is returned as a value.
pub(super) fn read_own(server: &mut Connection) -> Result<Value> {
    read(server, 0)
}

/// Like [`read_own`], but asks other nodes if the table has a cycle.
pub(super) fn read_any(server: &mut Connection) -> Result<Value> {
    read(server, MAX_OTHER_NODES)
}

fn read(server: &mut Connection, max_other_nodes: usize) -> Result<Value> {
    let table = node_table(server)?;
    let Some((table, replica)) = table
        .as_ref()
        .and_then(|table| Some((table, table.cycle()?)))
    else {
        return server.send(cmd("CLUSTER").arg("SHARDS"));
    };
    let mut others = table.healthy_peers().take(max_other_nodes);
    let reply = others.find_map(|address| read_from_peer(&server.node.at(address), &table.own.id));
    reply.ok_or_else(|| {
        let message = format!(
            "CLUSTER NODES lists {replica} as a replica of its own replica, as it can for some seconds after a \
             failover. Try again, or give the address of another node"
        );
        Failure::new(status::UNREACHABLE, message).context(&server.node)
    })
}

/// Returns the reply of `peer`, if that knows the node `member` and has no cycle.
fn read_from_peer(peer: &Node, member: &str) -> Option<Value> {
    let mut peer = peer.open().ok()?;
    let table = node_table(&mut peer).ok()??;
    // The peer may have been reset, or its address may lead to another cluster from this host.
    if !table.has_peer(member) || table.cycle().is_some() {
        return None;
    }
    peer.call(cmd("CLUSTER").arg("SHARDS")).ok()
}

/// Returns `None` if the check is needless or impossible. The latter is no failure, because `CLUSTER SHARDS` nearly
/// always works: for a viewer with the rights of 0.1.7, and on a node that refuses `CLUSTER NODES` while it loads.
fn node_table(server: &mut Connection) -> Result<Option<NodeTable>> {
    if !server.checks_for_cycles {
        return Ok(None);
    }
    let reply = server.send(cmd("CLUSTER").arg("NODES"))?;
    // Otherwise each refresh of `top` would add a denial to the ACL log.
    if error(&reply).is_some_and(|refusal| refusal.starts_with("NOPERM")) {
        server.checks_for_cycles = false;
    }
    Ok(NodeTable::from_reply(&reply, &server.node).ok())
}
