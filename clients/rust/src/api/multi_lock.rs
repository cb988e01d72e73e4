//! The builder that configures several keys as one lock, and acquires them one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::guard::LockGuard;
use super::lock::Lock;
use super::locks::Locks;
use super::multi_guard::MultiLockGuard;
use crate::protocol::{Error, GRACE, MAX_TIME};

/// Several keys that are acquired as one lock: the caller gets all of them or none. The lock is
/// always exclusive, and its leases are renewed.
///
/// The keys are acquired one after the other, sorted by their bytes, so two `MultiLock`s cannot
/// deadlock with each other. Earlier keys are held while the call waits for later ones. A deadlock
/// is still possible if the caller holds another lock already.
///
/// ```
/// # use std::time::Duration;
/// # use redis_lock_client::MultiLock;
/// let accounts = MultiLock::new(["account:9", "account:4"]).wait(Duration::from_secs(5));
/// ```
#[derive(Clone, Debug)]
pub struct MultiLock {
    keys: BTreeSet<String>,
    /// The settings that apply to every key. The template's own key is unused.
    template: Lock,
}

impl MultiLock {
    /// Creates a lock on `keys` with the defaults of [`Lock::new`]. Duplicate keys count once.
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
    /// Panics if `ttl` is shorter than a millisecond.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.template = self.template.ttl(ttl);
        self
    }

    /// Sets the total time to wait for all keys. Once that time is over, each remaining key is
    /// still requested once, without waiting.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.template = self.template.wait(wait);
        self
    }

    /// Sets how long a failing request is retried after the wait, like [`Lock::failover_timeout`].
    #[must_use]
    pub fn failover_timeout(mut self, timeout: Duration) -> Self {
        self.template = self.template.failover_timeout(timeout);
        self
    }

    /// Sets how long the server keeps a silent waiter in the queue, like [`Lock::keep`].
    ///
    /// # Panics
    ///
    /// Panics if `keep` is shorter than a millisecond.
    #[must_use]
    pub fn keep(mut self, keep: Duration) -> Self {
        self.template = self.template.keep(keep);
        self
    }

    /// Sets the holder's name for all keys, like [`Lock::owner`].
    #[must_use]
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.template = self.template.owner(owner);
        self
    }

    /// Waits until all keys are granted. If an earlier key is lost during the wait, the call
    /// releases the other keys and starts over.
    ///
    /// If the call fails or its future is dropped, the keys that it has acquired are released.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Lock::acquire`]. Also returns [`Error::Invalid`] if there are no
    /// keys, and [`Error::Lost`] if a key was lost and no time is left to start over.
    pub async fn acquire_all(&self, locks: &Locks) -> Result<MultiLockGuard, Error> {
        self.acquire_within(locks, self.template.wait.unwrap_or(Duration::MAX))
            .await
    }

    /// Acquires all keys, or returns `None` if one of them is busy. It does not wait unless
    /// [`wait`](Self::wait) is set.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`acquire_all`](Self::acquire_all), except for [`Error::Busy`].
    pub async fn try_acquire_all(&self, locks: &Locks) -> Result<Option<MultiLockGuard>, Error> {
        let wait = self.template.wait.unwrap_or_default();
        match self.acquire_within(locks, wait).await {
            Err(Error::Busy) => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Acquires all keys, runs `work`, and releases the keys whether or not the work succeeds.
    /// Losing a key does not interrupt the work, which can await [`MultiLockGuard::lost`] to find
    /// out.
    ///
    /// # Errors
    ///
    /// Returns the first error from the acquisition, the work or the release.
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
        // `Locks::close` waits for all receivers of this channel, and so waits for the releases
        // below.
        let mut is_closed = locks.session.is_closed.subscribe();
        loop {
            let (mut guards, (place, unfinished)) = (BTreeMap::new(), watch::channel(()));
            let round = self.acquire_each(locks, deadline, &mut guards, unfinished);
            let Err(error) = round.await else {
                return Ok(MultiLockGuard::new(guards));
            };
            let releases = join_all(guards.into_values().map(LockGuard::give_up));
            if matches!(error, Error::Lost) && Instant::now() < deadline {
                // Wait for the releases before starting over, or a named owner would wait for a key
                // that it still holds. Also wait for the interrupted request to be withdrawn, since
                // it may have been granted.
                let patience = timeout_at(deadline, is_closed.wait_for(|is_closed| *is_closed));
                tokio::select! {
                    _ = join(releases, place.closed()) => {}
                    _ = join(sleep(GRACE), async { drop(patience.await) }) => {}
                }
                // Do not start another round after the deadline, because that round would add a
                // second grace period to the call.
                if Instant::now() >= deadline {
                    return Err(error);
                }
            } else {
                let _ = timeout(self.time_to_release(&error, deadline), releases).await;
                return Err(error);
            }
        }
    }

    /// How long a failing call waits for the releases of its keys. Unless the lock was busy, the
    /// time that the call has already spent beyond its deadline counts against the failover
    /// timeout.
    fn time_to_release(&self, error: &Error, deadline: Instant) -> Duration {
        let overdue = Instant::now().saturating_duration_since(deadline);
        let timeout = self.template.failover_timeout.unwrap_or(GRACE);
        match error {
            Error::Busy => GRACE,
            _ => GRACE.min(timeout.saturating_sub(overdue)),
        }
    }

    /// Acquires the keys in order and adds them to `guards`. Fails with `Lost` as soon as one of
    /// the acquired keys is lost.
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
            // A `FuturesUnordered` that has polled all of its futures wakes its task, and thereby
            // another worker. So the new future gets its first poll here, without this task's waker.
            if losses.next().now_or_never().is_some() {
                return Err(Error::Lost);
            }
        }
        guards.values().try_for_each(|guard| guard.lease.check())
    }
}
