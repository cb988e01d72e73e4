//! A lock that is held.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::{Cmd, FromRedisValue};
use tokio::runtime::Handle;
use tokio::time::{timeout, timeout_at};

use super::locks::Locks;
use super::report::AcquisitionReport;
use crate::lease::{DeliverOn, Lease, Renewal, let_renewals_run, schedule, start_task};
use crate::protocol::{Error, HoldOutcome, MAX_TIME, round_down};
use crate::transport::Session;

/// A lock that is held. It is renewed until it is released, unless its lease is fixed, and dropping
/// it releases it in the background. It belongs to no thread or task.
///
/// A runtime that ends does not wait for that, and the others wait until the lease is over. So call
/// [`release`](Self::release) or [`Locks::close`](crate::Locks::close) at the end of a program.
#[must_use = "a lock is released when it is dropped"]
pub struct LockGuard {
    pub(super) lease: Arc<Lease>,
    hold: Arc<Hold>,
}

/// Shared by the guards of a re-entered lock. The last of them releases it.
struct Hold {
    session: Arc<Session>,
    lease: Arc<Lease>,
    runtime: Handle,
    needs_release: bool,
}

impl LockGuard {
    pub(super) async fn new(
        locks: &Locks,
        lease: Arc<Lease>,
        report: AcquisitionReport<'_>,
    ) -> Self {
        #[cfg(feature = "testing")]
        lease.watch_for_revocation();
        let runtime = Handle::current();
        let hold = Arc::new(Hold {
            session: locks.session.clone(),
            lease: lease.clone(),
            runtime,
            needs_release: true,
        });
        schedule(&lease, &hold.runtime).await;
        // Nothing is awaited after this report, so the caller is sure to get a reported grant.
        report.granted(&lease);
        Self { lease, hold }
    }

    /// The owner, as the server shows it.
    #[must_use]
    pub fn owner(&self) -> &str {
        &self.lease.holder.owner
    }

    /// When the lock will count as lost unless a renewal succeeds first, or `None` if it is lost.
    /// The server's lease ends no sooner.
    #[must_use]
    pub fn expires_at(&self) -> Option<Instant> {
        self.lease.end().map(Into::into)
    }

    /// The lease that renewals ask for now. It changes with [`extend`](Self::extend) and, unless it
    /// was set, with the server's limit.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.lease.ttl()
    }

    /// Why renewals fail, also after the loss. `None` if the last one succeeded, or if nothing is
    /// known but that no reply came. Sends nothing.
    #[must_use]
    pub fn last_failure(&self) -> Option<redis::RedisError> {
        self.lease.last_failure()
    }

    /// Why the lock was lost, or `None` while it is held: [`Error::Lost`] has no room for that.
    /// Reads the clock, and sends nothing.
    #[must_use]
    pub fn loss_cause(&self) -> Option<String> {
        self.lease.loss_cause()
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

    /// Returns another guard of this lock, and sends nothing. The lock is released with its last
    /// guard.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`].
    pub fn reenter(&self) -> Result<Self, Error> {
        self.lease.check()?;
        Ok(Self {
            lease: self.lease.clone(),
            hold: self.hold.clone(),
        })
    }

    /// How many guards this lock has.
    #[must_use]
    pub fn hold_count(&self) -> usize {
        Arc::strong_count(&self.hold)
    }

    /// Makes the lease end `ttl` from now, which may be sooner than before, but not within the
    /// minimum hold, nor beyond the maximum. A renewed lock goes on with this `ttl`.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`], [`Error::Invalid`] for less than a millisecond, and [`Error::Redis`] if the
    /// server refuses so long a lease.
    pub async fn extend(&self, ttl: Duration) -> Result<(), Error> {
        let ttl = round_down(ttl);
        if ttl.is_zero() || ttl > MAX_TIME {
            return Err(Error::Invalid("ttl must be 1 to 2^53 - 1 milliseconds"));
        }
        start_task(&self.lease, &self.hold.runtime);
        let extension = self.lease.renew(Renewal::Extension(ttl));
        self.lease.while_held(extension).await??;
        let_renewals_run(&self.hold.runtime).await;
        self.lease.check()
    }

    /// Runs a command only if the server still has this grant, in one step. In a cluster its keys
    /// must be in the slot of the lock.
    ///
    /// This package sends it once. A cluster connection of redis-rs sends it again after a broken
    /// connection, as it does with any command.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`], [`Error::Unsupported`] over a quorum, and [`Error::Redis`] with the error
    /// of the command. After a timeout or a broken connection the command may have run.
    pub async fn guarded<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, Error> {
        let reply = self.lease.guard(command).await?;
        T::from_redis_value(reply).map_err(|error| Error::Redis(error.into()))
    }

    /// Turns the lock into a handle for [`Locks::resume`](crate::Locks::resume), in any process.
    /// Nothing renews the lease until then.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`], [`Error::Redis`], and [`Error::Invalid`] while the lock has other guards,
    /// or if it has a maximum hold. This guard is dropped then.
    pub async fn export(self) -> Result<String, Error> {
        let mut hold = Arc::into_inner(self.hold)
            .ok_or(Error::Invalid("a re-entered lock cannot be exported"))?;
        let handle = self.lease.export().await?;
        hold.needs_release = false;
        self.lease
            .report(HoldOutcome::Exported, None, DeliverOn::Caller);
        Ok(handle.to_string())
    }

    /// Releases the lock, if this is its last guard.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if it was lost before, and [`Error::Redis`] if the server refuses the
    /// command.
    pub async fn release(self) -> Result<(), Error> {
        // Afterwards another thread may have released the last guard.
        let was_held = self.lease.check();
        let Some(mut hold) = Arc::into_inner(self.hold) else {
            return was_held;
        };
        self.lease.begin_release();
        let end = self.lease.end().ok_or(Error::Lost)?;
        let Ok(outcome) = timeout_at(end, pin!(self.lease.release())).await else {
            // The check logs the loss.
            return self.lease.check().and(Err(Error::Lost));
        };
        hold.needs_release = false;
        self.lease.report_release(&outcome, DeliverOn::Caller);
        outcome
    }

    /// Releases a lock that no caller has seen. Unlike `release`, this also waits for the reply if
    /// the lock is lost.
    pub(super) async fn give_up(self) {
        if let Some(mut hold) = Arc::into_inner(self.hold) {
            self.lease.begin_release();
            let release = release_and_report(&self.lease, DeliverOn::Caller);
            let _ = timeout(self.lease.ttl(), release).await;
            hold.needs_release = false;
            drop(Releasing(self.lease));
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.needs_release {
            self.lease.begin_release();
            let releasing = Releasing(self.lease.clone());
            let release = async move {
                release_and_report(&releasing.0, DeliverOn::Background).await;
                drop(releasing);
            };
            self.session
                .clean_up(&self.runtime, self.lease.ttl(), release);
        }
    }
}

/// Releases a lock for which no caller awaits the result, and tells the listeners instead. The
/// release goes on after a loss, because the server may still have the lock.
async fn release_and_report(lease: &Arc<Lease>, thread: DeliverOn) {
    let mut release = pin!(lease.release());
    if lease.is_observed()
        && let Ok(result) = lease.while_held(&mut release).await
    {
        lease.report_release(&result, thread);
    } else {
        let _ = release.await;
    }
}

/// A lease whose release may be cut short by a timeout or by the end of its runtime. When it is
/// dropped, it sends the hold's event if the release has not done so.
struct Releasing(Arc<Lease>);

impl Drop for Releasing {
    fn drop(&mut self) {
        // If the lease has expired, `check` reports the loss.
        if self.0.is_observed() && self.0.check().is_ok() {
            let cause = Some("its release did not finish".to_owned());
            self.0
                .report(HoldOutcome::Abandoned, cause, DeliverOn::Background);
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
