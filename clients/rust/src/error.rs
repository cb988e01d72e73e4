//! What a caller can act on.

/// Why a lock was not granted, or not kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The lock was not granted within the time that the caller would wait.
    #[error("the lock was not granted in time")]
    Busy,
    /// The lock was lost before it was released, so somebody else may have worked at the same time.
    #[error("the lock was lost")]
    Lost,
    /// The owner would wait for itself, directly or through other owners.
    #[error("{0}")]
    Deadlock(#[source] redis::RedisError),
    /// As many requests wait already as the server allows.
    #[error("{0}")]
    QueueFull(#[source] redis::RedisError),
    /// [`Locks::close`](crate::Locks::close) was called.
    #[error("the locks are closed")]
    Closed,
    /// A quorum cannot keep this kind of lock. Nothing was sent.
    #[error("{0}")]
    Unsupported(&'static str),
    /// A setting, a handle or the call itself is wrong. Nothing was sent.
    #[error("{0}")]
    Invalid(&'static str),
    /// The command failed, or had no answer.
    #[error(transparent)]
    Redis(redis::RedisError),
}

impl From<redis::RedisError> for Error {
    fn from(error: redis::RedisError) -> Self {
        match error.code() {
            Some("DEADLOCK") => Self::Deadlock(error),
            Some("QUEUEFULL") => Self::QueueFull(error),
            Some("ERR") if error.to_string().contains("unknown command") => {
                let text = if error.to_string().contains("command 'LOCK.Q") {
                    "the redis-lock module is not loaded: a coordinator needs libredis_quorum.so"
                } else {
                    "the redis-lock module is not loaded"
                };
                Self::Redis((error.kind(), text, error.to_string()).into())
            }
            _ => Self::Redis(error),
        }
    }
}
