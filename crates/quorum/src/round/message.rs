//! What a client asks for, what nodes are sent and answer, and what the client is told.

use super::nodes::Nodes;
use crate::attempt::Attempt;
use lock::fence::Token;
use lock::lease::Ttl;
use lock::time::SteadyMillis;

/// What a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// The lock, under this token or a higher one.
    Acquire {
        ttl: Ttl,
        /// The coordinator's time, as a token that it would mint.
        token: Token,
        /// A new attempt, also when a request is tried again.
        attempt: Attempt,
    },
    /// A lease of `ttl` from now. A token names the grant that must hold the lock.
    Renew { ttl: Ttl, token: Option<Token> },
    /// The end of the hold. A token names the grant that must hold the lock.
    ///
    /// Without a token, a message that comes late can end a later hold of the same owner. So either the token is
    /// known, or each hold has another owner.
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

    /// Replaces an answer that does not fit the first message by [`Answer::Failed`].
    pub(super) fn fitting(&self, answer: Answer) -> Answer {
        let fits = match answer {
            Answer::Granted(_) | Answer::Refused => matches!(self, Self::Acquire { .. }),
            Answer::Renewed { .. } => matches!(self, Self::Renew { .. }),
            Answer::Released(_) => matches!(self, Self::Release { .. }),
            Answer::NotYours | Answer::NoLock { .. } => !matches!(self, Self::Acquire { .. }),
            Answer::Failed | Answer::Unknown => true,
        };
        if fits { answer } else { Answer::Failed }
    }
}

/// What is sent to a node, beside the key, the owner, the mode and the `ttl` of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// Grant the lock, under this token or a higher one.
    Vote { token: Token, attempt: Attempt },
    /// The hold that you granted to this attempt under `from` has the token `to`.
    Settle {
        attempt: Attempt,
        from: Token,
        to: Token,
    },
    /// The attempt has failed: release what it holds.
    Unvote { attempt: Attempt },
    /// Start the lease again.
    Renew { token: Option<Token> },
    /// A majority holds the lock under this token, and you said that it is missing. Grant it, if less than `within`
    /// milliseconds have passed since `at`.
    Relock {
        token: Token,
        attempt: Attempt,
        /// The time that the node itself gave.
        at: SteadyMillis,
        within: u64,
    },
    /// End the hold.
    Release { token: Option<Token> },
}

/// What a node answered. An answer that does not fit the message counts as [`Failed`](Self::Failed).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The attempt holds the lock there under this token.
    Granted(Token),
    /// Somebody else holds the lock there or is before this client in the queue, or the hold is gone.
    Refused,
    /// The lease has started again. The hold has this token and came about by this attempt.
    Renewed { token: Token, attempt: Attempt },
    /// The hold that this attempt brought about has ended.
    Released(Attempt),
    /// Somebody else holds the lock there, or the owner holds it by another grant.
    NotYours,
    /// Nobody holds the lock there. A renewal also gets this answer if only other readers do.
    NoLock {
        /// The time of the node's own monotonic clock.
        at: SteadyMillis,
    },
    /// An error. The node has certainly done nothing.
    Failed,
    /// No answer in time. The node may have done what it was asked for, or may still do it.
    Unknown,
}

impl Answer {
    /// Whether the node had to write something before it said so.
    pub fn is_stored(self) -> bool {
        matches!(
            self,
            Self::Granted(_) | Self::Renewed { .. } | Self::Released(_)
        )
    }
}

/// How many nodes gave which kind of answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// They did what was asked for. Of renewals: as many as agree on a hold.
    pub agreed: usize,
    /// They answered, and did not do it.
    pub refused: usize,
    /// [`Answer::Failed`].
    pub failed: usize,
    /// [`Answer::Unknown`], or no answer before the validity was used up.
    pub unknown: usize,
    /// They were still to answer when that no longer mattered.
    pub unheard: usize,
}

impl Counts {
    /// How many nodes there are.
    pub fn all(self) -> usize {
        self.agreed + self.refused + self.failed + self.unknown + self.unheard
    }

    /// What a renewal or release comes to on which no majority agrees; `None` while nodes that were not heard can
    /// change that. `is_others` says that somebody else was found to hold the lock.
    pub(super) fn without_majority(self, nodes: Nodes, is_others: bool) -> Option<Outcome> {
        let majority = nodes.majority();
        let unclear = self.agreed + self.failed + self.unknown;
        if unclear + self.unheard < majority {
            Some(if is_others {
                Outcome::NotYours
            } else {
                Outcome::NoLock
            })
        } else if self.agreed + self.unheard < majority && unclear >= majority {
            Some(Outcome::NoQuorum(self))
        } else {
            None
        }
    }
}

/// What the client is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client holds the lock for so many milliseconds from now, at least 1.
    Acquired { token: Token, validity: u64 },
    /// A majority answered, and some refused: others hold the lock, or ask for it at the same time. Nothing is left of
    /// the attempt but what expires by itself. Another one may succeed after a random delay.
    NotAcquired,
    /// The client holds the lock for so many milliseconds from now, at least 1.
    Renewed { token: Token, validity: u64 },
    /// A majority ended the hold.
    Released,
    /// No majority has such a hold, and somebody else was found to hold the lock.
    NotYours,
    /// No majority has such a hold.
    NoLock,
    /// So many nodes failed or did not answer in time that there was no majority, or that nobody knows whether there
    /// was. What a client was told before stays true.
    NoQuorum(Counts),
}

/// What the caller has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send a message to the node of this index.
    Send { node: usize, message: Message },
    /// Tell the client. This comes once in each round, unless the client has gone before.
    Answer(Outcome),
}
