//! What a round knows about one node, and the follow-up message that this node needs.

use super::message::{Message, NodeReply, Step};
use crate::attempt::Attempt;
use lock::token::Token;

/// The state of one node in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Member {
    /// The node has not replied to the first message.
    Asked,
    /// The node granted a different token than the round chose, and has been sent `SETTLE` to change it.
    Settling,
    /// The round no longer waits for the node, and has recorded this result for it.
    Replied(NodeReply),
}

impl Member {
    /// The token that the node granted. `None` while the node is `Settling`.
    pub(super) fn granted(&self) -> Option<Token> {
        match self {
            Self::Replied(NodeReply::Granted(token)) => Some(*token),
            _ => None,
        }
    }

    /// Whether the node has granted the lock, or has yet to reply.
    pub(super) fn may_grant(&self) -> bool {
        !matches!(self, Self::Replied(_)) || self.granted().is_some()
    }

    /// The hold that the node renewed.
    pub(super) fn renewed(&self) -> Option<(Token, Attempt)> {
        match self {
            Self::Replied(NodeReply::Renewed { token, attempt }) => Some((*token, *attempt)),
            _ => None,
        }
    }

    /// If the node released a hold, returns the id of the round that had acquired it.
    pub(super) fn released(&self) -> Option<Attempt> {
        match self {
            Self::Replied(NodeReply::Released(attempt)) => Some(*attempt),
            _ => None,
        }
    }

    /// Returns the `UNVOTE` that removes this node's hold after a majority has released `attempt`. Returns `None` if
    /// the node has released that attempt too, or has not replied yet.
    pub(super) fn after_release(&self, node: usize, attempt: Attempt) -> Option<Step> {
        let is_left = matches!(self, Self::Replied(_)) && self.released() != Some(attempt);
        let message = Message::Unvote { attempt };
        is_left.then_some(Step::Send { node, message })
    }

    /// Returns the message, if any, that gives this node the same hold as the majority: `SETTLE` corrects its token,
    /// and `RELOCK` restores a missing hold. The majority's hold is valid for another `validity` milliseconds.
    pub(super) fn repair(
        &self,
        node: usize,
        token: Token,
        attempt: Attempt,
        validity: u64,
    ) -> Option<Step> {
        let settle = |from| {
            (from != token).then_some(Message::Settle {
                attempt,
                from,
                to: token,
            })
        };
        let message = match *self {
            Self::Replied(NodeReply::Granted(from)) => settle(from),
            Self::Replied(NodeReply::Renewed {
                token: from,
                attempt: renewed,
            }) if renewed == attempt => settle(from),
            Self::Replied(NodeReply::NoLock { at }) => Some(Message::Relock {
                token,
                attempt,
                at,
                within: validity,
            }),
            _ => None,
        }?;
        Some(Step::Send { node, message })
    }
}
