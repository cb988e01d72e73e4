//! The state of a lock, as read from its key.

use crate::lease::Deadline;
use crate::permits::Permits;
use crate::record::{Owner, Record, RequestId};
use crate::token::Token;
use std::borrow::Cow;
use std::num::NonZeroU32;

/// A lock's state, limited to the details that one request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockState<'a> {
    /// Nobody holds the lock.
    Free,
    /// One owner holds the lock exclusively.
    Exclusive(ExclusiveHold<'a>),
    /// One or more owners hold shares of the lock.
    Shared(SharedLockView),
}

/// The request for which a lock's state is read. A shared lock can have many holders, so only this owner's share and a
/// summary are loaded.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    pub owner: Owner<'a>,
    pub request_id: Option<RequestId<'a>>,
    /// Whether the permits in use must be counted, as `LIMIT` requires.
    pub needs_permit_count: bool,
}

impl<'a> Requester<'a> {
    /// A requester without a request id or a limit.
    pub fn for_owner(owner: Owner<'a>) -> Self {
        Self {
            owner,
            request_id: None,
            needs_permit_count: false,
        }
    }
}

/// A summary of a shared lock's holders, as seen by one requester.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedLockView {
    /// The requester's own share, if it has one.
    pub own_share: Option<Share>,
    /// The number of permits in use. They are counted only for a request with `LIMIT`.
    pub permits_in_use: Option<usize>,
    /// The earliest deadline of any unexpired share.
    pub next_expiry: Deadline,
    /// The highest token of any share, including expired shares that are still stored.
    pub highest_token: Option<Token>,
}

impl SharedLockView {
    /// Whether `permits` more would stay within `limit`. False if the permits in use were not counted.
    pub(super) fn has_room(&self, permits: Permits, limit: NonZeroU32) -> bool {
        self.permits_in_use
            .and_then(|count| u32::try_from(count).ok()?.checked_add(permits.get().into()))
            .is_some_and(|total| total <= limit.get())
    }
}

/// One owner's share of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The share's fencing token, or `None` if a manual edit of the sorted set has removed or corrupted it.
    pub token: Option<Token>,
    pub deadline: Deadline,
    pub permits: Permits,
    /// Whether the share was granted under the requester's `REQID`, which makes the request a retry.
    pub has_same_request_id: bool,
}

/// The token and deadline of one owner's hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnerHold {
    /// `None` for a lock that other software wrote, or for a share whose token was lost in a manual edit.
    pub token: Option<Token>,
    /// `None` if the lock never expires.
    pub deadline: Option<Deadline>,
}

impl OwnerHold {
    /// Whether `token` matches this hold. `None` matches any hold.
    pub fn matches_token_if_given(&self, token: Option<Token>) -> bool {
        token.is_none() || token == self.token
    }
}

impl LockState<'_> {
    pub fn is_shared(&self) -> bool {
        matches!(self, Self::Shared(_))
    }

    /// Returns `owner`'s hold, if it has one. The state must have been read for the same owner.
    pub fn hold_of(&self, owner: Owner<'_>) -> Option<OwnerHold> {
        match self {
            Self::Free => None,
            Self::Exclusive(hold) => hold.is_held_by(owner).then(|| OwnerHold {
                token: hold.token(),
                deadline: hold.deadline,
            }),
            Self::Shared(shares) => shares.own_share.map(|share| OwnerHold {
                token: share.token,
                deadline: Some(share.deadline),
            }),
        }
    }

    /// The permits of the requester's share, or one if it has no share.
    pub fn own_permits_or_one(&self) -> Permits {
        match self {
            Self::Shared(SharedLockView {
                own_share: Some(own),
                ..
            }) => own.permits,
            _ => Permits::ONE,
        }
    }

    /// The highest token stored in a held lock. For a shared lock, it can belong to an expired share.
    pub fn highest_token(&self) -> Option<Token> {
        match self {
            Self::Free => None,
            Self::Exclusive(hold) => hold.token(),
            Self::Shared(shares) => shares.highest_token,
        }
    }

    /// Whether the lock may have been acquired with a `REQID`. Always true for a shared lock, because
    /// [`SharedLockView`] does not include the holders' request ids.
    pub fn may_have_request_id(&self) -> bool {
        match self {
            Self::Free => false,
            Self::Exclusive(hold) => matches!(
                hold.layout,
                Layout::Module {
                    request: Some(_),
                    ..
                }
            ),
            Self::Shared(_) => true,
        }
    }

    /// The earliest deadline among the lock's holders.
    pub fn next_expiry(&self) -> Option<Deadline> {
        match self {
            Self::Free => None,
            Self::Exclusive(hold) => hold.deadline,
            Self::Shared(shares) => Some(shares.next_expiry),
        }
    }
}

/// The state of an exclusively held lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExclusiveHold<'a> {
    /// The holder's name. It can have any length if other software wrote the lock.
    pub owner: Cow<'a, [u8]>,
    /// The hold count, at least 1.
    pub hold_count: u64,
    pub layout: Layout<'a>,
    /// `None` when the key has no TTL: the lock is held until it is released or deleted.
    pub deadline: Option<Deadline>,
}

/// The storage format of an exclusive lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout<'a> {
    /// A string that this module wrote, in the [`Record`] format.
    Module {
        token: Token,
        request: Option<RequestId<'a>>,
    },
    /// A string that other software wrote, usually by `SET key owner NX PX ttl`: the whole value
    /// is the owner.
    Plain,
    /// A hash of one field that other software wrote: the field is the owner, its value the count.
    Hash,
}

impl<'a> ExclusiveHold<'a> {
    /// Interprets a string value as one of this module's records, or else as a plain lock.
    pub fn of_string(value: &'a [u8], deadline: Option<Deadline>) -> Self {
        match Record::parse(value) {
            Some(record) => Self {
                owner: Cow::Borrowed(record.owner.bytes()),
                hold_count: record.hold_count,
                layout: Layout::Module {
                    token: record.token,
                    request: record.request_id,
                },
                deadline,
            },
            None => Self {
                owner: Cow::Borrowed(value),
                hold_count: 1,
                layout: Layout::Plain,
                deadline,
            },
        }
    }

    /// Interprets a single-field hash as a lock. Returns `None` unless `count` is a positive integer.
    pub fn of_hash(owner: Vec<u8>, count: &[u8], deadline: Option<Deadline>) -> Option<Self> {
        let holds = str::from_utf8(count).ok()?.parse::<i64>().ok()?;
        Some(Self {
            owner: Cow::Owned(owner),
            hold_count: u64::try_from(holds).ok().filter(|&holds| holds > 0)?,
            layout: Layout::Hash,
            deadline,
        })
    }

    /// The grant's token, or `None` for a lock that other software wrote.
    pub fn token(&self) -> Option<Token> {
        match self.layout {
            Layout::Module { token, .. } => Some(token),
            Layout::Plain | Layout::Hash => None,
        }
    }

    /// Whether `owner` is the holder.
    pub fn is_held_by(&self, owner: Owner<'_>) -> bool {
        *self.owner == *owner.bytes()
    }
}
