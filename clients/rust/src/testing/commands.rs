//! Parses the requests that this package sends, and answers them from the table as the module
//! would.

use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use redis::{Arg, Cmd, RedisError, RedisResult, Value, make_extension_error};
use tokio::time::Instant;

use super::table::{Entry, Refusal, Request, Table};
use crate::protocol::{MAX_TIME, Mode, Queue, Reply, milliseconds};

// These are the limits of a server with default settings. `MemoryServer` enforces them, so that a
// test cannot pass with values that such a server refuses.
const MAX_KEEP: Duration = Duration::from_secs(60);
const MAX_OWNER_BYTES: usize = 512;
const MAX_PERMITS: u32 = 1000;

pub(super) fn execute(table: &mut Table, command: &Cmd, now: Instant) -> RedisResult<Value> {
    let words = command.args_iter().map(|word| match word {
        Arg::Simple(bytes) => String::from_utf8_lossy(bytes),
        _ => "0".into(),
    });
    let words: Vec<_> = words.collect();
    let reply = |exists: Option<bool>| Ok(Value::Int(exists.map_or(-1, i64::from)));
    match words.iter().map(AsRef::as_ref).collect::<Vec<_>>()[..] {
        ["LOCK.RENEW", key, owner, ttl, "TOKEN", token] => {
            reply(table.end_at(key, owner, number(token)?, now + time(ttl)?))
        }
        ["LOCK.RELEASE", key, owner, "TOKEN", token] => {
            reply(table.release(key, owner, number(token)?, now))
        }
        ["LOCK.RELEASE", key, owner, "TOKEN", token, "REQID", _] => {
            reply(table.end_at(key, owner, number(token)?, now))
        }
        [
            "LOCK.ACQUIRE",
            key,
            owner,
            ttl,
            "REQID",
            id,
            ref options @ ..,
        ] => {
            let (request, queue) = parse_request(owner, id, options)?;
            match table.acquire(key, request, Some(time(ttl)?), queue, now) {
                Ok(Reply::Granted(token)) => Ok(integer(token)),
                Ok(Reply::Queued) => Ok(Value::Int(0)),
                Ok(Reply::Busy) => Ok(Value::Nil),
                Ok(Reply::Ended) => {
                    Err(error("ENDED", "this request is over: it gave up its place"))
                }
                Err(Refusal::Deadlock(waits)) => Err(error("DEADLOCK", &waits)),
                Err(Refusal::QueueFull) => Err(error(
                    "QUEUEFULL",
                    "too many requests of this owner wait for this lock",
                )),
            }
        }
        ["LOCK.INFO", key] => Ok(describe(table.get(key).unwrap_or(&Entry::default()), now)),
        _ => Err(refusal(&format!(
            "MemoryServer keeps locks and no data, so it does not run {}: use a real server",
            words[0]
        ))),
    }
}

fn parse_request<'a>(
    owner: &str,
    id: &str,
    options: &[&'a str],
) -> RedisResult<(Request, Queue<'a>)> {
    if !(1..=MAX_OWNER_BYTES).contains(&owner.len()) {
        return Err(refusal("owner must be 1 to 512 bytes long"));
    }
    if owner == "*" {
        return Err(refusal("REQID needs an owner of yours, not '*'"));
    }
    let (mode, options) = match options {
        ["SHARED", rest @ ..] => (Mode::Shared, rest),
        ["LIMIT", limit, "PERMITS", permits, rest @ ..] => (parse_limit(limit, permits)?, rest),
        ["LIMIT", limit, rest @ ..] => (parse_limit(limit, "1")?, rest),
        rest => (Mode::Exclusive, rest),
    };
    let queue = match *options {
        [] => Queue::Skip,
        ["QUEUE", "0"] => Queue::Leave,
        ["QUEUE", keep, "NOTIFY", channel] => match time(keep)? {
            keep if keep <= MAX_KEEP => Queue::Join { keep, channel },
            _ => return Err(refusal("QUEUE is longer than lock.max-keep allows")),
        },
        _ => return Err(refusal("MemoryServer does not know these options")),
    };
    let (owner, id) = (owner.to_owned(), id.to_owned());
    Ok((Request { owner, id, mode }, queue))
}

fn parse_limit(limit: &str, permits: &str) -> RedisResult<Mode> {
    let (limit, permits) = (number::<NonZeroU32>(limit)?.get(), number(permits)?);
    if !(1..=limit.min(MAX_PERMITS)).contains(&permits) {
        return Err(refusal("PERMITS must be 1 to 1000, and at most LIMIT"));
    }
    Ok(Mode::Limit { limit, permits })
}

/// Builds a reply to `LOCK.INFO` with only the fields that the package reads.
fn describe(entry: &Entry, now: Instant) -> Value {
    let ttl =
        |end: Option<Instant>| end.map_or(Value::Int(-1), |end| integer(milliseconds(end - now)));
    let grants = entry.holds.iter().map(|hold| {
        map([
            ("owner", text(&hold.request.owner)),
            ("token", integer(hold.token)),
            ("ttl", ttl(hold.end)),
            ("permits", integer(hold.request.permits())),
        ])
    });
    let mode = match entry.holds.first() {
        None => Value::Nil,
        Some(_) if entry.is_exclusive() => text("exclusive"),
        Some(_) => text("shared"),
    };
    map([
        ("mode", mode),
        (
            "ttl",
            ttl(entry.holds.iter().filter_map(|hold| hold.end).max()),
        ),
        ("waiters", integer(entry.queue.len())),
        ("grants", Value::Array(grants.collect())),
    ])
}

fn map<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Map(fields.map(|(name, value)| (text(name), value)).into())
}

fn text(text: &str) -> Value {
    Value::BulkString(text.into())
}

fn integer(number: impl TryInto<i64>) -> Value {
    Value::Int(number.try_into().unwrap_or(i64::MAX))
}

fn number<T: FromStr>(word: &str) -> RedisResult<T> {
    word.parse().map_err(|_| out_of_range(word))
}

fn time(word: &str) -> RedisResult<Duration> {
    let time = Some(Duration::from_millis(number(word)?));
    time.filter(|time| !time.is_zero() && *time <= MAX_TIME)
        .ok_or_else(|| out_of_range(word))
}

fn out_of_range(word: &str) -> RedisError {
    refusal(&format!("{word} is not an integer or out of range"))
}

fn refusal(detail: &str) -> RedisError {
    error("ERR", detail)
}

fn error(code: &str, detail: &str) -> RedisError {
    make_extension_error(code.into(), Some(detail.into()))
}
