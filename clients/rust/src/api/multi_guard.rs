//! Several keys that are held as one lock.

use std::collections::BTreeMap;
use std::time::Instant;

use futures_util::future::{join_all, select_all};

use super::guard::LockGuard;
use crate::protocol::Error;

/// The guard of a held [`MultiLock`](crate::MultiLock). Like a [`LockGuard`], it is renewed until
/// it is released, and dropping it releases its keys in the background.
///
/// If one key is lost, the whole lock counts as lost. The other keys stay held until the release,
/// because the work may still be running.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct MultiLockGuard {
    /// The guard of each key. The map is never empty.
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

    /// The earliest time at which a key will count as lost unless a renewal succeeds first, or
    /// `None` if a key is lost already.
    #[must_use]
    pub fn expires_at(&self) -> Option<Instant> {
        self.guards.values().map(LockGuard::expires_at).min()?
    }

    /// Whether all keys are still held. This checks the local clock and sends no request.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.guards.values().all(LockGuard::is_held)
    }

    /// Why the lock was lost, or `None` while all keys are held. If several keys are lost, this is
    /// the [cause](LockGuard::loss_cause) for the first of them in sorted order.
    #[must_use]
    pub fn loss_cause(&self) -> Option<String> {
        self.guards.values().find_map(LockGuard::loss_cause)
    }

    /// Waits until a key is lost.
    pub async fn lost(&self) {
        select_all(self.guards.values().map(|guard| Box::pin(guard.lost()))).await;
    }

    /// Releases all keys concurrently. A failure for one key does not stop the other releases.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if any key was not held to the end. Otherwise returns
    /// [`Error::Redis`] if the server refuses a release.
    pub async fn release(self) -> Result<(), Error> {
        let outcomes = join_all(self.guards.into_values().map(LockGuard::release)).await;
        let errors = outcomes.into_iter().filter_map(Result::err);
        let worst = errors.min_by_key(|error| !matches!(error, Error::Lost));
        worst.map_or(Ok(()), Err)
    }
}
