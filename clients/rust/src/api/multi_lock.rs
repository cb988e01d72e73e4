//! Several keys as one lock: its settings, and acquiring the keys one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::guard::LockGuard;
use super::lock::Lock;
use super::locks::Locks;
use super::multi_guard::MultiLockGuard;
use crate::protocol::{Error, GRACE, MAX_TIME};

/// Several keys that are acquired as one lock: all of them or none. It is exclusive and renewed.
///
/// The keys are acquired one after the other, in the order of their bytes, so such calls cannot
/// deadlock with each other. Earlier keys are held while the call waits for later ones. The order
/// does not protect keys that the caller holds already.
///
/// ```
/// # use std::time::Duration;
/// # use redis_lock_client::MultiLock;
/// let accounts = MultiLock::new(["account:9", "account:4"]).wait(Duration::from_secs(5));
/// ```
#[derive(Clone, Debug)]
pub struct MultiLock {
    keys: BTreeSet<String>,
    /// Has the settings for each key.
    template: Lock,
}

impl MultiLock {
    /// A lock with the defaults of [`Lock::new`]. A key that is given twice counts once.
    #[must_use]
    pub fn new(keys: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self {
            keys: keys.into_iter().map(|key| key.as_ref().into()).collect(),
            template: Lock::new(""),
        }
    }

    /// Sets the lease of each key, like [`Lock::ttl`].
    ///
    /// # Panics
    ///
    /// If it is shorter than a millisecond.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.template = self.template.ttl(ttl);
        self
    }

    /// Sets how long to wait for all keys together. When that time is over, each key that remains
    /// is asked for once.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.template = self.template.wait(wait);
        self
    }

    /// Like [`Lock::failover_timeout`].
    #[must_use]
    pub fn failover_timeout(mut self, timeout: Duration) -> Self {
        self.template = self.template.failover_timeout(timeout);
        self
    }

    /// Like [`Lock::keep`].
    ///
    /// # Panics
    ///
    /// If it is shorter than a millisecond.
    #[must_use]
    pub fn keep(mut self, keep: Duration) -> Self {
        self.template = self.template.keep(keep);
        self
    }

    /// Sets who holds all keys, like [`Lock::owner`].
    #[must_use]
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.template = self.template.owner(owner);
        self
    }

    /// Waits until all keys are granted. If one is lost meanwhile, it releases the others and
    /// starts over.
    ///
    /// After an error, or if this future is dropped, the keys that it had are released.
    ///
    /// # Errors
    ///
    /// Those of [`Lock::acquire`], [`Error::Invalid`] if there is no key, and [`Error::Lost`] if a
    /// key was lost with no time left to start over.
    pub async fn acquire_all(&self, locks: &Locks) -> Result<MultiLockGuard, Error> {
        self.acquire_within(locks, self.template.wait.unwrap_or(Duration::MAX))
            .await
    }

    /// Returns `None` if a key is busy. Asks once for each, unless [`wait`](Self::wait) is set.
    ///
    /// # Errors
    ///
    /// The other errors of [`acquire_all`](Self::acquire_all).
    pub async fn try_acquire_all(&self, locks: &Locks) -> Result<Option<MultiLockGuard>, Error> {
        let wait = self.template.wait.unwrap_or_default();
        match self.acquire_within(locks, wait).await {
            Err(Error::Busy) => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Acquires all keys, runs `work`, and releases them however that ends. A loss does not
    /// interrupt the work, which can watch [`MultiLockGuard::lost`].
    ///
    /// # Errors
    ///
    /// The first error of acquiring, working and releasing.
    pub async fn run_all<T, E: From<Error>>(
        &self,
        locks: &Locks,
        work: impl AsyncFnOnce(&MultiLockGuard) -> Result<T, E>,
    ) -> Result<T, E> {
        let guard = self.acquire_all(locks).await?;
        let outcome = work(&guard).await;
        let released = guard.release().await;
        let value = outcome?;
        released?;
        Ok(value)
    }

    async fn acquire_within(&self, locks: &Locks, wait: Duration) -> Result<MultiLockGuard, Error> {
        if self.keys.is_empty() {
            return Err(Error::Invalid("a MultiLock needs at least one key"));
        }
        let deadline = Instant::now() + wait.min(MAX_TIME);
        // While this exists, closing waits for the releases below.
        let mut is_closed = locks.session.is_closed.subscribe();
        loop {
            let (mut guards, (place, unfinished)) = (BTreeMap::new(), watch::channel(()));
            let round = self.acquire_each(locks, deadline, &mut guards, unfinished);
            let Err(error) = round.await else {
                return Ok(MultiLockGuard::new(guards));
            };
            let releases = join_all(guards.into_values().map(LockGuard::give_up));
            if matches!(error, Error::Lost) && Instant::now() < deadline {
                // A named owner that asked for a key before its release would wait for itself. The
                // key that it was waiting for may have been granted too.
                let patience = timeout_at(deadline, is_closed.wait_for(|is_closed| *is_closed));
                tokio::select! {
                    _ = join(releases, place.closed()) => {}
                    _ = join(sleep(GRACE), async { drop(patience.await) }) => {}
                }
                // Another round would have a grace of its own.
                if Instant::now() >= deadline {
                    return Err(error);
                }
            } else {
                let _ = timeout(self.time_to_release(&error, deadline), releases).await;
                return Err(error);
            }
        }
    }

    /// How long a call that fails waits for its releases. A silent server has had its time.
    fn time_to_release(&self, error: &Error, deadline: Instant) -> Duration {
        let overdue = Instant::now().saturating_duration_since(deadline);
        match error {
            Error::Busy => GRACE,
            _ => GRACE.min(self.template.failover_timeout.saturating_sub(overdue)),
        }
    }

    /// Fails with `Lost` as soon as one of the keys in `guards` is lost.
    async fn acquire_each(
        &self,
        locks: &Locks,
        deadline: Instant,
        guards: &mut BTreeMap<String, LockGuard>,
        unfinished: watch::Receiver<()>,
    ) -> Result<(), Error> {
        let owner = self.template.choose_owner();
        let mut losses = FuturesUnordered::new();
        for key in &self.keys {
            let wait = deadline.saturating_duration_since(Instant::now());
            let unfinished = Some(unfinished.clone());
            let acquisition = self
                .template
                .lease_for(locks, key, owner.clone(), wait, unfinished);
            let (lease, report) = tokio::select! {
                biased;
                outcome = acquisition => outcome?,
                Some(()) = losses.next() => return Err(Error::Lost),
            };
            let guard = LockGuard::new(locks, lease, report).await;
            let lease = guard.lease.clone();
            losses.push(async move { lease.lost().await });
            guards.insert(key.clone(), guard);
        }
        guards.values().try_for_each(|guard| guard.lease.check())
    }
}
