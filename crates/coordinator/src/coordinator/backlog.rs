//! The bounded list of messages that one node has missed. [`resend`](super::resend) fills and drains it.

use super::job::Job;
use super::running::RoundId;
use lock::fence::Token;
use quorum::round::Message;
use std::collections::{BTreeMap, HashMap};
use std::mem;
use std::rc::Rc;

/// The maximum number of queued messages. It is a fifth of the ended attempts that a node remembers.
const CAPACITY: usize = 2_000;

/// Messages for longer keys are dropped, which bounds the list in bytes too.
const MAX_KEY_BYTES: usize = 4_096;

/// The maximum number of resent messages without a reply. Renewals share the connection and must not queue behind many.
const MAX_IN_FLIGHT: usize = 32;

/// A message that removes a finished hold from a node.
#[derive(Clone)]
pub(super) struct Cleanup {
    pub(super) round: RoundId,
    pub(super) job: Rc<Job>,
    pub(super) message: Message,
    /// When the hold was granted: its token, or the time of the message if the token is unknown.
    pub(super) granted: Token,
}

/// The cleanups that one node has not acknowledged.
#[derive(Default)]
pub(super) struct Backlog {
    /// Sent once and timed out, on a connection that may still deliver the reply.
    pub(super) overdue: HashMap<RoundId, Cleanup>,
    /// Waiting to be resent, earliest grant first.
    queued: BTreeMap<(Token, RoundId), Cleanup>,
    /// Resent, and waiting for the reply.
    pub(super) in_flight: HashMap<RoundId, Cleanup>,
    dropped: u64,
}

impl Backlog {
    /// Queues a cleanup. A full list drops the latest grant: the node has most likely missed that vote too.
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

    /// Returns the next cleanup to resend and marks it as in flight, unless too many are.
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

    /// Copies the list after a settings change. Everything is queued, since the new connection gets no old replies.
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
