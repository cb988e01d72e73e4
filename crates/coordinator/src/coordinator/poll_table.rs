//! Limits the [polls](super::polls) in flight to slow nodes.

use super::job::Number;
use super::running::RoundId;
use quorum::round::NodeSet;
use std::collections::{HashSet, VecDeque};

/// The maximum number of polls in flight to a slow node. With the packages' owner names, they fit into one socket read.
const AT_ONCE: usize = 32;

/// The polls that are in flight to slow nodes, or postponed.
pub(super) struct Polls {
    /// For each node, the polls that it was sent while it was slow, and has not replied to.
    pub(super) unanswered: Vec<HashSet<RoundId>>,
    /// The requests whose polls are postponed, each with its last round. The first has waited longest.
    pub(super) postponed: VecDeque<(Number, RoundId)>,
}

impl Polls {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            unanswered: vec![HashSet::new(); nodes],
            postponed: VecDeque::new(),
        }
    }

    /// The number of round trips that a slow majority needs for all postponed polls.
    pub(super) fn backlog(&self) -> u64 {
        (self.postponed.len() / AT_ONCE) as u64
    }

    /// The nodes that get no more polls for now.
    pub(super) fn full(&self) -> NodeSet {
        let nodes = self.unanswered.iter().enumerate();
        nodes
            .filter_map(|(node, rounds)| (rounds.len() >= AT_ONCE).then_some(node))
            .collect()
    }
}
