//! Mutexes, timeouts, and what it takes to stay on time in a busy tokio runtime.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use redis::RedisResult;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::protocol::no_reply;

/// Ignores poisoning, because destructors lock too and must not panic.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like `timeout`, but time in which the task could not run counts only up to a slice. So after a
/// blocked runtime, the connection's task still gets to read a reply that has arrived.
pub(crate) async fn timeout_while_running<T>(
    limit: Duration,
    call: impl Future<Output = T>,
) -> Option<T> {
    const SLICE: Duration = Duration::from_millis(100);
    const TIMER_LAG: Duration = Duration::from_millis(25);
    let (mut call, mut left) = (pin!(call), limit);
    while !left.is_zero() {
        let (slice, began) = (left.min(SLICE), Instant::now());
        if let Ok(outcome) = timeout_at(began + slice, &mut call).await {
            return Some(outcome);
        }
        let elapsed = began.elapsed();
        // A late last slice is repeated, each time shorter.
        let counted = if elapsed > slice + TIMER_LAG {
            slice.min(left / 2).max(TIMER_LAG)
        } else {
            elapsed
        };
        left = left.saturating_sub(counted);
    }
    None
}

pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = RedisResult<T>>,
) -> RedisResult<T> {
    let outcome = timeout_while_running(limit, call).await;
    outcome.unwrap_or_else(|| Err(no_reply()))
}

/// Work whose task is started later, if the work still exists by then.
pub(crate) trait Deferred: Send + Sync {
    fn start(self: Arc<Self>, runtime: &Handle);
}

/// Keeps the timers and sockets of a multi-threaded runtime going while one of its tasks computes.
///
/// One worker of tokio 1.x polls them. When it goes on to run a task, the idle workers sleep until
/// they get work (tokio-rs/tokio#4730). So a thread hands the runtime an empty task now and then.
#[derive(Default)]
pub(crate) struct Alarm(Mutex<Weak<Awake>>);

/// The alarm's thread runs while others share this value.
#[derive(Default)]
pub(crate) struct Awake(Mutex<Vec<(Weak<dyn Deferred>, Handle)>>);

impl Alarm {
    pub(crate) const INTERVAL: Duration = Duration::from_millis(50);

    /// `None` if no thread runs.
    pub(crate) fn keep_awake(&self, runtime: &Handle) -> Option<Arc<Awake>> {
        if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
            return None;
        }
        let mut current = locked(&self.0);
        if let Some(awake) = current.upgrade() {
            return Some(awake);
        }
        let awake = Arc::new(Awake::default());
        let (mut own, runtime) = (awake.clone(), runtime.clone());
        let last_ring = LastRing(Arc::downgrade(&awake));
        let (alive, has_ended) = oneshot::channel::<()>();
        runtime.spawn(async move {
            let _ = has_ended.await;
            drop(last_ring);
        });
        let wake = move || {
            let _alive = alive;
            loop {
                thread::sleep(Self::INTERVAL);
                runtime.spawn(async {});
                own.start_deferred();
                // Succeeds only for the last user, and then no other can join.
                match Arc::try_unwrap(own) {
                    Ok(_) => return,
                    Err(shared) => own = shared,
                }
            }
        };
        if let Err(error) = thread::Builder::new().name("redis-lock".into()).spawn(wake) {
            log::warn!("cannot start a thread, so a busy task may delay renewals: {error}");
            return None;
        }
        *current = Arc::downgrade(&awake);
        Some(awake)
    }
}

/// Starts the deferred work if the runtime ends first, so that the work learns of that at once.
struct LastRing(Weak<Awake>);

impl Drop for LastRing {
    fn drop(&mut self) {
        if let Some(awake) = self.0.upgrade() {
            awake.start_deferred();
        }
    }
}

impl Awake {
    /// Starts the work when the alarm next rings, provided that the caller still shares this value.
    pub(crate) fn defer(&self, work: Weak<dyn Deferred>, runtime: &Handle) {
        let mut deferred = locked(&self.0);
        // Frees the memory of the last work for the next, while it is still in the cache.
        deferred.pop_if(|(last, _)| last.strong_count() == 0);
        deferred.push((work, runtime.clone()));
    }

    fn start_deferred(&self) {
        for (work, runtime) in locked(&self.0).drain(..) {
            if let Some(work) = work.upgrade() {
                work.start(&runtime);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_timeout_leaves_time_to_read_after_a_blocked_runtime() {
        let limit = Duration::from_secs(1);
        let mut call = pin!(timeout_while_running(limit, std::future::pending::<()>()));
        assert!(call.as_mut().now_or_never().is_none());
        tokio::time::advance(limit * 5).await;
        let unblocked = Instant::now();
        call.await;
        assert_eq!(unblocked.elapsed(), Duration::from_millis(900));
    }
}
