//! Examines the nodes of a quorum, starting from one of its coordinators.

use super::compare;
use super::cost::{Cost, Pause, time, verdict};
use super::forecast::node_restart_loss;
use super::member::{Found, Member};
use super::votes;
use crate::connect::{Address, in_parallel};
use crate::deployment::coordinator::{self, Listed};
use crate::text::duration;
use std::collections::BTreeSet;

const NODES: &str = "quorum.nodes";
const MAX_TTL: &str = "lock.quorum-max-ttl";

/// Examines all nodes of the coordinator's quorum, and returns them with the consequences of one node's crash. Returns
/// `None` if no nodes are found, as on a server that is not a coordinator.
pub(super) fn examine(coordinator: &mut Member) -> Option<(Vec<Member>, Cost)> {
    let listed = list(coordinator);
    if listed.is_empty() {
        return None;
    }
    let mut nodes = in_parallel(&listed, {
        let node = &coordinator.server.node;
        move |listed| Member::examine(node.at(&listed.address), Found::Discovered)
    });

    in_parallel(nodes.iter_mut().zip(&listed), |(node, listed)| {
        votes::check_rights(node, listed);
    });
    let others = nodes
        .iter_mut()
        .filter(|node| !node.is_same_server(coordinator));
    in_parallel(others, |node| check_as_coordinator(node, &listed));

    compare::versions(&mut nodes);
    // Report clock skew, but leave it out of `has_fault`. A quorum node also times each lease on its monotonic clock,
    // so constant skew cannot give a lock two holders. It can affect the order of tokens and waiters.
    compare::clocks(&mut nodes);
    let why = "This node refuses leases that the other nodes allow.";
    compare::raise(&mut nodes, MAX_TTL, 0, why);
    let mut has_fault = nodes.iter().any(Member::may_evict);
    has_fault |= nodes
        .iter()
        .any(|node| node.restart_loses_data() && node.is_durable() == Some(true));
    for node in &mut nodes {
        has_fault |= !check_node(node, coordinator);
    }

    let waits: Vec<u64> = nodes.iter_mut().filter_map(note_recent_start).collect();
    check_speed(coordinator, &listed);

    let mut voters: Vec<&Member> = Vec::new();
    for (node, Listed { address, fault, .. }) in nodes.iter().zip(&listed) {
        let problem = if let Some(fault) = fault {
            no_vote(address, fault)
        } else if let Some(twin) = voters.iter().find(|voter| voter.is_same_server(node)) {
            let twin = &twin.report.node;
            format!("{twin} and {address} are one server. Take one of them out of {NODES}.")
        } else {
            voters.extend(node.report.error.is_none().then_some(node));
            continue;
        };
        coordinator.report.problems.push(problem);
    }
    let pause = pause(voters.len(), nodes.len(), waits.into_iter().max());
    let is_complete = nodes.iter().all(|node| node.info.is_some());
    let cost = Cost::new("a node", &nodes, verdict(has_fault, is_complete), &pause);
    let cost = cost.and(node_restart_loss(&nodes));
    Some((nodes, cost))
}

fn no_vote(address: &Address, fault: &str) -> String {
    let remedy = if fault == "timed out" {
        ". If that node is up but far away, raise quorum.node-timeout above its round trip on every coordinator.".to_owned()
    } else if coordinator::lacks_hello(fault) {
        format!(". {}.", coordinator::RESTORE_HELLO)
    } else {
        String::new()
    };
    format!("This coordinator gets no vote from {address}: {fault}{remedy}")
}

/// If `node` is also a coordinator, reports the nodes from which it gets slow votes or none. Each coordinator has its
/// own credentials and network path, so its results can differ. Failures of nodes that already have a fault in `known`
/// are not reported again.
fn check_as_coordinator(node: &mut Member, known: &[Listed]) {
    let listed = list(node);
    check_speed(node, &listed);
    for Listed { address, fault, .. } in listed {
        let is_known = |other: &Listed| other.address == address && other.fault.is_some();
        if let Some(fault) = fault.filter(|_| !known.iter().any(is_known)) {
            node.report.problems.push(no_vote(&address, &fault));
        }
    }
}

/// Reports the nodes that this coordinator finds slow. Each coordinator times only its own
/// requests, so their findings can differ.
fn check_speed(coordinator: &mut Member, listed: &[Listed]) {
    let is_quick = |node: &&Listed| node.fault.is_none() && node.slow_vote_ms.is_none();
    let report = &mut coordinator.report;
    let (lines, effect) = if listed.iter().filter(is_quick).count() > listed.len() / 2 {
        (
            &mut report.warnings,
            "The others still make a quick majority",
        )
    } else {
        (
            &mut report.problems,
            "Locks are slow, since no majority is quick",
        )
    };
    // Nodes with a fault are reported elsewhere, as not voting.
    let voting = listed.iter().filter(|node| node.fault.is_none());
    lines.extend(voting.filter_map(|node| {
        Some(format!(
            "This coordinator gets slow votes from {}: one took {}, which is more than quorum.node-timeout. {effect}. \
             Look at that host's disk and network.",
            node.address,
            duration(node.slow_vote_ms?)
        ))
    }));
}

/// If this node started recently, adds a warning and returns the milliseconds until another node may be stopped.
///
/// The wait is twice `lock.quorum-max-ttl`, plus the same safety margin as in docs/operate/quorum-operations.md. During the
/// first half, the leases from before the restart expire, whether the node reloaded or forgot them. By the end of the
/// second half, every remaining holder has renewed its lock, which restores the lock on this node.
fn note_recent_start(node: &mut Member) -> Option<u64> {
    let wait_s = node.number(MAX_TTL)?.saturating_mul(2) / 990 + 2;
    let uptime_s: u64 = node.field("uptime_in_seconds").parse().ok()?;
    let left_s = wait_s.checked_sub(uptime_s).filter(|left| *left > 0)?;
    let left_ms = left_s.saturating_mul(1_000);
    node.report.warnings.push(format!(
        "Stop no other node for {} more: this one started less than twice {MAX_TTL} ago. It may still have holds that \
         were released while it was down, and lack those that were granted.",
        time(left_ms)
    ));
    Some(left_ms)
}

/// Returns the coordinator's nodes, or an empty list if the server is not a coordinator.
fn list(coordinator: &mut Member) -> Vec<Listed> {
    if !coordinator.is_coordinator() || coordinator.setting(NODES).as_deref() == Some("") {
        return Vec::new();
    }
    match coordinator::nodes(&mut coordinator.server) {
        Ok(listed) => listed,
        Err(failure) => {
            coordinator
                .report
                .skip("ask the coordinator for its nodes", failure);
            let addresses = addresses(coordinator).into_iter();
            let listed = |address| Listed {
                address,
                fault: None,
                denial: None,
                slow_vote_ms: None,
            };
            addresses.map(listed).collect()
        }
    }
}

fn addresses(coordinator: &Member) -> BTreeSet<Address> {
    let list = coordinator.setting(NODES).unwrap_or_default();
    let entries = list.split([',', ' ']);
    entries.filter_map(|entry| entry.parse().ok()).collect()
}

/// Checks that the node takes no part in replication, and that its `quorum.nodes`, if set, matches
/// the coordinator's. Returns whether both hold.
fn check_node(node: &mut Member, coordinator: &Member) -> bool {
    let (own, other) = (addresses(node), addresses(coordinator));
    let is_replicated =
        node.field("role") == "slave" || !["", "0"].contains(&node.field("connected_slaves"));
    let problem = if is_replicated {
        "This node is or has a replica, which may lack votes when it is promoted. Use independent servers.".to_owned()
    } else if !own.is_empty() && !other.is_empty() && own != other {
        format!(
            "Its {NODES} differs from that of {}, so their majorities may not overlap. Give all the same list.",
            coordinator.report.node
        )
    } else {
        return true;
    };
    node.report.problems.push(problem);
    false
}

/// Describes whether grants would continue after a node crashes. `wait_ms` is the time until all
/// recently started nodes have caught up.
fn pause(voters: usize, all: usize, wait_ms: Option<u64>) -> Pause {
    let exception = wait_ms.map_or_else(String::new, |ms| {
        let time = time(ms);
        format!(". But for {time} more, a lock that changed hands during a restart can be lost or blocked")
    });
    let count = format!("{voters} of {all} nodes vote");
    match voters.checked_sub(all / 2 + 1) {
        Some(spare @ 1..) => Pause {
            ms: Some(0),
            words: format!(
                "Grants go on without a pause: {count}, and {spare} may fail{exception}"
            ),
        },
        Some(0) => Pause {
            ms: None,
            words: format!(
                "Grants go on for now, but would stop if a voting node crashed: {count}, and none may fail"
            ),
        },
        None => Pause {
            ms: None,
            words: format!("Nothing is granted until a majority votes again: {count}"),
        },
    }
}
