//! What a caller can act on, and which failures are worth a retry.

use std::io;
use std::time::Duration;

use redis::{ErrorKind, RedisError, RetryMethod};

use super::constants::MIN_GUESSED_TTL;
use super::wire::{Settings, round_down};

/// Ends the refusals of `lock.max-ttl` and `lock.quorum-max-ttl`, which have no code of their own.
const TTL_TOO_LONG: &str = "max-ttl allows";

const NO_REPLY: &str = "no reply from the server";

/// Why a lock was not granted, or not kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The lock was not granted within the time that the caller would wait.
    #[error("the lock was not granted in time")]
    Busy,
    /// The lock was lost before it was released, so somebody else may have worked at the same time.
    /// [`LockGuard::loss_cause`](crate::LockGuard::loss_cause) says why.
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
            _ if is_unknown_command(&error) => {
                let text = if error.to_string().contains("command 'LOCK.Q") {
                    "the redis-lock module is not loaded: a coordinator needs libredis_quorum.so"
                } else {
                    "the redis-lock module is not loaded"
                };
                Self::Redis((error.kind(), text, error.to_string()).into())
            }
            Some("ERR") if error.detail() == Some("unknown option 'PERMITS'") => {
                let text =
                    "to take several permits, upgrade the redis-lock module to 0.1.7 or later";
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

/// Adds the length of an expired lease, which reveals a `ttl` in the wrong unit.
pub(crate) fn with_ttl(text: &str, ttl: Duration) -> String {
    format!("{text} (ttl {} ms)", ttl.as_millis())
}

pub(crate) fn is_unknown_command(error: &RedisError) -> bool {
    error.code() == Some("ERR") && error.to_string().contains("unknown command")
}

/// Whether another server may be the primary by now.
pub(crate) fn needs_lookup(error: &RedisError) -> bool {
    match error.code() {
        Some(code) => matches!(code, "READONLY" | "NOREPLICAS" | "MASTERDOWN"),
        None => !matches!(error.retry_method(), RetryMethod::NoRetry),
    }
}

/// Whether a retry may succeed. Redirections get here when redis-rs has followed too many.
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

/// Whether the error says that there is no connection, and not why.
pub(crate) fn hides_cause(error: &RedisError) -> bool {
    error.kind() == ErrorKind::ClusterConnectionNotFound
}

/// Whether the server has reached `maxclients`. It closes the connection after this reply.
pub(crate) fn is_full(error: &RedisError) -> bool {
    error
        .detail()
        .is_some_and(|detail| detail.starts_with("max number of clients"))
}

/// Whether a coordinator is to be left for the next.
pub(crate) fn cannot_serve(error: &RedisError) -> bool {
    is_transient(error) || is_full(error)
}

/// The longest lease to ask for, if the server refused the `ttl` as too long. Older modules do not
/// name their limit, so it is approached by halves.
pub(crate) fn allowed_ttl(error: &RedisError, settings: Settings) -> Option<Duration> {
    if !matches!(error.code(), Some("ERR" | "NOQUORUM")) {
        return None;
    }
    // A coordinator quotes several nodes.
    let limits = error.detail()?.split(TTL_TOO_LONG).skip(1).map(|rest| {
        let number = rest
            .strip_prefix(": ")
            .and_then(|rest| rest.split_once(" ms"));
        match number.and_then(|(number, _)| number.parse().ok()) {
            Some(limit @ 1..) => Duration::from_millis(limit),
            _ => round_down(settings.ttl / 2)
                .max(MIN_GUESSED_TTL)
                .max(settings.min_hold),
        }
    });
    limits.min()
}
