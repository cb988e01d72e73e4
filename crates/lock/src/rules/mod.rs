//! The rules of a lock: what each request does to those who hold it.
//!
//! A rule looks at the present state and answers with a decision that carries what to write. It
//! changes nothing but the fence, so a caller that fails half-way has at most wasted a token.

mod state;

pub use state::{Asker, Hold, Layout, LockState, Own, Share, Shares};

use crate::fence::{Fence, Token};
use crate::lease::{Deadline, Ttl};
use crate::record::{Encoded, MAX_HOLDS, Owner, Record, RequestId};
use crate::share::MAX_DEADLINE;
use crate::time::{UnixMicros, UnixMillis};
use std::num::NonZeroU32;

/// When a lease ends that begins at `now`. That of a share has to fit into a score.
pub fn lease(is_shared: bool, ttl: Ttl, now: UnixMillis) -> Deadline {
    let deadline = ttl.deadline(now);
    if is_shared {
        deadline.min(MAX_DEADLINE)
    } else {
        deadline
    }
}

/// How a request wants to hold a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Alone.
    Exclusive {
        /// Whether the owner that already holds the lock gets one hold more.
        reentrant: bool,
    },
    /// Beside others that want the same.
    Shared {
        /// The most that may hold it then, the new one counted. `None`: any number.
        limit: Option<NonZeroU32>,
    },
}

impl Mode {
    /// Whether it is side by side.
    pub(crate) fn is_shared(self) -> bool {
        matches!(self, Self::Shared { .. })
    }
}

/// What an acquire asks for.
#[derive(Clone, Copy, Debug)]
pub struct Acquire<'a> {
    pub owner: Owner<'a>,
    pub ttl: Ttl,
    pub request: Option<RequestId<'a>>,
    pub mode: Mode,
    /// The token under which this very request was granted before, if that is remembered. The lock itself
    /// knows the last request alone.
    pub granted: Option<Token>,
}

impl<'a> Acquire<'a> {
    /// For whom the state is to be read.
    pub fn asker(&self) -> Asker<'a> {
        Asker {
            owner: self.owner,
            request: self.request,
            counts: matches!(self.mode, Mode::Shared { limit: Some(_) }),
        }
    }
}

/// A record to write, and when its key expires.
#[derive(Debug, PartialEq, Eq)]
pub struct Put {
    pub value: Encoded,
    /// `None`: never.
    pub deadline: Option<Deadline>,
}

/// What makes a grant, once it is written.
#[derive(Debug, PartialEq, Eq)]
pub enum Write {
    /// The record of an owner that has the lock alone.
    Record(Put),
    /// A share that ends at this deadline, beside those of others.
    Share(Deadline),
}

impl Write {
    /// When the lease that it makes ends; `None`: never.
    pub fn deadline(&self) -> Option<Deadline> {
        match self {
            Self::Record(put) => put.deadline,
            Self::Share(deadline) => Some(*deadline),
        }
    }
}

/// The answer to an [`Acquire`].
#[derive(Debug, PartialEq, Eq)]
pub enum Acquired {
    /// The lock is the owner's once `Write` is done.
    Granted(Token, Write),
    /// The owner holds it once more, under the token of its first hold.
    Reentered(Token, Put),
    /// The request was sent again and gets its first answer. Its lease begins anew: it ends at this
    /// deadline once that is written, or lasts longer anyway.
    Repeated(Token, Option<Deadline>),
    /// Somebody holds it in a way that leaves no room, or waits for it.
    Busy,
    /// The owner has [`MAX_HOLDS`] holds already.
    TooManyHolds,
    /// No token is left to mint.
    NoTokenLeft,
}

/// Decides an acquire. `is_queued` says whether somebody waits whom the request must not overtake.
///
/// A re-entry keeps the token and sets the lease to the longer of what is left and `ttl`, so an
/// inner hold never shortens the outer one. A foreign hold has no token to give again: its owner
/// is refused like anybody else. A share is not re-entrant, and an owner that has one gets neither
/// a second nor the lock alone.
pub fn acquire(
    state: &LockState<'_>,
    asked: &Acquire<'_>,
    is_queued: bool,
    now: UnixMicros,
    fence: &mut Fence,
) -> Acquired {
    match state {
        LockState::Free if is_queued => Acquired::Busy,
        LockState::Free => grant(asked, now, fence),
        LockState::Exclusive(hold) => match asked.mode {
            Mode::Exclusive { reentrant } => acquire_held(hold, asked, reentrant, now),
            Mode::Shared { .. } => Acquired::Busy,
        },
        LockState::Shared(shares) => match (asked.mode, shares.own) {
            (Mode::Exclusive { .. }, _) => Acquired::Busy,
            (Mode::Shared { .. }, Some(own)) => match own.token {
                Some(token) if own.is_repeated || asked.granted == own.token => {
                    let lease = lease(true, asked.ttl, now.as_millis());
                    Acquired::Repeated(token, Some(lease).filter(|lease| *lease > own.deadline))
                }
                _ => Acquired::Busy,
            },
            (Mode::Shared { limit }, None) => {
                if is_queued || limit.is_some_and(|limit| shares.is_full(limit)) {
                    Acquired::Busy
                } else {
                    grant(asked, now, fence)
                }
            }
        },
    }
}

/// Grants a lock that is free, or has room.
fn grant(asked: &Acquire<'_>, now: UnixMicros, fence: &mut Fence) -> Acquired {
    let Some(token) = fence.mint(now) else {
        return Acquired::NoTokenLeft;
    };
    Acquired::Granted(token, grant_under(token, asked, now))
}

/// What makes a grant under a token. Several locks that are granted together have one token.
pub fn grant_under(token: Token, asked: &Acquire<'_>, now: UnixMicros) -> Write {
    let lease = lease(asked.mode.is_shared(), asked.ttl, now.as_millis());
    match asked.mode {
        Mode::Exclusive { .. } => Write::Record(Put {
            value: Record {
                token,
                holds: 1,
                request: asked.request,
                owner: asked.owner,
            }
            .encode(),
            deadline: Some(lease),
        }),
        Mode::Shared { .. } => Write::Share(lease),
    }
}

/// Decides a request for a lock that one owner has alone.
fn acquire_held(
    hold: &Hold<'_>,
    asked: &Acquire<'_>,
    reentrant: bool,
    now: UnixMicros,
) -> Acquired {
    let Layout::Module { token, request } = hold.layout else {
        return Acquired::Busy;
    };
    if !hold.is_of(asked.owner) {
        Acquired::Busy
    } else if asked.request.is_some() && asked.request == request || asked.granted == Some(token) {
        let lease = asked.ttl.deadline(now.as_millis());
        let is_longer = hold.deadline.is_some_and(|deadline| lease > deadline);
        Acquired::Repeated(token, is_longer.then_some(lease))
    } else if !reentrant {
        Acquired::Busy
    } else if hold.holds >= MAX_HOLDS {
        Acquired::TooManyHolds
    } else {
        let record = Record {
            token,
            holds: hold.holds + 1,
            request: asked.request.or(request),
            owner: asked.owner,
        };
        let lease = asked.ttl.deadline(now.as_millis());
        Acquired::Reentered(
            token,
            Put {
                value: record.encode(),
                deadline: hold.deadline.map(|current| current.max(lease)),
            },
        )
    }
}

/// What came of a release or a renewal, with the numbers that it is answered with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Done {
    Yes = 1,
    /// Somebody else holds the lock, or the owner holds it by another grant.
    NotYours = 0,
    /// Nobody holds the lock: it expired, or was never held.
    NoLock = -1,
}

/// The answer to a release.
#[derive(Debug, PartialEq, Eq)]
pub enum Released {
    /// One hold ended, under this token if it had one, and this is left of the lock.
    Ended(Option<Token>, Remainder),
    /// Somebody else holds the lock, or the owner holds it by another grant.
    NotYours,
    /// Nobody holds the lock.
    NoLock,
}

/// What is left of a lock of which one hold ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Remainder {
    /// Nothing: the lock is free once its key is deleted.
    Free,
    /// Other holds of the same owner: the record is to be written over the old one.
    Record(Put),
    /// Other holds of the same owner, in a foreign hash: their number is to be written into it.
    HashCount(u64),
    /// What others share of it, if any do: the owner's share is to be taken out.
    OtherShares,
}

impl Remainder {
    /// Whether the hold that ended was the owner's last.
    pub fn is_last(&self) -> bool {
        matches!(self, Self::Free | Self::OtherShares)
    }
}

/// Decides a release of one hold, by one very grant when a token is given.
pub fn release(state: &LockState<'_>, owner: Owner<'_>, token: Option<Token>) -> Released {
    if *state == LockState::Free {
        return Released::NoLock;
    }
    let Some(own) = state.own(owner).filter(|own| own.is_by(token)) else {
        return Released::NotYours;
    };
    let remainder = match state {
        LockState::Free => Remainder::Free,
        LockState::Shared(_) => Remainder::OtherShares,
        LockState::Exclusive(hold) => remainder_of(hold, owner),
    };
    Released::Ended(own.token, remainder)
}

/// What is left of a hold when its owner ends one.
fn remainder_of(hold: &Hold<'_>, owner: Owner<'_>) -> Remainder {
    let holds = hold.holds - 1;
    match hold.layout {
        _ if holds == 0 => Remainder::Free,
        Layout::Plain => Remainder::Free,
        Layout::Hash => Remainder::HashCount(holds),
        Layout::Module { token, request } => {
            let record = Record {
                token,
                holds,
                request,
                owner,
            };
            Remainder::Record(Put {
                value: record.encode(),
                deadline: hold.deadline,
            })
        }
    }
}

/// The answer to a renewal.
#[derive(Debug, PartialEq, Eq)]
pub enum Renewed {
    /// The lease of the hold under this token, if it has one, ends at this deadline once it is
    /// written.
    Until(Option<Token>, Deadline),
    /// Somebody else holds the lock, or the owner holds it by another grant.
    NotYours,
    /// Nobody holds the lock. A lost lock is never taken back.
    NoLock,
}

/// Decides a renewal: `ttl` from now *replaces* what is left of the lease, longer or shorter.
pub fn renew(
    state: &LockState<'_>,
    owner: Owner<'_>,
    token: Option<Token>,
    ttl: Ttl,
    now: UnixMicros,
) -> Renewed {
    if *state == LockState::Free {
        return Renewed::NoLock;
    }
    match state.own(owner).filter(|own| own.is_by(token)) {
        None => Renewed::NotYours,
        Some(own) => Renewed::Until(own.token, lease(state.is_shared(), ttl, now.as_millis())),
    }
}
