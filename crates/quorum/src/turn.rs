//! Whether the turn of a request that waits has come, as far as its coordinator knows from answers and calls.
//!
//! A node calls the first request in its queue when the lock is free there. One call is not enough to ask all nodes
//! again, because the others may not have heard of the release yet. The coordinator waits until the lock is free on a
//! majority.

use crate::round::{Answer, NodeSet, Nodes};

/// The nodes on which the lock is free for a request. See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    pub(super) free: NodeSet,
    /// Whether a node has called since the last round began. If none has, another round would have the same outcome.
    pub(super) is_called: bool,
    /// Whether a node has ever voted for the request. If the request still waits, that was in vain.
    had_vote: bool,
}

impl Turn {
    /// Notes that a round begins.
    pub fn begin(&mut self) {
        self.is_called = false;
    }

    /// The nodes on which the lock is free, if they are too few. A vote that stayed there for a whole round would keep
    /// the holder's renewal from copying its lock to them.
    ///
    /// `None` until the request has had a vote in vain: mostly a near node has only called before the distant ones.
    pub fn free_minority(&self, nodes: Nodes) -> Option<NodeSet> {
        let is_minority = (1..nodes.majority()).contains(&self.free.count());
        (self.had_vote && is_minority).then_some(self.free)
    }

    /// Notes that the round is [withdrawn](crate::round::Round::withdraw). If it finds the lock free, another must follow.
    pub fn withdrawn(&mut self) {
        self.is_called = true;
    }

    /// Notes the answer to a vote. A node that granted the lock is free again when the round has failed.
    pub fn answered(&mut self, node: usize, answer: Answer) {
        match answer {
            Answer::Granted(_) => {
                self.free.insert(node);
                self.had_vote = true;
            }
            _ => self.free.remove(node),
        }
    }

    /// Notes that a node has called.
    pub fn called(&mut self, node: usize) {
        self.free.insert(node);
        self.is_called = true;
    }

    /// Whether the next round should begin at once.
    pub fn has_come(&self, nodes: Nodes) -> bool {
        self.is_called && self.free.count() >= nodes.majority()
    }

    /// Whether no node is known on which the lock is free.
    pub fn is_held_everywhere(&self) -> bool {
        self.free.count() == 0
    }
}
