//! Replies to blocked clients, and tracking of grants until they are delivered.
//!
//! A connection can close between the grant and the reply. The engine then undoes the grant, so that the next waiter
//! can get the lock. A grant to a `QUEUE` request is kept for a while instead, since its client may reconnect and
//! retry.

use super::name::{LockName, LockNames};
use super::record::{OwnerBuf, RequestId, RequestIdBuf};
use super::refusal::Refusal;
use super::token::Token;
use super::unclaimed::QueueRank;
use std::cell::Cell;
use std::rc::Rc;

/// The reply to a blocked client.
#[derive(Debug)]
pub enum WaitResult {
    Granted(Grant),
    /// The request timed out or was withdrawn, and has left the queue.
    NotGranted,
    /// The client is unblocked without the lock, but its `QUEUE` request remains valid and can be retried.
    Queued,
    Refused(Refusal),
}

/// A grant to a waiting request: a hold of one lock, or of several under one token.
#[derive(Debug)]
pub struct Grant {
    pub owner: OwnerBuf,
    pub token: Token,
    pub(super) locks: LockNames,
    pub(super) request_id: Option<RequestIdBuf>,
    /// Set only for a `QUEUE` request: how many milliseconds its place in the queue is kept between retries, and the
    /// position that it had.
    pub(super) keep_ms_and_rank: Option<(u64, QueueRank)>,
    pub(super) receipt: DeliveryReceipt,
}

impl Grant {
    /// Records that the reply is being passed to a connected client, so that the grant is not undone.
    pub fn mark_delivered(&self) {
        self.receipt.0.set(true);
    }
}

/// A shared flag that records whether a grant reached any client. If the same request was sent on two connections, both
/// replies report the same hold and share this flag. The grant is undone only if neither reply is delivered.
#[derive(Clone, Debug, Default)]
pub(super) struct DeliveryReceipt(Rc<Cell<bool>>);

impl DeliveryReceipt {
    /// Creates a flag that is already set, for a hold that a client may know about and that must never be undone.
    pub(super) fn new_delivered() -> Self {
        Self(Rc::new(Cell::new(true)))
    }

    /// Whether this is the last reply that shares the receipt, and the grant has not been marked as delivered.
    fn is_last_and_undelivered(&self) -> bool {
        Rc::strong_count(&self.0) == 1 && !self.0.get()
    }
}

/// A hold whose grant reached no client, for example because the connection closed first.
#[derive(Debug)]
pub(super) struct UndeliveredHold {
    pub(super) lock: LockName,
    pub(super) owner: OwnerBuf,
    pub(super) token: Token,
    pub(super) request_id: Option<RequestIdBuf>,
    pub(super) keep_ms_and_rank: Option<(u64, QueueRank)>,
}

/// Tracks grants whose replies have not been sent yet. The server sends those replies before its event loop next
/// sleeps.
#[derive(Debug, Default)]
pub(super) struct InFlightGrants {
    count: usize,
    /// The grants that a retry received while `count` was above zero, by token and request id. The client knows of such
    /// a grant, so it must not be undone even if the original reply is never sent.
    received_by_retry: Vec<(Token, RequestIdBuf)>,
}

impl InFlightGrants {
    /// Counts one more pending reply.
    pub(super) fn add(&mut self) {
        self.count += 1;
    }

    /// Records that a retry received the grant. The grant then counts as delivered, even if the original connection has
    /// closed.
    pub(super) fn record_retry(&mut self, token: Token, request: RequestId<'_>) {
        if self.count > 0 {
            self.received_by_retry.push((token, request.into()));
        }
    }

    /// Stops tracking a grant. Returns its holds for undoing if no client has received the grant, and no other pending
    /// reply carries it.
    pub(super) fn finish_and_take_undelivered(
        &mut self,
        grant: Grant,
    ) -> impl Iterator<Item = UndeliveredHold> {
        let is_repeated = grant.request_id.as_ref().is_some_and(|request| {
            self.received_by_retry
                .iter()
                .any(|(token, other)| *token == grant.token && other == request)
        });
        self.count = self.count.saturating_sub(1);
        if self.count == 0 {
            self.received_by_retry.clear();
        }
        let is_lost = grant.receipt.is_last_and_undelivered() && !is_repeated;
        let Grant {
            owner,
            token,
            locks,
            request_id: request,
            keep_ms_and_rank: place,
            ..
        } = grant;
        let locks = if is_lost { locks } else { LockNames::new() };
        locks.into_iter().map(move |lock| UndeliveredHold {
            lock,
            owner: owner.clone(),
            token,
            request_id: request.clone(),
            keep_ms_and_rank: place,
        })
    }
}
