//! The bounded list of `UNVOTE` and `END` messages that one node may have missed. [`resend`](super::resend) fills and
//! drains it.

use super::running::RoundId;
use crate::job::Job;
use lock::token::Token;
use quorum::round::Message;
use std::collections::{BTreeMap, HashMap};
use std::mem;
use std::rc::Rc;

/// The maximum number of queued messages. A node remembers its last 10,000 ended acquire attempts, so that it can
/// refuse a `VOTE` that arrives late. Each resent message can evict one of those entries, so the limit is kept well
/// below that number.
const CAPACITY: usize = 2_000;

/// A message whose key is longer than this is not queued. That limits the memory that a backlog can use.
const MAX_KEY_BYTES: usize = 4_096;

/// The maximum number of resent messages that await a reply. It is small so that renewals, which share the connection,
/// are not delayed.
const MAX_IN_FLIGHT: usize = 32;

/// A message that removes a finished hold from a node.
#[derive(Clone)]
pub(super) struct Cleanup {
    pub(super) round: RoundId,
    pub(super) job: Rc<Job>,
    pub(super) message: Message,
    /// The approximate time of the grant, by which the backlog is ordered. If `job` is a release with a token, this is
    /// that token, since tokens are timestamps. Otherwise it is the time at which this entry was created.
    pub(super) granted: Token,
}

/// The `UNVOTE` and `END` messages that a node may have missed, kept for resending. Each node has its own backlog.
#[derive(Default)]
pub(super) struct Backlog {
    /// Messages whose first try has timed out. Their replies may still arrive, so they are not resent yet.
    pub(super) overdue: HashMap<RoundId, Cleanup>,
    /// Releases with a token whose replies are overdue. They are resent only if the link discards them.
    pub(super) overdue_releases: HashMap<RoundId, Cleanup>,
    /// Messages that wait to be resent, earliest grant first.
    queued: BTreeMap<(Token, RoundId), Cleanup>,
    /// Messages that have been resent and await a reply.
    pub(super) in_flight: HashMap<RoundId, Cleanup>,
    dropped: u64,
}

impl Backlog {
    /// Queues a message for resending, unless its key is too long. If the queue overflows, drops the message with the
    /// latest `granted` time. The node was probably already down when that lock was granted, and so never stored it.
    pub(super) fn push(&mut self, cleanup: Cleanup) {
        if cleanup.job.key.len() > MAX_KEY_BYTES {
            self.dropped += 1;
            return;
        }
        self.queued
            .insert((cleanup.granted, cleanup.round), cleanup);
        if self.queued.len() > CAPACITY {
            self.queued.pop_last();
            self.dropped += 1;
        }
    }

    /// Returns the next message to resend, and marks it as in flight. Returns `None` if none is queued or
    /// `MAX_IN_FLIGHT` is reached.
    pub(super) fn start_next(&mut self) -> Option<Cleanup> {
        if self.in_flight.len() >= MAX_IN_FLIGHT {
            return None;
        }
        let (_, cleanup) = self.queued.pop_first()?;
        self.in_flight.insert(cleanup.round, cleanup.clone());
        Some(cleanup)
    }

    /// Returns the number of cleanups dropped since the last call.
    pub(super) fn take_dropped(&mut self) -> u64 {
        mem::take(&mut self.dropped)
    }

    /// Copies the backlog for a new coordinator after a settings change. Messages that await a reply are queued again,
    /// because their replies will not arrive on the new connection.
    pub(super) fn requeued(&self) -> Self {
        let mut backlog = Self {
            queued: self.queued.clone(),
            dropped: self.dropped,
            ..Self::default()
        };
        for cleanup in self.overdue.values().chain(self.in_flight.values()) {
            backlog.push(cleanup.clone());
        }
        backlog
    }
}
