//! Whether a request that does not wait has found the lock busy, or has only met others who ask at the same time.
//!
//! Requests that come together can each get some votes, and none a majority. So a request that was refused, but had a
//! vote, asks again. It has a place in the queues from then on, as one that waits has: a node that undoes its vote
//! keeps the lock for it. The earliest of these requests therefore has a vote in every round, goes on, and wins. The
//! others give up after a round without a vote.
//!
//! The first round has no place. Otherwise a request that gives up after it could take the votes of the earliest one.
//!
//! A holder that some node does not know looks like a tie that never ends, so the rounds are counted.

use crate::round::{Answer, NodeSet, Nodes};
use std::time::Duration;

/// After so many rounds, only a call of the nodes leads to another.
const ROUNDS: u8 = 8;

/// The most rounds of one request.
const MOST_ROUNDS: u8 = 12;

/// The rounds of a request that does not wait. See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tie {
    pub(super) rounds: u8,
    /// What the nodes said in the last of them.
    pub(super) granted: NodeSet,
    pub(super) refused: NodeSet,
    pub(super) unheard: NodeSet,
}

/// What follows a round that was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Somebody else holds the lock, waits for it, or is about to get it.
    Busy,
    /// A node that has not answered yet may have voted for the request.
    Listen,
    /// Another round, after this pause at the latest.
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

    /// Whether the last round was not the first, so that its votes named a place.
    pub fn is_repeated(&self) -> bool {
        self.rounds > 1
    }

    /// Notes the answer to a vote of the last round.
    pub fn answered(&mut self, node: usize, answer: Answer) {
        self.unheard.remove(node);
        match answer {
            Answer::Granted(_) => self.granted.insert(node),
            Answer::Refused => self.refused.insert(node),
            _ => {}
        }
    }

    /// Whether the request may have a place on a node.
    pub fn may_have_place(&self, node: usize) -> bool {
        self.is_repeated() || !self.refused.contains(node)
    }

    /// The nodes that a round with divided votes need not wait for, because they are `down` and all others have
    /// answered. The last rounds wait, in case one of them is back.
    pub fn not_worth_waiting_for(&self, nodes: Nodes, down: NodeSet) -> NodeSet {
        let (granted, majority) = (self.granted.count(), nodes.majority());
        let is_divided = granted < majority && granted + self.refused.count() >= majority;
        if is_divided && self.rounds < ROUNDS && self.unheard.is_within(down) {
            self.unheard
        } else {
            NodeSet::default()
        }
    }

    /// What to do now that the last round was refused. `has_turn` says that the nodes have called the request.
    pub fn next(&self, down: NodeSet, has_turn: bool) -> Next {
        if has_turn && self.rounds < MOST_ROUNDS {
            Next::Again(Duration::ZERO)
        } else if self.rounds >= ROUNDS {
            Next::Busy
        } else if self.granted.count() > 0 {
            // The second round only takes the places, so there is nothing to wait for before it.
            let ms = (1 << self.rounds) - 2;
            Next::Again(Duration::from_millis(ms))
        } else if self.unheard.is_within(down) {
            Next::Busy
        } else {
            Next::Listen
        }
    }
}
