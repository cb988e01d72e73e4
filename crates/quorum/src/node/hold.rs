//! How a node handles `EXTEND` (renew a lease), `END` (release a hold) and `UNVOTE` (undo a vote).

use super::queue::Waiter;
use super::vote::{is_by, later};
use super::{Found, Memory};
use crate::attempt::Attempt;
use lock::lease::{Deadline, Ttl};
use lock::record::{Owner, RequestId};
use lock::rules::{Layout, LockState, StateAfterRelease};
use lock::time::MonotonicMillis;
use lock::token::Token;

/// The result of a renewal.
#[derive(Debug, PartialEq, Eq)]
pub enum Extended {
    /// The lease is renewed. Carries the hold's token and attempt, and the deadline that the caller must write (`None`
    /// for no expiry).
    Until(Token, Attempt, Option<Deadline>),
    /// Another owner holds the lock exclusively, or this owner's hold has another token or was not acquired through a
    /// quorum.
    NotYours,
    /// The owner's hold is missing on this node: the lock is free, or only other readers hold it. The value is the
    /// node's monotonic time. The coordinator sends it back when it restores the hold with `RELOCK`, so that the node
    /// can reject that message if it arrives too late.
    NoLock(MonotonicMillis),
}

/// The result of releasing a hold on this node (`END`).
#[derive(Debug, PartialEq, Eq)]
pub enum PartEnded {
    /// The hold with this token and attempt has ended, including its re-entries.
    By(Token, Attempt, StateAfterRelease),
    /// Another owner holds the lock, or this owner's hold has another token or was not acquired through a quorum.
    NotYours,
    /// Nobody holds the lock.
    NoLock,
}

/// Identifies the hold to renew or release.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'a> {
    pub owner: Owner<'a>,
    /// The token that the hold must have, if the message names one.
    pub token: Option<Token>,
    /// The request id of the owner's share, if it has one.
    pub of_share: Option<RequestId<'a>>,
}

impl Memory {
    /// Undoes a vote. If the attempt held the lock, returns its token and the lock's remaining state.
    ///
    /// `waiter` describes the request that made the attempt. A `keep_ms` of 0 removes that request from the queue. Any
    /// other value means that it is still waiting, so it is queued if its hold is released here. It is not notified of
    /// this release, because its coordinator already knows from the vote that the lock is available on this node.
    pub(crate) fn unvote(
        &mut self,
        found: &Found<'_>,
        owner: Owner<'_>,
        attempt: Attempt,
        waiter: Option<&Waiter>,
    ) -> Option<(Option<Token>, StateAfterRelease)> {
        let now = found.now.monotonic.as_millis();
        self.promises.end(attempt);
        let ended = Self::part_of(found.state, owner, attempt);
        match waiter {
            Some(waiter) if waiter.keep_ms == 0 => self.queue.leave(&waiter.place),
            Some(waiter) if ended.is_some() => {
                self.queue
                    .join(waiter, owner, found.state.is_shared(), true, now);
            }
            _ => {}
        }
        if ended.is_some() {
            self.freed(now);
        } else {
            self.notify_next(found);
        }
        ended
    }

    /// If `owner` holds the lock through `attempt`, returns the hold's token and what remains of the lock without it.
    fn part_of(
        state: &LockState<'_>,
        owner: Owner<'_>,
        attempt: Attempt,
    ) -> Option<(Option<Token>, StateAfterRelease)> {
        match state {
            LockState::Free => None,
            LockState::Exclusive(hold) => match hold.layout {
                Layout::Module { token, request }
                    if hold.is_held_by(owner) && is_by(request, attempt) =>
                {
                    Some((Some(token), StateAfterRelease::Free))
                }
                _ => None,
            },
            LockState::Shared(shares) => {
                let own = shares.own_share.filter(|own| own.has_same_request_id)?;
                Some((own.token, StateAfterRelease::OtherShares))
            }
        }
    }

    /// Decides a renewal.
    ///
    /// If only other readers hold the lock, the result is `NoLock`, so that the coordinator restores the owner's share
    /// beside theirs. `EXTEND` does not name a mode, so a writer gets `NoLock` too, but [`relock`](Self::relock) then
    /// refuses to restore its hold.
    pub(crate) fn extend(&mut self, found: &Found<'_>, holder: &Holder<'_>, ttl: Ttl) -> Extended {
        let is_missing = match found.state {
            LockState::Free => true,
            LockState::Shared(shares) => shares.own_share.is_none(),
            LockState::Exclusive(_) => false,
        };
        if is_missing {
            return Extended::NoLock(found.now.monotonic.as_millis());
        }
        let is_shared = found.state.is_shared();
        match holder.part(found.state) {
            Some((token, attempt, deadline)) => {
                let now = found.now.monotonic.as_millis();
                self.promises.make(attempt, is_shared, ttl, now);
                let deadline = later(deadline, ttl, is_shared, found.now.wall);
                Extended::Until(token, attempt, deadline)
            }
            None => Extended::NotYours,
        }
    }

    /// Decides a release. If the hold matches `holder`, ends it and notifies the waiters whose turn it is.
    pub(crate) fn end(&mut self, found: &Found<'_>, holder: &Holder<'_>) -> PartEnded {
        let remainder = match found.state {
            LockState::Free => return PartEnded::NoLock,
            LockState::Exclusive(_) => StateAfterRelease::Free,
            LockState::Shared(_) => StateAfterRelease::OtherShares,
        };
        match holder.part(found.state) {
            Some((token, attempt, _)) => {
                self.promises.end(attempt);
                self.freed(found.now.monotonic.as_millis());
                PartEnded::By(token, attempt, remainder)
            }
            None => PartEnded::NotYours,
        }
    }
}

impl Holder<'_> {
    /// The token, attempt and deadline of the matching hold. `None` if there is none, or it was not acquired through a
    /// quorum.
    fn part(&self, state: &LockState<'_>) -> Option<(Token, Attempt, Option<Deadline>)> {
        let request = match state {
            LockState::Free => None,
            LockState::Exclusive(hold) => match hold.layout {
                Layout::Module { request, .. } => request,
                Layout::Plain | Layout::Hash => None,
            },
            LockState::Shared(_) => self.of_share,
        };
        let own = state
            .hold_of(self.owner)
            .filter(|own| own.matches_token_if_given(self.token))?;
        let attempt = request.and_then(Attempt::of_request)?;
        Some((own.token?, attempt, own.deadline))
    }
}
