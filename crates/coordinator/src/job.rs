//! Client requests and their results.

use lock::engine::Timeout;
use lock::lease::Ttl;
use lock::token::Token;
use quorum::attempt::Attempt;
use quorum::info::NodeInfo;
use quorum::reasons::NodeFailure;
use quorum::round::{Nodes, Outcome};
use std::cell::RefCell;
use std::time::Duration;

/// Identifies a client request. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Number(pub(crate) u64);

/// A parsed client request.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) key: Vec<u8>,
    pub(crate) owner: Vec<u8>,
    pub(crate) task: Task,
    /// Whether the request is an acquire with `SHARED`.
    pub(crate) wants_share: bool,
    /// The holds that nodes reported as shared during a renewal, which must restore a missing hold in the right mode.
    /// The mode is kept per attempt, because a node outside the majority may have a stale hold of the same owner in the
    /// other mode.
    pub(crate) found_shares: RefCell<Vec<Attempt>>,
    /// Whether the reply includes the owner, because the server generated it.
    pub(crate) returns_owner: bool,
}

impl Job {
    /// Creates a job without `SHARED`, whose reply does not include the owner.
    pub(crate) fn new(key: &[u8], owner: &[u8], task: Task) -> Self {
        Self {
            key: key.to_vec(),
            owner: owner.to_vec(),
            task,
            wants_share: false,
            found_shares: RefCell::default(),
            returns_owner: false,
        }
    }

    /// Whether the hold of `attempt` is known to be shared.
    pub(crate) fn is_shared(&self, attempt: Attempt) -> bool {
        self.wants_share || self.found_shares.borrow().contains(&attempt)
    }
}

/// The operation of a [`Job`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    /// Acquire the lock. If `timeout` is set (`BLOCK`), the client waits while the lock is held.
    Acquire {
        ttl: Ttl,
        timeout: Option<Timeout>,
    },
    Renew {
        ttl: Ttl,
        token: Option<Token>,
    },
    Release {
        token: Option<Token>,
    },
    Info,
}

impl Task {
    /// The requested lease, for an acquire or a renewal.
    pub(crate) fn ttl(&self) -> Option<Ttl> {
        match *self {
            Self::Acquire { ttl, .. } | Self::Renew { ttl, .. } => Some(ttl),
            Self::Release { .. } | Self::Info => None,
        }
    }

    /// Whether the client waits for a lock that is not free.
    pub(crate) fn is_blocking(&self) -> bool {
        matches!(
            self,
            Self::Acquire {
                timeout: Some(_),
                ..
            }
        )
    }

    /// The pause before a waiter's next round: `delay`, capped at the rest of its timeout. `elapsed` is the age of the
    /// request. Returns `None` if the timeout has passed, or if the task is not a blocking acquire.
    pub(crate) fn pause(&self, elapsed: Duration, delay: Duration) -> Option<Duration> {
        let Self::Acquire { timeout, .. } = self else {
            return None;
        };
        match (*timeout)? {
            Timeout::Forever => Some(delay),
            // Do not pause beyond the client's timeout.
            Timeout::Millis(ms) => Duration::from_millis(ms.get())
                .checked_sub(elapsed)
                .filter(|left| !left.is_zero())
                .map(|left| left.min(delay)),
        }
    }
}

/// A finished request.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) number: Number,
    /// The owner, if the server chose it.
    pub(crate) owner: Option<Vec<u8>>,
    pub(crate) result: Finished,
}

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Finished {
    /// The outcome of the last round. For `NoQuorum`, the list names the nodes that failed.
    Round(Outcome, Vec<NodeFailure>),
    /// Each node's view of a lock, and its reason for not voting, if any.
    Info {
        infos: Vec<NodeInfo>,
        faults: Vec<Option<String>>,
        nodes: Nodes,
    },
    /// The list of nodes was emptied while the request waited.
    NoNodes,
}
