//! Estimates when a Redis cluster will be willing to vote for a failover of the stopping server.
//!
//! After voting to replace a primary, Redis does not vote to replace it again for twice `cluster-node-timeout`. The
//! supported Valkey versions do not apply this delay to manual failovers.
//!
//! No command shows the time of the last vote, so it is estimated from the stopping server's uptime. If `--before-stop`
//! ran a failover at the server's last restart, the vote came just before that restart.

use crate::connect::{Node, cluster};
use crate::deployment::{Info, Server};
use crate::reply::text_field;
use std::time::Duration;

const NODE_TIMEOUT: &str = "cluster-node-timeout";

/// A margin for rounding, since `INFO` reports the uptime in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);
/// How much longer than the stopping server another primary must have been running to count as a recent voter. The vote
/// took place before the stopping server last started, so a primary that started along with it cannot have taken part.
const SAME_START: Duration = Duration::from_secs(3);

/// Estimates for how much longer the cluster will refuse to vote for a failover of `node`, because it voted for one
/// recently. Returns `None` if no delay is expected, or if the servers cannot be queried.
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
