//! Mutexes, timeouts, and what it takes to stay on time in a busy tokio runtime.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use redis::RedisResult;
use tokio::runtime::{Handle, Id, RuntimeFlavor};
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

/// A use of the thread of [`keep_awake`].
pub(crate) type Awake = Option<Arc<()>>;

/// Keeps the timers and sockets of a multi-threaded runtime going while one of its tasks computes,
/// for as long as one of the returned values lives.
///
/// One worker of tokio 1.x polls them. When it goes on to run a task, the idle workers sleep until
/// they get work (tokio-rs/tokio#4730). So a thread hands the runtime an empty task now and then.
pub(crate) fn keep_awake(runtime: &Handle) -> Awake {
    const INTERVAL: Duration = Duration::from_millis(50);
    static THREADS: Mutex<Vec<(Id, Weak<()>)>> = Mutex::new(Vec::new());

    if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
        return None;
    }
    let mut threads = locked(&THREADS);
    let mut of_runtime = threads.iter().filter(|(id, _)| *id == runtime.id());
    if let Some(users) = of_runtime.find_map(|(_, users)| users.upgrade()) {
        return Some(users);
    }
    let users = Arc::new(());
    threads.retain(|(_, users)| users.strong_count() > 0);
    threads.push((runtime.id(), Arc::downgrade(&users)));
    drop(threads);
    let (mut own, runtime) = (users.clone(), runtime.clone());
    let wake = move || {
        loop {
            thread::sleep(INTERVAL);
            runtime.spawn(async {});
            // Succeeds only for the last user, and then no other can join.
            match Arc::try_unwrap(own) {
                Ok(()) => return,
                Err(shared) => own = shared,
            }
        }
    };
    if let Err(error) = thread::Builder::new().name("redis-lock".into()).spawn(wake) {
        log::warn!("cannot start a thread, so a busy task may delay renewals: {error}");
    }
    Some(users)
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
