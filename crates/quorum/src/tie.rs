//! Tie-breaking for non-blocking acquires: distinguishes a busy lock from votes split between concurrent requests.
//!
//! Concurrent requests can each get some votes and none a majority. So a refused request that got a vote retries. From
//! then on it has a place in the queues like a waiter, and a node that undoes its vote reserves the lock for it. The
//! earliest request therefore gets a vote in every round, and eventually wins. The others give up after a round without
//! a vote.
//!
//! The first round takes no place. Otherwise a request that gives up after that round could take the earliest one's
//! votes.
//!
//! A held lock that one node lacks looks like an endless tie, so the number of rounds is limited.

use crate::round::{NodeReply, NodeSet, Nodes};
use std::time::Duration;

/// After this many rounds, a request retries only if the nodes notify it.
const ROUNDS: u8 = 8;

/// The hard limit on the rounds of one request.
const MOST_ROUNDS: u8 = 12;

/// The tie-breaking state of a non-blocking acquire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tie {
    pub(super) rounds: u8,
    /// This and the next two sets group the nodes by their reply in the latest round.
    pub(super) granted: NodeSet,
    pub(super) refused: NodeSet,
    pub(super) unheard: NodeSet,
}

/// The next action after a refused round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Somebody else holds the lock, waits for it, or is about to get it.
    Busy,
    /// Wait for the outstanding replies, which may include a vote.
    Listen,
    /// Retry after at most this pause.
    Again(Duration),
}

impl Tie {
    /// Notes that a round begins.
    pub fn begin(&mut self, nodes: Nodes) {
        *self = Self {
            rounds: self.rounds.saturating_add(1),
            unheard: (0..nodes.count()).collect(),
            ..Self::default()
        };
    }

    /// Whether the latest round is a retry, whose votes include a place.
    pub fn is_repeated(&self) -> bool {
        self.rounds > 1
    }

    /// Records a node's reply to the latest round's vote.
    pub fn replied(&mut self, node: usize, reply: NodeReply) {
        self.unheard.remove(node);
        match reply {
            NodeReply::Granted(_) => self.granted.insert(node),
            NodeReply::Refused => self.refused.insert(node),
            _ => {}
        }
    }

    /// Whether the request may have a place on a node.
    pub fn may_have_place(&self, node: usize) -> bool {
        self.is_repeated() || !self.refused.contains(node)
    }

    /// The nodes that a round with split votes can skip, because they are `down` and all others have replied. The final
    /// rounds skip none, in case one has recovered.
    pub fn not_worth_waiting_for(&self, nodes: Nodes, down: NodeSet) -> NodeSet {
        let (granted, majority) = (self.granted.count(), nodes.majority());
        let is_divided = granted < majority && granted + self.refused.count() >= majority;
        if is_divided && self.rounds < ROUNDS && self.unheard.is_within(down) {
            self.unheard
        } else {
            NodeSet::default()
        }
    }

    /// Decides the next action after a refused round. `has_turn` means that the nodes have notified the request.
    pub fn next(&self, down: NodeSet, has_turn: bool) -> Next {
        if has_turn && self.rounds < MOST_ROUNDS {
            Next::Again(Duration::ZERO)
        } else if self.rounds >= ROUNDS {
            Next::Busy
        } else if self.granted.count() > 0 {
            // Exponential backoff, starting at 0: the second round only takes the places, so it needs no pause.
            let ms = (1 << self.rounds) - 2;
            Next::Again(Duration::from_millis(ms))
        } else if self.unheard.is_within(down) {
            Next::Busy
        } else {
            Next::Listen
        }
    }
}
