//! Tracks whether a waiter's turn has come, that is, whether its coordinator should ask the nodes for the lock again.
//!
//! A node notifies its first waiter when the lock becomes free there. One notification may be too early for a retry,
//! because the other nodes may not have seen the release yet. The turn comes once the lock is free on a majority.

use crate::round::{NodeReply, NodeSet, Nodes};

/// Tracks the nodes that have reported the lock as free for one waiter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    pub(super) free: NodeSet,
    /// Whether a node has notified the waiter since its latest round began, or that round was withdrawn. If not, an
    /// immediate retry would probably fail again.
    pub(super) is_notified: bool,
    /// Whether a node has voted for the waiter, in this round or an earlier one.
    had_vote: bool,
}

impl Turn {
    /// Records that a new round begins, so earlier notifications no longer trigger a retry.
    pub fn begin(&mut self) {
        self.is_notified = false;
    }

    /// Returns the nodes on which the caller should undo this waiter's votes at once.
    ///
    /// If the lock is free on only a minority, another client probably holds it. That client's next renewal would
    /// restore its hold on the free nodes, but a vote for this waiter would prevent that.
    ///
    /// Returns `None` unless the free nodes are a non-empty minority, and some node has already voted for this request.
    /// Before such a vote, a minority usually means that the lock was just released, and the other nodes' notifications
    /// are still on their way.
    pub fn free_minority(&self, nodes: Nodes) -> Option<NodeSet> {
        let is_minority = (1..nodes.majority()).contains(&self.free.count());
        (self.had_vote && is_minority).then_some(self.free)
    }

    /// Records that the current round is [withdrawn](crate::round::Round::withdraw), so it cannot grant the lock. This
    /// counts as a notification: if the round finds the lock free on a majority, the next round starts at once.
    pub fn withdrawn(&mut self) {
        self.is_notified = true;
    }

    /// Records the reply to a vote. A node that granted the lock counts as free, since a failed round undoes its vote.
    pub fn replied(&mut self, node: usize, reply: NodeReply) {
        match reply {
            NodeReply::Granted(_) => {
                self.free.insert(node);
                self.had_vote = true;
            }
            _ => self.free.remove(node),
        }
    }

    /// Records a node's notification.
    pub fn notified(&mut self, node: usize) {
        self.free.insert(node);
        self.is_notified = true;
    }

    /// Whether the next round should begin at once.
    pub fn has_come(&self, nodes: Nodes) -> bool {
        self.is_notified && self.free.count() >= nodes.majority()
    }

    /// Whether the lock appears to be held on all nodes, because none is known to have it free.
    pub fn is_held_everywhere(&self) -> bool {
        self.free.count() == 0
    }
}
