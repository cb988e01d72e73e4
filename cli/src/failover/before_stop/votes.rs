//! Estimates when a Redis cluster will vote to replace the stopping server.
//!
//! Redis does not vote to replace the same primary again within twice `cluster-node-timeout`, and no command shows
//! its last vote. With the hook, that vote came just before the server's last start. Valkey exempts manual failovers.

use crate::connect::{Node, cluster};
use crate::deployment::{Info, Server};
use crate::reply::text_field;
use std::time::Duration;

const NODE_TIMEOUT: &str = "cluster-node-timeout";

/// `INFO` has the uptime in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);
/// A voter must have started at least this long before the server to have voted in its last
/// failover.
const SAME_START: Duration = Duration::from_secs(3);

/// How long an earlier vote may still block a failover. `None` if there was none, or the servers do not tell.
pub(super) fn blocked_for(node: &Node) -> Option<Duration> {
    let mut server = Server::new(node.clone());
    let info = server.info().ok()?;
    if !info.field("valkey_version").is_empty() {
        return None;
    }
    let settings = server.call(("CONFIG", "GET", NODE_TIMEOUT)).ok()?;
    let timeout = Duration::from_millis(text_field(&settings, NODE_TIMEOUT)?.parse().ok()?);
    let age = uptime(&info)?;
    let left = (timeout * 2 + ROUNDING).checked_sub(age)?;

    let members = cluster::members(&mut node.open().ok()?).ok()?;
    let voters = members
        .into_iter()
        .filter(|one| one.is_voter && one.is_online);
    let mut ages = voters.filter_map(|voter| uptime(&Server::new(voter.node).info().ok()?));
    ages.any(|other| other >= age + SAME_START).then_some(left)
}

fn uptime(info: &Info) -> Option<Duration> {
    let seconds: u32 = info.field("uptime_in_seconds").parse().ok()?;
    Some(Duration::from_secs(seconds.into()))
}
