//! How a node handles `VOTE` (grant a lock), `SETTLE` (change a hold's token) and `RELOCK` (restore a missing hold).

use super::queue::Waiter;
use super::{Found, Memory};
use crate::attempt::{Attempt, AttemptId};
use lock::lease::{Deadline, Ttl};
use lock::permits::Permits;
use lock::record::{Owner, Record, RequestId};
use lock::rules::{
    Acquire, GrantWrite, Layout, LockState, Mode, RecordWrite, grant_write_with_token,
    lease_deadline,
};
use lock::time::{MonotonicMillis, UnixMicros};
use lock::token::{Token, TokenGenerator};

/// The arguments that `VOTE`, `SETTLE` and `RELOCK` have in common.
#[derive(Clone, Copy, Debug)]
pub struct Ballot<'a> {
    pub owner: Owner<'a>,
    pub ttl: Ttl,
    pub(super) attempt: Attempt,
    id: AttemptId,
    is_shared: bool,
}

impl<'a> Ballot<'a> {
    pub fn new(owner: Owner<'a>, ttl: Ttl, attempt: Attempt, is_shared: bool) -> Self {
        Self {
            owner,
            ttl,
            attempt,
            id: attempt.id(),
            is_shared,
        }
    }

    /// Converts these arguments into an ordinary single-server acquire, with the attempt as its request id.
    pub fn as_acquire(&self) -> Acquire<'_> {
        Acquire {
            owner: self.owner,
            ttl: self.ttl,
            request_id: self.id.as_request(),
            mode: if self.is_shared {
                Mode::SHARED
            } else {
                Mode::Exclusive { reentrant: false }
            },
            replayed_token: None,
        }
    }

    /// This attempt's existing hold, if it has the requested mode.
    fn hold(&self, state: &LockState<'_>) -> Option<Held> {
        match state {
            LockState::Exclusive(hold) if !self.is_shared && hold.is_held_by(self.owner) => {
                let Layout::Module { token, request } = hold.layout else {
                    return None;
                };
                is_by(request, self.attempt).then_some(Held {
                    token,
                    deadline: hold.deadline,
                    holds: hold.hold_count,
                })
            }
            LockState::Shared(shares) if self.is_shared => {
                let own = shares.own_share.filter(|own| own.has_same_request_id)?;
                Some(Held {
                    token: own.token?,
                    deadline: Some(own.deadline),
                    holds: 1,
                })
            }
            _ => None,
        }
    }

    /// The deadline of `held` if its lease restarts now. It is never earlier than the current one. `None` means no
    /// expiry.
    fn again(&self, held: &Held, now: UnixMicros) -> Option<Deadline> {
        later(held.deadline, self.ttl, self.is_shared, now)
    }
}

/// The hold that an attempt (one acquire round) already has on this node.
struct Held {
    token: Token,
    deadline: Option<Deadline>,
    holds: u64,
}

/// Whether `request` is the id of `attempt`.
pub(super) fn is_by(request: Option<RequestId<'_>>, attempt: Attempt) -> bool {
    request.and_then(Attempt::of_request) == Some(attempt)
}

/// Returns `deadline` or the end of a lease of `ttl` from now, whichever is later. `None` means no expiry.
pub(super) fn later(
    deadline: Option<Deadline>,
    ttl: Ttl,
    is_shared: bool,
    now: UnixMicros,
) -> Option<Deadline> {
    let lease = lease_deadline(is_shared, ttl, now.as_millis());
    deadline.map(|deadline| deadline.max(lease))
}

/// The result of `VOTE`, `SETTLE` or `RELOCK`.
#[derive(Debug, PartialEq, Eq)]
pub enum Voted {
    /// Granted with this token. The caller must apply the `GrantWrite`.
    Granted(Token, GrantWrite),
    /// The attempt already holds the lock. The caller must write this deadline (`None` for no expiry).
    Kept(Token, Option<Deadline>),
    /// The attempt's hold gets this new token. The caller must apply the `GrantWrite`.
    Settled(Token, GrantWrite),
    /// Nothing is granted, for example because the lock is held, another waiter is ahead, or the message came too late.
    Refused,
    /// The fencing tokens have reached their maximum, so no higher one can be granted.
    NoTokenLeft,
}

/// The period in which a node accepts a `RELOCK`, the message that restores a hold which the node reported missing.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    /// The start of the period by the node's monotonic clock, normally when the node reported the lock as missing.
    pub at: MonotonicMillis,
    /// The length of the period, in milliseconds.
    pub within: u64,
}

impl Window {
    /// Whether less than `within` milliseconds have passed since `at`, so that the hold may still be restored. After
    /// that, another owner may have the lock. Also returns false if `at` is in the future, which can happen if it was
    /// read before a reboot reset the monotonic clock.
    fn is_open(&self, now: MonotonicMillis) -> bool {
        let passed = now.0.checked_sub(self.at.0);
        passed.is_some_and(|passed| passed < self.within)
    }
}

impl Memory {
    /// Decides a vote. A grant gets `token`, raised if necessary above the lock's earlier tokens on this node. A
    /// duplicate vote restarts the lease.
    ///
    /// A refused `waiter` joins the queue, unless its attempt has already ended (`has_ended`).
    pub(crate) fn vote(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        waiter: Option<&Waiter>,
        has_ended: bool,
        fence: &mut TokenGenerator,
    ) -> Voted {
        let now = found.now.wall;
        let voted = if let Some(held) = ballot.hold(found.state) {
            Voted::Kept(held.token, ballot.again(&held, now))
        } else if has_ended {
            return Voted::Refused;
        } else if !self.has_room(found, ballot)
            || self
                .queue
                .is_before(waiter.map(|waiter| &waiter.place), ballot.is_shared)
        {
            self.refuse(found, ballot, waiter);
            return Voted::Refused;
        } else if let Some(token) = fence.mint_for_vote(found.lock, token, now) {
            Voted::Granted(
                token,
                grant_write_with_token(token, &ballot.as_acquire(), now),
            )
        } else {
            return Voted::NoTokenLeft;
        };
        self.promise(found, ballot);
        if let Some(waiter) = waiter {
            self.queue.leave(&waiter.place);
        }
        voted
    }

    /// Queues a refused request if it is a waiter, and notifies the waiters whose turn it is.
    fn refuse(&mut self, found: &Found<'_>, ballot: &Ballot<'_>, waiter: Option<&Waiter>) {
        let now = found.now.monotonic.as_millis();
        if let Some(waiter) = waiter {
            self.queue
                .join(waiter, ballot.owner, ballot.is_shared, false, now);
        }
        self.notify_next(found);
    }

    /// Handles `SETTLE`: changes the token of this attempt's hold from `from` to `to`, which may be lower.
    ///
    /// Refuses unless the attempt holds the lock with one of these two tokens. The message may be late, and another
    /// owner may have had the lock in the meantime.
    pub(crate) fn settle(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        (from, to): (Token, Token),
        fence: &mut TokenGenerator,
    ) -> Voted {
        let now = found.now.wall;
        let Some(held) = ballot.hold(found.state) else {
            return Voted::Refused;
        };
        if held.token != to && held.token != from {
            return Voted::Refused;
        }
        self.promise(found, ballot);
        let deadline = ballot.again(&held, now);
        if held.token == to {
            return Voted::Kept(to, deadline);
        }
        fence.record_vote(found.lock, to, now);
        let write = match deadline {
            Some(deadline) if ballot.is_shared => GrantWrite::Share(deadline, Permits::ONE),
            _ => GrantWrite::Record(RecordWrite {
                value: Record {
                    token: to,
                    hold_count: held.holds,
                    request_id: ballot.id.as_request(),
                    owner: ballot.owner,
                }
                .encode(),
                deadline,
            }),
        };
        Voted::Settled(to, write)
    }

    /// Handles `RELOCK`: restores a hold that this node lacks but a majority still has. `token` is that hold's token.
    /// Refuses if `window` has passed or the lock is not available here.
    pub(crate) fn relock(
        &mut self,
        found: &Found<'_>,
        ballot: &Ballot<'_>,
        token: Token,
        window: Window,
        fence: &mut TokenGenerator,
    ) -> Voted {
        let now = found.now;
        if !window.is_open(now.monotonic.as_millis()) || !self.has_room(found, ballot) {
            return Voted::Refused;
        }
        self.promise(found, ballot);
        fence.record_vote(found.lock, token, now.wall);
        Voted::Granted(
            token,
            grant_write_with_token(token, &ballot.as_acquire(), now.wall),
        )
    }

    /// Reserves the lock for the ballot's attempt until `ballot.ttl` has passed. The reservation uses the monotonic
    /// clock, in case the wall clock jumps.
    fn promise(&mut self, found: &Found<'_>, ballot: &Ballot<'_>) {
        let now = found.now.monotonic.as_millis();
        self.promises
            .make(ballot.attempt, ballot.is_shared, ballot.ttl, now);
    }

    /// Whether the lock is available to `ballot`: no holder or promise (an in-memory copy of a lease) conflicts with
    /// it, and no single-server request such as `LOCK.ACQUIRE` is waiting. Ignores the quorum waiters in `self.queue`.
    fn has_room(&self, found: &Found<'_>, ballot: &Ballot<'_>) -> bool {
        let now = found.now.monotonic.as_millis();
        !found.is_queued
            && !self
                .promises
                .conflicts_with(ballot.attempt, ballot.is_shared, now)
            && match found.state {
                LockState::Free => true,
                LockState::Exclusive(_) => false,
                LockState::Shared(shares) => ballot.is_shared && shares.own_share.is_none(),
            }
    }
}
