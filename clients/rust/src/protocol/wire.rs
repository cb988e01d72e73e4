//! Requests, replies and messages.

use std::time::Duration;

use redis::{Arg, Cmd, ErrorKind, RedisError, RedisResult, ToRedisArgs, Value};
use tokio::time::Instant;

use super::constants::MAX_NUMBER;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Exclusive,
    Shared,
    Limit { limit: u32, permits: u32 },
}

/// What a request does if the lock is taken.
#[derive(Clone, Copy)]
pub(crate) enum Queue<'a> {
    Skip,
    Join { keep: Duration, channel: &'a str },
    Leave,
}

/// How a lock is kept.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Settings {
    pub(crate) ttl: Duration,
    pub(crate) is_fixed: bool,
    /// The caller has set no `ttl`, and the lease is renewed: a shorter one serves as well.
    pub(crate) follows_limit: bool,
    pub(crate) min_hold: Duration,
    pub(crate) max_hold: Option<Duration>,
}

/// What every command about one hold repeats.
#[derive(Clone)]
pub(crate) struct Holder {
    pub(crate) key: String,
    pub(crate) owner: String,
    /// As it was at the grant.
    pub(crate) settings: Settings,
}

impl Holder {
    pub(crate) fn acquire(&self, id: &str, mode: Mode, queue: Queue<'_>) -> Cmd {
        let mut command = self.command(
            "LOCK.ACQUIRE",
            (milliseconds(self.settings.ttl), "REQID", id),
        );
        match mode {
            Mode::Exclusive => &mut command,
            Mode::Shared => command.arg("SHARED"),
            // Modules before 0.1.7 reject `PERMITS`, so a request for one permit omits it.
            Mode::Limit { limit, permits: 1 } => command.arg(("LIMIT", limit)),
            Mode::Limit { limit, permits } => command.arg(("LIMIT", limit, "PERMITS", permits)),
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

    /// A `block` of zero waits for ever.
    pub(crate) fn acquire_on_quorum(&self, mode: Mode, block: Option<Duration>) -> Cmd {
        let shared = matches!(mode, Mode::Shared).then_some("SHARED");
        let block = block.map(|block| ("BLOCK", milliseconds(block)));
        self.command(
            "LOCK.QACQUIRE",
            (milliseconds(self.settings.ttl), block, shared),
        )
    }

    pub(crate) fn guard(&self, token: u64, guarded: &Cmd) -> Cmd {
        let mut command = request("LOCK.GUARD", &self.key);
        command.arg(token);
        for argument in guarded.args_iter() {
            match argument {
                Arg::Simple(bytes) => command.arg(bytes),
                // The cursor of a scan.
                _ => command.arg(0),
            };
        }
        command
    }

    pub(crate) fn release(&self, token: u64) -> Cmd {
        self.command("LOCK.RELEASE", ("TOKEN", token))
    }

    fn command(&self, name: &str, arguments: impl ToRedisArgs) -> Cmd {
        let mut command = request(name, &self.key);
        command.arg(&self.owner).arg(arguments);
        command
    }
}

/// Begins a command, with room for the usual arguments.
pub(crate) fn request(name: &str, key: &str) -> Cmd {
    let mut command = Cmd::with_capacity(12, 256 + key.len());
    command.arg(name).arg(key);
    command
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

/// Decodes a reply to `LOCK.QACQUIRE` into the token and the validity.
pub(crate) fn decode_quorum_grant(reply: &Value) -> RedisResult<Option<(u64, Duration)>> {
    match reply.as_sequence() {
        _ if *reply == Value::Nil => Ok(None),
        Some(&[Value::Int(token @ 1..), Value::Int(validity @ 0..)]) => Ok(Some((
            token.unsigned_abs(),
            Duration::from_millis(validity.unsigned_abs()),
        ))),
        _ => Err(unexpected(reply)),
    }
}

/// Decodes a reply to `LOCK.RENEW` or `LOCK.RELEASE`.
pub(crate) fn decode_held(reply: &Value) -> RedisResult<bool> {
    match reply {
        Value::Int(1) => Ok(true),
        Value::Int(0 | -1) => Ok(false),
        other => Err(unexpected(other)),
    }
}

/// A grant in a message.
#[derive(Clone, Copy)]
pub(crate) struct Notice {
    pub(crate) token: u64,
    /// From the start of the place to the end of the unclaimed grant.
    pub(crate) span: Duration,
    pub(crate) arrived: Instant,
}

/// Decodes a message into a request id and a grant. No grant means "ask again".
pub(crate) fn decode_message(text: &str, arrived: Instant) -> (&str, Option<Notice>) {
    let mut words = text.split(' ');
    let id = words.next().unwrap_or_default();
    let mut number = || words.next().and_then(parse_number);
    let notice = match (number(), number().map(Duration::from_millis)) {
        (Some(token @ 1..), Some(span)) => Some(Notice {
            token,
            span,
            arrived,
        }),
        _ => None,
    };
    (id, notice)
}

pub(crate) fn parse_number(text: &str) -> Option<u64> {
    let number = text.parse().ok()?;
    (number <= MAX_NUMBER && !text.starts_with('+')).then_some(number)
}

fn unexpected(reply: &Value) -> RedisError {
    (
        ErrorKind::UnexpectedReturnType,
        "unexpected reply",
        format!("{reply:?}"),
    )
        .into()
}

pub(crate) fn random_id() -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut id = String::with_capacity(32);
    for byte in rand::random::<u128>().to_ne_bytes() {
        id.extend([byte >> 4, byte & 15].map(|digit| char::from(DIGITS[usize::from(digit)])));
    }
    id
}

/// Rounds to what the server is told.
pub(crate) fn round_down(duration: Duration) -> Duration {
    Duration::from_millis(milliseconds(duration))
}

pub(crate) fn round_up(duration: Duration) -> Duration {
    round_down(duration.saturating_add(Duration::from_nanos(999_999)))
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
