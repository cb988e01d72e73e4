//! An in-memory stand-in for a lock's key.

use lock::lease::Deadline;
use lock::permits::Permits;
use lock::record::RequestId;
use lock::rules::{ExclusiveHold, GrantWrite, LockState, Share, SharedLockView, StateAfterRelease};
use lock::share::MAX_DEADLINE;
use lock::time::UnixMillis;
use lock::token::Token;
use std::collections::BTreeMap;

/// The contents of a lock's key: nothing, an exclusive holder's record, or the readers' shares indexed by owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Key {
    #[default]
    None,
    Record(Vec<u8>, Option<Deadline>),
    Set(BTreeMap<u8, (Token, Vec<u8>, Deadline)>),
}

impl Key {
    /// Returns the state of the lock as seen by a request from `owner` with the id `request`.
    pub(super) fn state(&self, owner: u8, request: Option<RequestId<'_>>) -> LockState<'_> {
        match self {
            Self::None => LockState::Free,
            Self::Record(value, deadline) => {
                LockState::Exclusive(ExclusiveHold::of_string(value, *deadline))
            }
            Self::Set(shares) => LockState::Shared(SharedLockView {
                own_share: shares.get(&owner).map(|(token, id, deadline)| Share {
                    permits: Permits::ONE,
                    token: Some(*token),
                    deadline: *deadline,
                    has_same_request_id: request.is_some_and(|request| request.bytes() == id),
                }),
                permits_in_use: None,
                next_expiry: shares
                    .values()
                    .map(|(.., deadline)| *deadline)
                    .min()
                    .unwrap_or(MAX_DEADLINE),
                highest_token: shares.values().map(|(token, ..)| *token).max(),
            }),
        }
    }

    pub(super) fn request_of_share(&self, owner: u8) -> Option<RequestId<'_>> {
        match self {
            Self::Set(shares) => RequestId::new(&shares.get(&owner)?.1),
            _ => None,
        }
    }

    pub(super) fn grant(
        &mut self,
        owner: u8,
        request: RequestId<'_>,
        token: Token,
        write: &GrantWrite,
    ) {
        match write {
            GrantWrite::Record(put) => *self = Self::Record(put.value.to_vec(), put.deadline),
            GrantWrite::Share(deadline, _) => {
                if !matches!(self, Self::Set(_)) {
                    *self = Self::Set(BTreeMap::new());
                }
                if let Self::Set(shares) = self {
                    shares.insert(owner, (token, request.bytes().to_vec(), *deadline));
                }
            }
        }
    }

    pub(super) fn move_deadline(&mut self, owner: u8, to: Option<Deadline>) {
        match self {
            Self::None => panic!("nothing to renew"),
            Self::Record(_, deadline) => *deadline = to,
            Self::Set(shares) => {
                let share = shares.get_mut(&owner).expect("a share to renew");
                share.2 = to.expect("a share ends");
            }
        }
    }

    pub(super) fn end(&mut self, owner: u8, remainder: &StateAfterRelease) {
        match (remainder, &mut *self) {
            (StateAfterRelease::Free, Self::Record(..)) => *self = Self::None,
            (StateAfterRelease::OtherShares, Self::Set(shares)) => {
                shares.remove(&owner).expect("a share to end");
                if shares.is_empty() {
                    *self = Self::None;
                }
            }
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn expire(&mut self, now: UnixMillis) {
        match self {
            Self::None => {}
            Self::Record(_, deadline) => {
                if deadline.is_some_and(|deadline| deadline.has_expired(now)) {
                    *self = Self::None;
                }
            }
            Self::Set(shares) => {
                shares.retain(|_, (.., deadline)| !deadline.has_expired(now));
                if shares.is_empty() {
                    *self = Self::None;
                }
            }
        }
    }
}
