//! The settings of a lock.

use std::time::Duration;

use crate::acquisition::Acquisition;
use crate::error::Error;
use crate::guard::LockGuard;
use crate::locks::Locks;
use crate::protocol::{Holder, Mode, random_id};

/// A lock to acquire: its name, and how it is held and waited for.
///
/// ```
/// # use std::time::Duration;
/// # use redis_lock_client::Lock;
/// let lock = Lock::new("order:17").ttl(Duration::from_secs(10)).wait(Duration::from_secs(5));
/// ```
#[derive(Clone, Debug)]
pub struct Lock {
    key: String,
    owner: Option<String>,
    ttl: Duration,
    wait: Option<Duration>,
    keep: Duration,
    mode: Mode,
}

impl Lock {
    /// An exclusive lock that is waited for until it is granted, with a lease of 30 seconds.
    #[must_use]
    pub fn new(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            owner: None,
            ttl: Duration::from_secs(30),
            wait: None,
            keep: Duration::from_secs(10),
            mode: Mode::Exclusive,
        }
    }

    /// Sets the lease. It is renewed while the lock is held; after a crash others wait for this
    /// long at most.
    ///
    /// # Panics
    ///
    /// If it is shorter than a millisecond.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        assert!(ttl.as_millis() > 0, "ttl must be at least a millisecond");
        self.ttl = ttl;
        self
    }

    /// Sets how long to wait for the lock. Zero: it is asked for once.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Sets for how long the server keeps a place in the queue that is not asked for. The default
    /// is 10 seconds.
    ///
    /// # Panics
    ///
    /// If it is shorter than a millisecond.
    #[must_use]
    pub fn keep(mut self, keep: Duration) -> Self {
        assert!(keep.as_millis() > 0, "keep must be at least a millisecond");
        self.keep = keep;
        self
    }

    /// Sets who holds the lock, for operators to read. The default is the host, the process id and a random number.
    ///
    /// The server finds deadlocks among the locks of one owner, so this must be the name of one
    /// task, not of a process.
    #[must_use]
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.owner = Some(owner.into());
        self
    }

    /// Shares the lock with all that ask for it in this way, like the readers of a read/write lock.
    #[must_use]
    pub fn shared(mut self) -> Self {
        self.mode = Mode::Shared;
        self
    }

    /// Shares the lock among so many at most, like the permits of a semaphore. All that use it must
    /// give the same number.
    ///
    /// # Panics
    ///
    /// If it is zero.
    #[must_use]
    pub fn limit(mut self, limit: u32) -> Self {
        assert!(limit > 0, "limit must be at least 1");
        self.mode = Mode::Limit(limit);
        self
    }

    /// Waits until the lock is granted.
    ///
    /// Dropping this future leaves neither a lock nor a place in the queue behind.
    ///
    /// # Errors
    ///
    /// [`Error::Busy`] when the time to wait is over, [`Error::Deadlock`], [`Error::QueueFull`],
    /// [`Error::Closed`], and [`Error::Redis`] if a retry would not help, or if there is no reply
    /// within a second after the wait.
    pub async fn acquire(&self, locks: &Locks) -> Result<LockGuard, Error> {
        let session = &locks.0;
        let holder = Holder {
            key: self.key.clone(),
            owner: self.owner.clone().unwrap_or_else(default_owner),
            ttl: self.ttl,
        };
        let mut is_closed = session.is_closed.subscribe();
        let acquisition = Acquisition::new(session, holder, self.mode, self.keep);
        let lease = tokio::select! {
            biased;
            _ = is_closed.wait_for(|is_closed| *is_closed) => return Err(Error::Closed),
            outcome = acquisition.run(self.wait.unwrap_or(Duration::MAX)) => outcome?,
        };
        Ok(LockGuard::new(session.clone(), lease))
    }
}

/// Tells operators which process holds a lock.
fn default_owner() -> String {
    let host = gethostname::gethostname();
    format!("{}:{}:{}", host.display(), std::process::id(), random_id())
}
