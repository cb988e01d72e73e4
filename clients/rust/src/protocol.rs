//! Requests, replies, and the constants that all packages share. `docs/clients.md` explains them.

use std::io;
use std::time::Duration;

use redis::{Cmd, ErrorKind, RedisError, RedisResult, RetryMethod, ToRedisArgs, Value, cmd};

pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const GRACE: Duration = Duration::from_secs(1);
pub(crate) const MIN_BACKOFF: Duration = Duration::from_millis(50);
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(1);
pub(crate) const MAX_IN_FLIGHT: usize = 256;
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const SUBSCRIBER_IDLE_TIME: Duration = Duration::from_secs(10);
pub(crate) const REFUSED_SUBSCRIPTION: Duration = Duration::from_secs(30);

/// Longer than an attempt, since connecting takes several round trips.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Exclusive,
    Shared,
    Limit(u32),
}

/// What a request does if the lock is taken.
#[derive(Clone, Copy)]
pub(crate) enum Queue<'a> {
    Skip,
    Join { keep: Duration, channel: &'a str },
    Leave,
}

/// What every command about one hold repeats.
#[derive(Clone)]
pub(crate) struct Holder {
    pub(crate) key: String,
    pub(crate) owner: String,
    pub(crate) ttl: Duration,
}

impl Holder {
    pub(crate) fn acquire(&self, id: &str, mode: Mode, queue: Queue<'_>) -> Cmd {
        let mut command = self.command("LOCK.ACQUIRE", (milliseconds(self.ttl), "REQID", id));
        match mode {
            Mode::Exclusive => &mut command,
            Mode::Shared => command.arg("SHARED"),
            Mode::Limit(limit) => command.arg(("LIMIT", limit)),
        };
        match queue {
            Queue::Skip => &mut command,
            Queue::Join { keep, channel } => {
                command.arg(("QUEUE", milliseconds(keep), "NOTIFY", channel))
            }
            Queue::Leave => command.arg(("QUEUE", 0)),
        };
        command
    }

    pub(crate) fn renew(&self, token: u64) -> Cmd {
        self.command("LOCK.RENEW", (milliseconds(self.ttl), "TOKEN", token))
    }

    pub(crate) fn release(&self, token: u64) -> Cmd {
        self.command("LOCK.RELEASE", ("TOKEN", token))
    }

    fn command(&self, name: &str, arguments: impl ToRedisArgs) -> Cmd {
        let mut command = cmd(name);
        command.arg(&self.key).arg(&self.owner).arg(arguments);
        command
    }
}

/// A reply to `LOCK.ACQUIRE`.
#[derive(Clone, Copy)]
pub(crate) enum Reply {
    Granted(u64),
    Queued,
    Busy,
    Ended,
}

pub(crate) fn decode_acquire(reply: RedisResult<Value>) -> RedisResult<Reply> {
    match reply {
        Ok(Value::Int(token @ 1..)) => Ok(Reply::Granted(token.unsigned_abs())),
        Ok(Value::Int(0)) => Ok(Reply::Queued),
        Ok(Value::Nil) => Ok(Reply::Busy),
        Ok(other) => Err(unexpected(&other)),
        Err(error) => match error.code() {
            Some("QUIET") => Ok(Reply::Busy),
            Some("ENDED") => Ok(Reply::Ended),
            _ => Err(error),
        },
    }
}

/// Decodes a reply to `LOCK.RENEW` or `LOCK.RELEASE`.
pub(crate) fn decode_held(reply: RedisResult<Value>) -> RedisResult<bool> {
    match reply? {
        Value::Int(1) => Ok(true),
        Value::Int(0 | -1) => Ok(false),
        other => Err(unexpected(&other)),
    }
}

fn unexpected(reply: &Value) -> RedisError {
    (
        ErrorKind::UnexpectedReturnType,
        "unexpected reply",
        format!("{reply:?}"),
    )
        .into()
}

pub(crate) fn no_reply() -> RedisError {
    io::Error::new(io::ErrorKind::TimedOut, "no reply from the server").into()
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
        _ => error.kind() != ErrorKind::AuthenticationFailed && needs_lookup(error),
    }
}

/// Growing pauses, with jitter.
#[derive(Default)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn next(&mut self) -> Duration {
        self.0 = (self.0 * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        self.0.mul_f64(rand::random_range(0.5..1.0))
    }
}

pub(crate) fn random_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
