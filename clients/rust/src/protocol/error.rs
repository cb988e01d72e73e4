//! Defines the public error type, and classifies Redis errors as transient or permanent.

use std::io;
use std::time::Duration;

use redis::{ErrorKind, RedisError, RetryMethod};

/// These words identify a refusal due to `lock.max-ttl` or `lock.quorum-max-ttl`, which has no
/// error code of its own.
const TTL_TOO_LONG: &str = "max-ttl allows";

const NO_REPLY: &str = "no reply from the server";

/// Why an operation on a lock failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The lock was not granted before the caller's wait ended. It may be free, if the server is in
    /// its quiet time after a restart or failover.
    #[error("the lock was not granted in time: it is taken, or the server has paused new locks")]
    Busy,
    /// The lock was lost before it was released, so somebody else may have worked at the same time.
    /// [`LockGuard::loss_cause`](crate::LockGuard::loss_cause) says why.
    #[error("the lock was lost")]
    Lost,
    /// Waiting would be a deadlock: the owner would wait for itself, directly or through other
    /// owners.
    #[error("{0}")]
    Deadlock(#[source] redis::RedisError),
    /// The server's limit on the number of waiting requests has been reached.
    #[error("{0}")]
    QueueFull(#[source] redis::RedisError),
    /// [`Locks::close`](crate::Locks::close) was called.
    #[error("the locks are closed")]
    Closed,
    /// A quorum does not support this setting or operation. No request was sent.
    #[error("{0}")]
    Unsupported(&'static str),
    /// A setting, a handle or the call itself is invalid. No request was sent.
    #[error("{0}")]
    Invalid(&'static str),
    /// A Redis command failed or got no reply.
    #[error(transparent)]
    Redis(redis::RedisError),
}

impl From<redis::RedisError> for Error {
    fn from(error: redis::RedisError) -> Self {
        match error.code() {
            Some("DEADLOCK") => Self::Deadlock(error),
            Some("QUEUEFULL") => Self::QueueFull(error),
            _ if is_unknown_command(&error) => {
                let text = if starts_with(&error, "unknown command 'LOCK.Q") {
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

pub(crate) fn timed_out(text: impl Into<String>) -> RedisError {
    io::Error::new(io::ErrorKind::TimedOut, text.into()).into()
}

pub(crate) fn no_reply() -> RedisError {
    timed_out(NO_REPLY)
}

pub(crate) fn is_no_reply(error: &RedisError) -> bool {
    error.is_timeout() && error.to_string() == NO_REPLY
}

pub(crate) fn slow_link(ttl: Duration) -> RedisError {
    let text = "the lease expired before the reply arrived: raise ttl";
    timed_out(with_ttl(text, ttl))
}

/// Appends the `ttl` to a message about an expired lease, which helps users to spot a `ttl` in the
/// wrong unit.
pub(crate) fn with_ttl(text: &str, ttl: Duration) -> String {
    format!("{text} (ttl {} ms)", ttl.as_millis())
}

pub(crate) fn is_unknown_command(error: &RedisError) -> bool {
    starts_with(error, "unknown command")
}

/// Whether the error is an `ERR` reply whose text has this prefix. Later words prove nothing,
/// because a reply can quote a key.
fn starts_with(error: &RedisError, prefix: &str) -> bool {
    error.code() == Some("ERR") && error.detail().is_some_and(|text| text.starts_with(prefix))
}

/// Whether the error suggests that another server may have become the primary.
pub(crate) fn needs_lookup(error: &RedisError) -> bool {
    match error.code() {
        Some(code) => matches!(code, "READONLY" | "NOREPLICAS" | "MASTERDOWN"),
        None => !matches!(error.retry_method(), RetryMethod::NoRetry),
    }
}

/// Whether a retry may succeed. `MOVED` and `ASK` reach this function only when redis-rs has given
/// up following redirections.
pub(crate) fn is_transient(error: &RedisError) -> bool {
    match error.code() {
        Some(
            "LOADING" | "BUSY" | "CLUSTERDOWN" | "TRYAGAIN" | "UNBLOCKED" | "QUIET" | "MOVED"
            | "ASK",
        ) => true,
        Some("NOQUORUM") => !error.to_string().contains(TTL_TOO_LONG),
        _ => error.kind() != ErrorKind::AuthenticationFailed && needs_lookup(error),
    }
}

/// Whether the error only says that there is no connection, without the reason.
pub(crate) fn hides_cause(error: &RedisError) -> bool {
    error.kind() == ErrorKind::ClusterConnectionNotFound
}

/// Whether the server has reached `maxclients`. It closes the connection after this reply.
pub(crate) fn is_full(error: &RedisError) -> bool {
    error
        .detail()
        .is_some_and(|detail| detail.starts_with("max number of clients"))
}

/// Whether the error means that requests should move on to the next coordinator.
pub(crate) fn cannot_serve(error: &RedisError) -> bool {
    is_transient(error) || is_full(error)
}

/// If the server refused the `ttl` as too long, returns the lease to ask for instead.
pub(crate) fn allowed_ttl(error: &RedisError) -> Option<Duration> {
    if !starts_with(error, "ttl ") && error.code() != Some("NOQUORUM") {
        return None;
    }
    // A coordinator's error can quote the limits of several nodes. The lowest one applies.
    let limits = error.detail()?.split(TTL_TOO_LONG).skip(1);
    limits
        .filter_map(|rest| rest.strip_prefix(": ")?.split_once(" ms")?.0.parse().ok())
        .filter(|&limit| limit > 0)
        .min()
        .map(Duration::from_millis)
}
