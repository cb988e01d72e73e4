//! Tie-breaking for non-blocking acquires: distinguishes a busy lock from votes split between concurrent requests.
//!
//! Concurrent requests can each get some votes and none a majority. So a refused request that got a vote retries. From
//! then on it is in the nodes' queues like a blocking request, and a node that undoes its vote reserves the lock for
//! it. The earliest request therefore keeps getting votes, and normally wins. The other requests normally give up after
//! a round in which they get no vote.
//!
//! A node that refuses a request's first `VOTE` does not queue the request. Otherwise a request that gives up after its
//! first round could take votes away from the earliest request.
//!
//! If a lock is held on a majority but missing on one node, that node votes for the request in every round. This looks
//! like an endless tie, so the number of rounds is limited.

use crate::round::{NodeReply, NodeSet, Nodes};
use std::time::Duration;

/// After this many rounds, a request retries only if a node has notified it and the lock is free on a majority.
const ROUNDS: u8 = 8;

/// The hard limit on the rounds of one non-blocking acquire.
const MOST_ROUNDS: u8 = 12;

/// The tie-breaking state of a non-blocking acquire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tie {
    pub(super) rounds: u8,
    /// The nodes that granted the lock in the latest round.
    pub(super) granted: NodeSet,
    /// The nodes that refused the lock in the latest round.
    pub(super) refused: NodeSet,
    /// The nodes whose replies in the latest round are outstanding.
    pub(super) outstanding: NodeSet,
}

/// The next action after a refused round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Give up: another client holds the lock or is ahead of this request, or the limit on rounds is reached.
    Busy,
    /// Wait for the outstanding replies, because one of those nodes may have voted for this request.
    Listen,
    /// Retry after at most this pause.
    Again(Duration),
}

impl Tie {
    /// Counts a new round, and forgets the replies to the previous one.
    pub fn begin(&mut self, nodes: Nodes) {
        *self = Self {
            rounds: self.rounds.saturating_add(1),
            outstanding: (0..nodes.count()).collect(),
            ..Self::default()
        };
    }

    /// Whether the latest round is a retry. A non-blocking acquire asks the nodes to queue it only when it retries.
    pub fn is_repeated(&self) -> bool {
        self.rounds > 1
    }

    /// Records a node's reply to the latest round's vote.
    pub fn replied(&mut self, node: usize, reply: NodeReply) {
        self.outstanding.remove(node);
        match reply {
            NodeReply::Granted(_) => self.granted.insert(node),
            NodeReply::Refused => self.refused.insert(node),
            _ => {}
        }
    }

    /// Whether the request may be in the queue of `node`. In the first round, a node that refuses the `VOTE` does not
    /// queue the request.
    pub fn may_have_place(&self, node: usize) -> bool {
        self.is_repeated() || !self.refused.contains(node)
    }

    /// Returns the nodes that the round should stop waiting for. If a majority has voted, but too few in favour, and
    /// all the remaining nodes are in `down`, the round need not wait for them.
    ///
    /// From round number `ROUNDS` on, returns the empty set. The request is then about to give up, so it waits in case
    /// a node in `down` has recovered.
    pub fn not_worth_waiting_for(&self, nodes: Nodes, down: NodeSet) -> NodeSet {
        let (granted, majority) = (self.granted.count(), nodes.majority());
        let is_divided = granted < majority && granted + self.refused.count() >= majority;
        if is_divided && self.rounds < ROUNDS && self.outstanding.is_within(down) {
            self.outstanding
        } else {
            NodeSet::default()
        }
    }

    /// Decides whether to retry, wait for more replies or give up, after a round has failed to acquire the lock.
    ///
    /// `down` is the set of nodes from which no reply is expected. `has_turn` is true if the lock is free on a
    /// majority, and a node has notified the request of a free lock since the round began.
    pub fn next(&self, down: NodeSet, has_turn: bool) -> Next {
        if has_turn && self.rounds < MOST_ROUNDS {
            Next::Again(Duration::ZERO)
        } else if self.rounds >= ROUNDS {
            Next::Busy
        } else if self.granted.count() > 0 {
            // Exponential backoff: 0, 2, 6, 14 ms and so on. The first retry needs no pause, because its purpose is to
            // put the request into the nodes' queues.
            let ms = (1 << self.rounds) - 2;
            Next::Again(Duration::from_millis(ms))
        } else if self.outstanding.is_within(down) {
            Next::Busy
        } else {
            Next::Listen
        }
    }
}
