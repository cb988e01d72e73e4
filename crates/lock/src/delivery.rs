//! Answers to blocked clients, and grants on their way to them.
//!
//! A connection can close after its request was granted and before it is told. Then the hold is
//! returned, and goes to the next in line.

use super::fence::Token;
use super::name::{LockName, Locks};
use super::record::{OwnerBuf, RequestId, RequestIdBuf};
use super::refusal::Refusal;
use super::unclaimed::Rank;
use std::cell::Cell;
use std::rc::Rc;

/// What a blocked client is answered.
#[derive(Debug)]
pub enum Answer {
    /// It has the lock.
    Granted(Grant),
    /// Its time is over.
    InVain,
    /// Its time is over, and its place in the queue is kept.
    Queued,
    Refused(Refusal),
}

/// A grant to a waiting request: a hold of one lock, or of several under one token.
#[derive(Debug)]
pub struct Grant {
    pub owner: OwnerBuf,
    pub token: Token,
    pub(super) locks: Locks,
    pub(super) request: Option<RequestIdBuf>,
    /// For a request that may ask again: how many milliseconds its place is kept, and its rank.
    pub(super) place: Option<(u64, Rank)>,
    pub(super) claim: Claim,
}

impl Grant {
    /// The client has been told.
    pub fn was_told(&self) {
        self.claim.0.set(true);
    }
}

/// Whether any of the clients of a hold has been told. A request that was sent twice has one hold
/// and two clients, and the hold is returned only when both are gone.
#[derive(Clone, Debug, Default)]
pub(super) struct Claim(Rc<Cell<bool>>);

impl Claim {
    /// For a hold that a client may know of already, and that is therefore never returned.
    pub(super) fn told() -> Self {
        Self(Rc::new(Cell::new(true)))
    }

    /// Whether this was the last client that could be told, and none was.
    fn is_void(&self) -> bool {
        Rc::strong_count(&self.0) == 1 && !self.0.get()
    }
}

/// A hold whose client disconnected before it was told.
#[derive(Debug)]
pub(super) struct Undelivered {
    pub(super) lock: LockName,
    pub(super) owner: OwnerBuf,
    pub(super) token: Token,
    pub(super) request: Option<RequestIdBuf>,
    pub(super) place: Option<(u64, Rank)>,
}

/// Grants whose clients have not been told yet. The server does so before it sleeps again.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    count: usize,
    /// Requests that were sent again in the meantime, and were told of the grant.
    repeated: Vec<(Token, RequestIdBuf)>,
}

impl InFlight {
    /// One more grant is on its way.
    pub(super) fn add(&mut self) {
        self.count += 1;
    }

    /// A copy of a request was told of the grant. So the grant counts as delivered, even if the
    /// first answer was on its way to a closed connection.
    pub(super) fn repeat(&mut self, token: Token, request: RequestId<'_>) {
        if self.count > 0 {
            self.repeated.push((token, request.into()));
        }
    }

    /// A grant was delivered, or its client is gone. Returns the hold that must be returned.
    pub(super) fn remove(&mut self, grant: Grant) -> impl Iterator<Item = Undelivered> {
        let is_repeated = grant.request.as_ref().is_some_and(|request| {
            self.repeated
                .iter()
                .any(|(token, other)| *token == grant.token && other == request)
        });
        self.count = self.count.saturating_sub(1);
        if self.count == 0 {
            self.repeated.clear();
        }
        let is_lost = grant.claim.is_void() && !is_repeated;
        let Grant {
            owner,
            token,
            locks,
            request,
            place,
            ..
        } = grant;
        let locks = if is_lost { locks } else { Locks::new() };
        locks.into_iter().map(move |lock| Undelivered {
            lock,
            owner: owner.clone(),
            token,
            request: request.clone(),
            place,
        })
    }
}
