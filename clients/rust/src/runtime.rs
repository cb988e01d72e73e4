//! Helpers for locking mutexes, for timeouts that tolerate a blocked tokio runtime, and for work
//! that must go on while its caller is not polled.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;
use std::{io, panic};

use redis::{RedisError, RedisResult};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::protocol::no_reply;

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

/// Runs `work` in a task, so that it finishes even if the application stops polling this future, as
/// a buffered stream does while its consumer is busy.
///
/// Dropping this future drops `work` before it returns. Aborting the task would not be enough:
/// another thread could still be sending a request, which could then follow its own withdrawal.
pub(crate) async fn in_task<T, E>(
    work: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E>
where
    T: Send + 'static,
    E: From<RedisError> + Send + 'static,
{
    // Poll once before spawning, so that requests join their queues in the order of the calls.
    let mut work = Box::pin(work);
    if let Poll::Ready(outcome) = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await
    {
        return outcome;
    }
    let work = Arc::new(Mutex::new(Some(work)));
    let mut task = Task {
        work: Arc::downgrade(&work),
        handle: tokio::spawn(poll_fn(move |context| match &mut *locked(&work) {
            Some(work) => work.as_mut().poll(context),
            None => Poll::Pending,
        })),
    };
    (&mut task.handle)
        .await
        .unwrap_or_else(|error| match error.try_into_panic() {
            Ok(panic) => panic::resume_unwind(panic),
            Err(error) => Err(RedisError::from(io::Error::other(error)).into()),
        })
}

struct Task<F: Future> {
    work: Weak<Mutex<Option<Pin<Box<F>>>>>,
    handle: JoinHandle<F::Output>,
}

impl<F: Future> Drop for Task<F> {
    fn drop(&mut self) {
        if let Some(work) = self.work.upgrade() {
            *locked(&work) = None;
        }
        self.handle.abort();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn work_in_a_task_is_dropped_together_with_its_caller() {
        let owned = Arc::new(());
        let is_alive = Arc::downgrade(&owned);
        let call = in_task(async move {
            std::future::pending::<()>().await;
            RedisResult::Ok(owned)
        });
        assert!(call.now_or_never().is_none());
        assert_eq!(is_alive.strong_count(), 0);
    }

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
