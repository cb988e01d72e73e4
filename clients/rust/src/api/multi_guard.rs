//! Several keys that are held as one lock.

use std::collections::BTreeMap;
use std::time::Instant;

use futures_util::future::{join_all, select_all};

use super::guard::LockGuard;
use crate::protocol::Error;

/// The keys of a [`MultiLock`](crate::MultiLock), held. Like a [`LockGuard`], it is renewed until it
/// is released, and dropping it releases it in the background.
///
/// The loss of one key is the loss of the lock. The other keys stay held until the release, since
/// the work may still run.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct MultiLockGuard {
    /// Never empty.
    guards: BTreeMap<String, LockGuard>,
}

impl MultiLockGuard {
    pub(super) fn new(guards: BTreeMap<String, LockGuard>) -> Self {
        Self { guards }
    }

    /// The [fencing token](LockGuard::token) of each key.
    #[must_use]
    pub fn tokens(&self) -> BTreeMap<String, u64> {
        let guards = self.guards.iter();
        guards
            .map(|(key, guard)| (key.clone(), guard.token()))
            .collect()
    }

    /// When the first key will count as lost unless a renewal succeeds, or `None` if one is lost.
    #[must_use]
    pub fn expires_at(&self) -> Option<Instant> {
        self.guards.values().map(LockGuard::expires_at).min()?
    }

    /// Whether all keys are still held. Reads the clock, and sends nothing.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.guards.values().all(LockGuard::is_held)
    }

    /// The [cause](LockGuard::loss_cause) for the first key that is lost.
    #[must_use]
    pub fn loss_cause(&self) -> Option<String> {
        self.guards.values().find_map(LockGuard::loss_cause)
    }

    /// Waits until a key is lost.
    pub async fn lost(&self) {
        select_all(self.guards.values().map(|guard| Box::pin(guard.lost()))).await;
    }

    /// Releases all keys side by side, also if that fails for one of them.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if a key was lost before, and otherwise [`Error::Redis`] if the server refuses
    /// a release.
    pub async fn release(self) -> Result<(), Error> {
        let outcomes = join_all(self.guards.into_values().map(LockGuard::release)).await;
        let errors = outcomes.into_iter().filter_map(Result::err);
        let worst = errors.min_by_key(|error| !matches!(error, Error::Lost));
        worst.map_or(Ok(()), Err)
    }
}
