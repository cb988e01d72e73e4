//! A quorum's locks are on its nodes. Each node has all queues, so one of them stands for the quorum.

use crate::connect::{Address, Connection, Node};
use crate::deployment::{Server, coordinator};
use crate::failure::{Failure, Result};
use crate::reply::{error, info_field, info_lines};
use redis::{Value, cmd};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// How long nodes may take. A firewall can drop what does not come from a coordinator.
const PATIENCE: Duration = Duration::from_secs(2);

/// Why a server's count of waiters cannot be trusted.
pub(crate) const UNCOUNTED: &str =
    "its module is too old to tell who waits for a lock of the quorum";

/// What a server has to do with a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Part {
    /// No coordinator has asked it for a vote, or it does not say.
    #[default]
    None,
    Node,
    /// A node that leaves the quorum's waiters out of its counts.
    OldNode,
    /// A coordinator without the lock module.
    OnlyCoordinator,
}

impl Part {
    pub(crate) fn read(server: &mut Connection) -> Result<Self> {
        let info = server.send(cmd("INFO").arg("lock"))?;
        let has_module = info_lines(&info).any(|(name, _)| name.starts_with("lock_"));
        if server.is_coordinator && !has_module && error(&info).is_none() {
            return Ok(Self::OnlyCoordinator);
        }
        Ok(Self::of(&info))
    }

    /// By a reply of `INFO lock`.
    pub(super) fn of(info: &Value) -> Self {
        let has_risen = |name| info_field(info, name).is_some_and(|count| count != "0");
        if !has_risen("lock_votes") && !has_risen("lock_refused_votes") {
            Self::None
        } else if info_field(info, "lock_node_waiters").is_some() {
            Self::Node
        } else {
            Self::OldNode
        }
    }
}

/// A node of a coordinator, with the same login, and in the database of the quorum's locks.
fn node_at(coordinator: &Node, address: &Address) -> Node {
    let node = coordinator.at(address).0;
    let login = node.redis_settings().clone().set_db(0);
    Node(node.set_redis_settings(login))
}

/// The first node that gives a coordinator its votes.
pub(super) fn first_voter(coordinator: &Node) -> Result<Node> {
    let listed = coordinator::nodes(&mut Server::new(coordinator.clone()))?;
    let voter = listed.iter().find(|node| node.fault.is_none());
    voter
        .map(|voter| node_at(coordinator, &voter.address))
        .ok_or_else(|| Failure::failed("none of them votes"))
}

/// Connects to a node that knows who waits: the coordinator itself if it is one, or else the quickest of `voters`.
pub(crate) fn connect_to_node(
    mut coordinator: Connection,
    voters: &[Address],
) -> Result<Connection> {
    let db = coordinator.node.0.redis_settings().db();
    if db == 0 && Part::read(&mut coordinator)? == Part::Node {
        return Ok(coordinator);
    }
    let (sender, outcomes) = mpsc::channel();
    for address in voters {
        let (node, sender) = (node_at(&coordinator.node, address), sender.clone());
        thread::spawn(move || drop(sender.send(open_if_it_counts(&node))));
    }
    drop(sender);
    let deadline = Instant::now() + PATIENCE;
    let mut cause = Failure::failed("no node that votes has replied");
    while let Ok(outcome) =
        outcomes.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        match outcome {
            Ok(node) => return Ok(node),
            Err(failure) => cause = failure,
        }
    }
    Err(cause)
}

fn open_if_it_counts(node: &Node) -> Result<Connection> {
    let mut server = node.open()?;
    if Part::of(&server.call(cmd("INFO").arg("lock"))?) == Part::OldNode {
        return Err(Failure::failed(UNCOUNTED).context(node));
    }
    Ok(server)
}
