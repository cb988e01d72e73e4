//! The inputs and outputs of a round: requests, messages, replies and outcomes.

use super::nodes::Nodes;
use crate::attempt::Attempt;
use lock::lease::Ttl;
use lock::time::MonotonicMillis;
use lock::token::Token;

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Acquire the lock, with this token or a higher one.
    Acquire {
        ttl: Ttl,
        /// The proposed fencing token, a timestamp in microseconds.
        token: Token,
        /// The id of this round. Each retry of the request gets a new one.
        attempt: Attempt,
    },
    /// Renew the lease for at least `ttl` from now. If `token` is given, the hold must have it.
    Renew { ttl: Ttl, token: Option<Token> },
    /// Release the lock. If `token` is given, the hold must have it.
    ///
    /// Without a token, a delayed message can end a later hold of the same owner. So clients must either pass the token
    /// or use a new owner for each hold.
    Release { token: Option<Token> },
}

impl Request {
    /// The length of the lease that the request asks for.
    pub(super) fn ttl(&self) -> Option<Ttl> {
        match *self {
            Self::Acquire { ttl, .. } | Self::Renew { ttl, .. } => Some(ttl),
            Self::Release { .. } => None,
        }
    }

    /// The message that begins the round.
    pub(super) fn message(&self) -> Message {
        match *self {
            Self::Acquire { token, attempt, .. } => Message::Vote { token, attempt },
            Self::Renew { token, .. } => Message::Renew { token },
            Self::Release { token } => Message::Release { token },
        }
    }

    /// Replaces a reply of the wrong kind for this request with [`NodeReply::Failed`].
    pub(super) fn fitting(&self, reply: NodeReply) -> NodeReply {
        let fits = match reply {
            NodeReply::Granted(_) | NodeReply::Refused => matches!(self, Self::Acquire { .. }),
            NodeReply::Renewed { .. } => matches!(self, Self::Renew { .. }),
            NodeReply::Released(_) => matches!(self, Self::Release { .. }),
            NodeReply::NotYours | NodeReply::NoLock { .. } => !matches!(self, Self::Acquire { .. }),
            NodeReply::Failed | NodeReply::Unknown => true,
        };
        if fits { reply } else { NodeReply::Failed }
    }
}

/// A message to a node. The round's caller adds the key, owner, mode and `ttl` as needed when it builds the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// Grant the lock, under this token or a higher one.
    Vote { token: Token, attempt: Attempt },
    /// Change the token of this attempt's hold from `from` to `to`.
    Settle {
        attempt: Attempt,
        from: Token,
        to: Token,
    },
    /// Release the hold that this attempt (acquire round) created, for example because the round failed.
    Unvote { attempt: Attempt },
    /// Restart the lease.
    Renew { token: Option<Token> },
    /// Restore the majority's hold on a node that reported it missing, if less than `within` milliseconds have passed
    /// since `at`.
    Relock {
        token: Token,
        attempt: Attempt,
        /// The node's monotonic time when it reported the lock missing.
        at: MonotonicMillis,
        within: u64,
    },
    /// End the hold.
    Release { token: Option<Token> },
}

/// A node's reply. A reply of the wrong kind for its message counts as [`Failed`](Self::Failed).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NodeReply {
    /// The attempt holds the lock on this node, with this token.
    Granted(Token),
    /// The node did not grant the lock. For example, another owner holds it or is ahead in the queue, or the hold that
    /// a `SETTLE` refers to is gone.
    Refused,
    /// The hold with this token and attempt was renewed.
    Renewed { token: Token, attempt: Attempt },
    /// The hold of this attempt was released.
    Released(Attempt),
    /// Another owner holds the lock, or this owner's hold has another token or was not acquired through a quorum.
    NotYours,
    /// The lock is free on this node. A renewal also gets this reply if only other readers hold it.
    NoLock {
        /// The node's monotonic time. A [`Message::Relock`] sends it back, so that the node can reject a late one. For
        /// a release, this field is 0.
        at: MonotonicMillis,
    },
    /// The message was not sent, or the node returned an error or an unexpected reply.
    Failed,
    /// No reply arrived, for example because of a timeout or a broken connection. The node may have executed the
    /// message, or may still do so.
    Unknown,
}

impl NodeReply {
    /// Whether this reply required a write on the node.
    pub fn is_stored(self) -> bool {
        matches!(
            self,
            Self::Granted(_) | Self::Renewed { .. } | Self::Released(_)
        )
    }
}

/// The number of nodes for each kind of reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Nodes that executed the request. For a renewal or release, the largest group that names the same hold.
    pub agreed: usize,
    /// Nodes that gave a valid reply but are not counted in `agreed`.
    pub refused: usize,
    /// Nodes that gave [`NodeReply::Failed`].
    pub failed: usize,
    /// Nodes whose result is [`NodeReply::Unknown`], or that had not replied by the round's deadline.
    pub unknown: usize,
    /// Nodes whose replies are still outstanding.
    pub outstanding: usize,
}

impl Counts {
    /// How many nodes there are.
    pub fn all(self) -> usize {
        self.agreed + self.refused + self.failed + self.unknown + self.outstanding
    }

    /// The outcome of a renewal or release without a majority, or `None` if more replies are needed to decide.
    /// `is_others` means that a node replied [`NodeReply::NotYours`].
    pub(super) fn without_majority(self, nodes: Nodes, is_others: bool) -> Option<Outcome> {
        let majority = nodes.majority();
        let unclear = self.agreed + self.failed + self.unknown;
        if unclear + self.outstanding < majority {
            Some(if is_others {
                Outcome::NotYours
            } else {
                Outcome::NoLock
            })
        } else if self.agreed + self.outstanding < majority && unclear >= majority {
            Some(Outcome::NoQuorum(self))
        } else {
            None
        }
    }
}

/// The result of a round, for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client holds the lock for `validity` milliseconds from now, at least 1.
    Acquired { token: Token, validity: u64 },
    /// A majority replied, but too few granted the lock, usually because others hold it or are competing for it. A
    /// round that was [withdrawn](super::Round::withdraw) has this outcome even if a majority granted the lock. The
    /// attempt's votes are undone, and a retry may succeed.
    NotAcquired,
    /// The client keeps the lock for `validity` milliseconds from now, at least 1.
    Renewed { token: Token, validity: u64 },
    /// A majority ended the hold.
    Released,
    /// The client does not hold the lock on a majority, and at least one node replied [`NodeReply::NotYours`].
    NotYours,
    /// The client does not hold the lock on a majority, and no node has replied [`NodeReply::NotYours`] so far.
    NoLock,
    /// Too many nodes failed or timed out, or the `ttl` ran out before a majority agreed. After a failed renewal, the
    /// client can still rely on its lock for as long as an earlier reply said.
    NoQuorum(Counts),
}

/// An action for the caller of a round to execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send a message to the node of this index.
    Send { node: usize, message: Message },
    /// The round is decided: reply to the client, or retry a failed acquire. Occurs at most once per round.
    Reply(Outcome),
}
