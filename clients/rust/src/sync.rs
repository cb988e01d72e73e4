//! Helpers for mutexes and timeouts.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use redis::RedisResult;
use tokio::time::timeout;

use crate::protocol::no_reply;

/// Ignores poisoning, because destructors lock too and must not panic.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = RedisResult<T>>,
) -> RedisResult<T> {
    timeout(limit, call)
        .await
        .unwrap_or_else(|_| Err(no_reply()))
}
