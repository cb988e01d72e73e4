//! An index of the known holders of contended locks.
//!
//! Unless an owner has several requests waiting, it can close a deadlock cycle with other owners only if it holds a
//! contended lock. Few owners do, so this index lets most requests skip the search.

use super::name::LockName;
use super::record::{Owner, OwnerBuf};
use super::rules::LockState;
use super::token::Token;
use std::collections::{BTreeMap, BTreeSet};

/// The cached holder of one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CachedHolder {
    /// No holder is known. For example, the lock is free, or other software wrote it with a value that is not a valid
    /// owner name.
    #[default]
    Unknown,
    /// An exclusive holder and its token, which is `None` if other software wrote the lock.
    Exclusive(OwnerBuf, Option<Token>),
    /// The lock is held in shared mode. Its individual holders are not cached.
    Shared,
}

impl CachedHolder {
    pub(super) fn of(state: &LockState<'_>) -> Self {
        match state {
            // For a lock taken with a plain `SET`, the whole value is the holder's name. If that is not a valid owner
            // name, no waiter can be the holder, so the deadlock search does not need to know it.
            LockState::Exclusive(hold) => Owner::new(&hold.owner).map_or(Self::Unknown, |owner| {
                Self::Exclusive(owner.into(), hold.token())
            }),
            LockState::Shared(_) => Self::Shared,
            LockState::Free => Self::Unknown,
        }
    }

    /// The owner of an exclusively held lock.
    pub(super) fn exclusive_owner(&self) -> Option<&OwnerBuf> {
        match self {
            Self::Exclusive(owner, _) => Some(owner),
            Self::Unknown | Self::Shared => None,
        }
    }

    /// Returns the holder in `state` if it may differ from `self`.
    pub(super) fn replacement_if_changed(&self, state: &LockState<'_>) -> Option<Self> {
        let is_same = match (self, state) {
            (Self::Exclusive(owner, token), LockState::Exclusive(hold)) => {
                *token == hold.token() && *owner.as_owner().bytes() == *hold.owner
            }
            (Self::Shared, LockState::Shared(_)) | (Self::Unknown, LockState::Free) => true,
            _ => false,
        };
        (!is_same).then(|| Self::of(state))
    }
}

/// The known holders of contended locks.
#[derive(Debug, Default)]
pub(super) struct ContendedHolderIndex {
    /// How many contended locks each owner holds exclusively.
    exclusive_counts: BTreeMap<OwnerBuf, usize>,
    /// The locks that are held in shared mode and that an exclusive request waits for. Locks with only shared waiters
    /// are left out, since the deadlock search does not visit their holders.
    shared_locks_with_waiting_writer: BTreeSet<LockName>,
}

impl ContendedHolderIndex {
    /// Whether `owner` is cached as the exclusive holder of any contended lock.
    pub(super) fn holds_any_exclusively(&self, owner: &OwnerBuf) -> bool {
        self.exclusive_counts.contains_key(owner)
    }

    /// The shared locks that an exclusive request waits for.
    pub(super) fn shared_locks_with_waiting_writer(
        &self,
    ) -> impl ExactSizeIterator<Item = &LockName> {
        self.shared_locks_with_waiting_writer.iter()
    }

    pub(super) fn add(
        &mut self,
        name: &LockName,
        holder: &CachedHolder,
        has_exclusive_waiter: bool,
    ) {
        match holder {
            CachedHolder::Exclusive(owner, _) => {
                *self.exclusive_counts.entry(owner.clone()).or_default() += 1;
            }
            _ => self.set_has_waiting_writer(name, holder, has_exclusive_waiter),
        }
    }

    /// Updates whether a shared lock has an exclusive waiter.
    pub(super) fn set_has_waiting_writer(
        &mut self,
        name: &LockName,
        holder: &CachedHolder,
        has_exclusive_waiter: bool,
    ) {
        match holder {
            CachedHolder::Shared if has_exclusive_waiter => {
                self.shared_locks_with_waiting_writer.insert(name.clone())
            }
            CachedHolder::Shared => self.shared_locks_with_waiting_writer.remove(name),
            _ => return,
        };
    }

    pub(super) fn remove(&mut self, name: &LockName, holder: &CachedHolder) {
        match holder {
            CachedHolder::Unknown => {}
            CachedHolder::Exclusive(owner, _) => {
                if let Some(count) = self.exclusive_counts.get_mut(owner) {
                    *count -= 1;
                    if *count == 0 {
                        self.exclusive_counts.remove(owner);
                    }
                }
            }
            CachedHolder::Shared => {
                self.shared_locks_with_waiting_writer.remove(name);
            }
        }
    }

    #[cfg(any(test, feature = "models"))]
    pub(super) fn is_empty(&self) -> bool {
        self.exclusive_counts.is_empty() && self.shared_locks_with_waiting_writer.is_empty()
    }
}
