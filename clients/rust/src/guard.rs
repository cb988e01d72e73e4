//! A lock that is held.

use std::fmt;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use crate::error::Error;
use crate::lease::Lease;
use crate::scheduler::schedule;
use crate::session::Session;

/// A lock that is held. It is renewed until it is released, and dropping it releases it in the
/// background.
///
/// A runtime that ends does not wait for that, and the others wait until the lease is over. So call
/// [`release`](Self::release) or [`Locks::close`](crate::Locks::close) at the end of a program.
#[must_use = "a lock is released when it is dropped"]
pub struct LockGuard {
    session: Arc<Session>,
    lease: Arc<Lease>,
    runtime: Handle,
    renewal: AbortHandle,
    is_released: bool,
}

impl LockGuard {
    pub(crate) fn new(session: Arc<Session>, lease: Lease) -> Self {
        let lease = Arc::new(lease);
        Self {
            session,
            renewal: schedule(lease.clone()),
            lease,
            runtime: Handle::current(),
            is_released: false,
        }
    }

    /// The fencing token: each grant of a lock has a higher one than those before. A database that
    /// stores it with each write can refuse writes with a lower one.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.lease.token
    }

    /// Whether the lock is still held. Reads the clock, and sends nothing.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.end().is_some()
    }

    /// Waits until the lock is lost.
    ///
    /// ```no_run
    /// # async fn ship(_token: u64) {}
    /// # async fn example(lock: redis_lock_client::LockGuard) {
    /// tokio::select! {
    ///     () = ship(lock.token()) => println!("shipped"),
    ///     () = lock.lost() => println!("stopped: somebody else may hold the lock"),
    /// }
    /// # }
    /// ```
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Releases the lock.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if it was lost before, and [`Error::Redis`] if the server refuses the
    /// command.
    pub async fn release(mut self) -> Result<(), Error> {
        self.stop_renewing();
        let outcome = self.lease.release().await.ok_or(Error::Lost)?;
        self.is_released = true;
        outcome
    }

    fn stop_renewing(&self) {
        self.lease.begin_release();
        self.renewal.abort();
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.stop_renewing();
        if !self.is_released {
            let lease = self.lease.clone();
            let release = async move { lease.send_release().await };
            self.session
                .clean_up(&self.runtime, self.lease.holder.ttl, release);
        }
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("LockGuard")
            .field("key", &self.lease.holder.key)
            .field("owner", &self.lease.holder.owner)
            .field("token", &self.lease.token)
            .finish_non_exhaustive()
    }
}
