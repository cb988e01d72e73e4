//! Helpers for locking mutexes, for timeouts that tolerate a blocked tokio runtime, and for work
//! that must go on while its caller is not polled.

mod job;
mod sequence;

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use redis::RedisResult;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Instant, timeout_at};

use crate::protocol::no_reply;
pub(crate) use job::{BACKUP_DELAY, with_backup};
pub(crate) use sequence::Sequence;

/// Locks a mutex and ignores poisoning, because destructors call this too and must not panic.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like `timeout`, but a period in which the runtime was blocked counts as 100 ms at most. After
/// such a period, the connection's task thus still has time to read a reply that has already
/// arrived.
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
        // If the timer fired late, the runtime was blocked. Count no more than half of the time
        // left, down to `TIMER_LAG`, so that even a late final slice is followed by a shorter one.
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

pub(crate) fn has_workers(runtime: &Handle) -> bool {
    runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
}

/// Lets other workers run the task that this thread has last spawned or woken. Tokio 1.x keeps that
/// task in a slot from which no other worker can steal, so this puts an empty task in its place.
/// Unlike a yield, it also works in another executor's `block_on`.
pub(crate) fn share_woken_task(runtime: &Handle) {
    if has_workers(runtime) {
        runtime.spawn(async {});
    }
}

/// Lets other tasks run. Tokio's `yield_now` never returns in another executor's `block_on`. A
/// timer can hang there too, and it panics while its runtime shuts down.
pub(crate) fn yield_once() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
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
