//! Parses and validates the arguments of lock commands, for both server modules.
//!
//! A command takes its positional arguments with [`required`], converts them with [`owner`], [`ttl`] or [`keys`], and
//! passes the rest to [`Options::parse`]. It does so before it opens a key, so an [`Error`] never leaves a partial
//! change.
//!
//! Functions that read from the argument list are generic over its item type, so they accept both the server's strings
//! and byte slices.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    reason = "a field whose name and type say it all needs no comment"
)]

mod error;

pub use error::{Error, Printable};
use lock::engine::{Timeout, Wait};
use lock::lease::{MAX_TTL_MS, Ttl};
use lock::permits::Permits;
use lock::record::{MAX_OWNER_LEN, MAX_REQUEST_LEN, Owner, RequestId};
use lock::rules::Mode;
use lock::token::Token;
use std::collections::HashSet;
use std::num::{NonZeroU32, NonZeroU64};
use uuid::Uuid;

/// The default `COUNT` of `LOCK.CONTENDED`, `LOCK.QUEUE`, `LOCK.SLOWLOG` and `LOCK.WATCHED`.
pub const DEFAULT_COUNT: usize = 10;

/// The maximum `COUNT`. Integers up to this value are exact in client languages whose numbers are doubles.
const MAX_COUNT: u64 = (1 << 53) - 1;

/// The longest name of a channel, in bytes.
const MAX_CHANNEL_LEN: usize = 512;

/// The next mandatory argument.
pub fn required<W>(args: &mut impl Iterator<Item = W>) -> Result<W, Error> {
    args.next().ok_or(Error::WrongArity)
}

/// Fails if any argument is left over.
pub fn end(args: &mut impl Iterator) -> Result<(), Error> {
    match args.next() {
        None => Ok(()),
        Some(_) => Err(Error::WrongArity),
    }
}

/// Parses an owner, checking its length.
pub fn owner(bytes: &[u8]) -> Result<Owner<'_>, Error> {
    Owner::new(bytes).ok_or(Error::BadLength {
        name: "owner",
        max: MAX_OWNER_LEN,
    })
}

/// Parses a TTL in milliseconds.
pub fn ttl(bytes: &[u8]) -> Result<Ttl, Error> {
    Ttl::from_millis(positive(bytes, "ttl")?).ok_or(Error::NotAnInteger("ttl"))
}

/// Parses an integer by Redis' rules: decimal, without plus sign, spaces or leading zeros.
fn integer(bytes: &[u8]) -> Option<i64> {
    let digits = bytes.strip_prefix(b"-").unwrap_or(bytes);
    if bytes != b"0" && !matches!(digits.first(), Some(b'1'..=b'9')) {
        return None;
    }
    // A number of up to 19 digits fits in a `u64`, so the loop below needs no overflow checks. That speeds up the
    // parsing of tokens, which are long.
    if digits.len() > 19 {
        return None;
    }
    let magnitude = digits.iter().try_fold(0_u64, |sum, byte| {
        byte.is_ascii_digit()
            .then(|| sum * 10 + u64::from(byte - b'0'))
    })?;
    if digits.len() < bytes.len() {
        0_i64.checked_sub_unsigned(magnitude)
    } else {
        magnitude.try_into().ok()
    }
}

fn positive(bytes: &[u8], name: &'static str) -> Result<i64, Error> {
    match integer(bytes) {
        Some(..=0) => Err(Error::NotPositive(name)),
        value => value.ok_or(Error::NotAnInteger(name)),
    }
}

/// Parses a `u64`. `name` identifies the argument in errors.
pub fn unsigned(bytes: &[u8], name: &'static str) -> Result<u64, Error> {
    if let Some(value) = integer(bytes) {
        return u64::try_from(value).map_err(|_| Error::Negative(name));
    }
    // Values above `i64::MAX` need a separate parser.
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.starts_with(['0', '+']))
        .and_then(|text| text.parse().ok())
        .ok_or(Error::NotAnInteger(name))
}

/// Parses a timestamp or duration in milliseconds, up to `i64::MAX`.
pub fn millis(bytes: &[u8], name: &'static str) -> Result<u64, Error> {
    let ms = unsigned(bytes, name)?;
    if i64::try_from(ms).is_err() {
        return Err(Error::NotAnInteger(name));
    }
    Ok(ms)
}

/// The `owner` argument of an acquire command.
pub enum OwnerArg<'a> {
    /// An owner that the client chose.
    Given(Owner<'a>),
    /// A random UUID, generated because the client passed `*`.
    Generated([u8; uuid::fmt::Hyphenated::LENGTH]),
}

impl<'a> OwnerArg<'a> {
    /// Parses the argument, generating a UUID for `*`.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        if bytes != b"*" {
            return owner(bytes).map(Self::Given);
        }
        let mut text = [0; uuid::fmt::Hyphenated::LENGTH];
        Uuid::new_v4().hyphenated().encode_lower(&mut text);
        Ok(Self::Generated(text))
    }

    /// Returns the owner to store in the lock.
    pub fn owner(&self) -> Result<Owner<'_>, Error> {
        match self {
            Self::Given(given) => Ok(*given),
            Self::Generated(text) => owner(text),
        }
    }

    /// Whether the owner was generated, in which case the reply must include it.
    pub fn is_generated(&self) -> bool {
        matches!(self, Self::Generated(_))
    }
}

/// The options that follow a command's positional arguments. They are case-insensitive, may come in any order, and may
/// not repeat.
#[derive(Default)]
pub struct Options<'a> {
    pub watchdog: bool,
    pub timeout: Option<Timeout>,
    pub request: Option<RequestId<'a>>,
    pub token: Option<Token>,
    pub count: Option<usize>,
    /// `KEY`: restricts a listing to this key.
    pub key: Option<&'a [u8]>,
    /// The mode that `SHARED`, or `LIMIT` and `PERMITS`, stand for.
    pub shared: Option<Mode>,
    /// `QUEUE`: how long to keep the request's place in the queue. With 0, the request gives up its place.
    pub keep_ms: Option<u64>,
    /// `NOTIFY`: the Pub/Sub channel for announcing the grant.
    pub channel: Option<&'a [u8]>,
    /// `PLACE`: the queue position of a request for a quorum lock.
    pub place: Option<Place<'a>>,
}

/// A position in a quorum lock's queue, written as `keep:since:id`. `keep` is how many milliseconds the node keeps the
/// position after notifying the waiter. `since` is when the request began to wait, and `id` identifies its coordinator.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    pub keep_ms: u64,
    pub since: Token,
    pub id: &'a [u8],
}

/// The keyword of an option.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Word {
    Block,
    Count,
    Key,
    Limit,
    Notify,
    Permits,
    Place,
    Queue,
    Request,
    Shared,
    Token,
    Watchdog,
}

impl Word {
    fn is(self, arg: &[u8]) -> bool {
        // Keywords consist of upper-case ASCII letters. A lower-case letter differs only in having this bit set, so
        // clearing the bit makes the comparison case-insensitive.
        const CASE_BIT: u8 = 0x20;
        let text = self.text().as_bytes();
        arg.len() == text.len()
            && arg
                .iter()
                .zip(text)
                .all(|(byte, letter)| byte & !CASE_BIT == *letter)
    }

    fn text(self) -> &'static str {
        match self {
            Self::Block => "BLOCK",
            Self::Count => "COUNT",
            Self::Key => "KEY",
            Self::Limit => "LIMIT",
            Self::Notify => "NOTIFY",
            Self::Permits => "PERMITS",
            Self::Place => "PLACE",
            Self::Queue => "QUEUE",
            Self::Request => "REQID",
            Self::Shared => "SHARED",
            Self::Token => "TOKEN",
            Self::Watchdog => "WATCHDOG",
        }
    }
}

impl<'a> Options<'a> {
    /// Parses all remaining arguments, accepting only the `allowed` options.
    #[inline]
    pub fn parse<W: Into<&'a [u8]>>(
        args: &mut impl Iterator<Item = W>,
        allowed: &[Word],
    ) -> Result<Self, Error> {
        // Fast path for requests without options.
        if args.size_hint().1 == Some(0) {
            return Ok(Self::default());
        }
        Self::parse_some(args, allowed)
    }

    fn parse_some<W: Into<&'a [u8]>>(
        args: &mut impl Iterator<Item = W>,
        allowed: &[Word],
    ) -> Result<Self, Error> {
        let mut options = Self::default();
        let mut limit = None;
        let mut permits = None;
        let mut is_shared = false;
        while let Some(arg) = args.next() {
            let arg: &[u8] = arg.into();
            let word = allowed
                .iter()
                .find(|word| word.is(arg))
                .ok_or_else(|| Error::UnknownOption(Printable::new(arg)))?;
            let mut value = || {
                args.next()
                    .map(W::into)
                    .ok_or(Error::OptionWithoutValue(word.text()))
            };
            let repeated = match word {
                Word::Block => options.timeout.replace(timeout(value()?)?).is_some(),
                Word::Count => options.count.replace(count(value()?)?).is_some(),
                Word::Key => options.key.replace(value()?).is_some(),
                Word::Queue => {
                    let keep_ms = millis(value()?, "QUEUE")?;
                    options.keep_ms.replace(keep_ms).is_some()
                }
                Word::Place => {
                    let place = place(value()?).ok_or(Error::BadPlace)?;
                    options.place.replace(place).is_some()
                }
                Word::Notify => options.channel.replace(channel(value()?)?).is_some(),
                Word::Request => {
                    let id = RequestId::new(value()?).ok_or(Error::BadLength {
                        name: "REQID",
                        max: MAX_REQUEST_LEN,
                    })?;
                    options.request.replace(id).is_some()
                }
                Word::Limit => limit.replace(limit_of(value()?)?).is_some(),
                Word::Permits => permits.replace(permits_of(value()?)?).is_some(),
                Word::Shared => std::mem::replace(&mut is_shared, true),
                Word::Watchdog => std::mem::replace(&mut options.watchdog, true),
                Word::Token => options.token.replace(token(value()?, "TOKEN")?).is_some(),
            };
            if repeated {
                return Err(Error::RepeatedOption(word.text()));
            }
        }
        if is_shared && limit.is_some() {
            return Err(Error::NotTogether("SHARED", "LIMIT"));
        }
        if options.channel.is_some() && options.keep_ms.is_none() {
            return Err(Error::NotifyWithoutQueue);
        }
        if let Some(permits) = permits
            && u32::from(permits.get()) > limit.ok_or(Error::PermitsWithoutLimit)?.get()
        {
            return Err(Error::PermitsOverLimit);
        }
        let permits = permits.unwrap_or(Permits::ONE);
        options.shared = (is_shared || limit.is_some()).then_some(Mode::Shared { limit, permits });
        Ok(options)
    }
}

impl<'a> Options<'a> {
    /// Validates the waiting options, and returns how the request should wait if the lock is busy.
    pub fn wait(&self, max_keep_ms: u64) -> Result<Wait<'a>, Error> {
        let Some(keep_ms) = self.keep_ms else {
            return Ok(self.timeout.map_or(Wait::No, Wait::Block));
        };
        if self.request.is_none() {
            return Err(Error::WithoutRequest("QUEUE"));
        }
        if self.watchdog {
            return Err(Error::NotTogether("QUEUE", "WATCHDOG"));
        }
        if keep_ms > max_keep_ms {
            return Err(Error::KeepOverMax(max_keep_ms));
        }
        Ok(if keep_ms == 0 {
            Wait::LeaveQueue
        } else {
            Wait::Queue {
                keep_ms,
                channel: self.channel,
                poll: self.timeout,
            }
        })
    }
}

fn place(bytes: &[u8]) -> Option<Place<'_>> {
    let mut parts = bytes.splitn(3, |byte| *byte == b':');
    let mut number = || u64::try_from(integer(parts.next()?)?).ok();
    let (keep_ms, since) = (number()?, Token::new(number()?)?);
    let id = channel(parts.next()?).ok()?;
    Some(Place { keep_ms, since, id })
}

fn channel(bytes: &[u8]) -> Result<&[u8], Error> {
    if (1..=MAX_CHANNEL_LEN).contains(&bytes.len()) {
        Ok(bytes)
    } else {
        Err(Error::BadLength {
            name: "NOTIFY",
            max: MAX_CHANNEL_LEN,
        })
    }
}

/// Parses the `BLOCK` timeout in milliseconds. 0 means no timeout.
fn timeout(bytes: &[u8]) -> Result<Timeout, Error> {
    let ms = unsigned(bytes, "timeout")?;
    if ms > MAX_TTL_MS.unsigned_abs() {
        return Err(Error::NotAnInteger("timeout"));
    }
    Ok(NonZeroU64::new(ms).map_or(Timeout::Forever, Timeout::Millis))
}

fn count(bytes: &[u8]) -> Result<usize, Error> {
    usize::try_from(positive(bytes, "COUNT")?)
        .ok()
        .filter(|count| *count as u64 <= MAX_COUNT)
        .ok_or(Error::NotAnInteger("COUNT"))
}

/// Parses `LIMIT`, the maximum number of holders of a shared lock.
fn limit_of(bytes: &[u8]) -> Result<NonZeroU32, Error> {
    u32::try_from(positive(bytes, "LIMIT")?)
        .ok()
        .and_then(NonZeroU32::new)
        .ok_or(Error::NotAnInteger("LIMIT"))
}

fn permits_of(bytes: &[u8]) -> Result<Permits, Error> {
    Permits::new(positive(bytes, "PERMITS")?.unsigned_abs()).ok_or(Error::PermitsOverMax)
}

/// Parses a fencing token. `name` identifies the argument in errors.
pub fn token(bytes: &[u8], name: &'static str) -> Result<Token, Error> {
    let value = positive(bytes, name)?.unsigned_abs();
    Token::new(value).ok_or(Error::NotAnInteger(name))
}

/// Parses `numkeys key [key ...]`. Rejects duplicate keys, and more than `max` keys.
pub fn keys<'a, W: Copy + Into<&'a [u8]>>(
    args: &mut impl ExactSizeIterator<Item = W>,
    max: u64,
) -> Result<Vec<W>, Error> {
    let numkeys = positive(required(args)?.into(), "numkeys")?;
    let numkeys = usize::try_from(numkeys).unwrap_or(usize::MAX);
    // Check before allocating, since `numkeys` is untrusted.
    if numkeys > args.len() {
        return Err(Error::TooManyKeys);
    }
    if numkeys as u64 > max {
        return Err(Error::KeysOverMax);
    }
    let keys: Vec<W> = args.take(numkeys).collect();
    let mut seen: HashSet<&[u8]> = HashSet::new();
    match keys.iter().find(|key| !seen.insert((**key).into())) {
        Some(key) => Err(Error::RepeatedKey(Printable::new((*key).into()))),
        None => Ok(keys),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_accepts_only_canonical_decimal_i64() {
        for good in [
            "0",
            "1",
            "-1",
            "9223372036854775807",
            "-9223372036854775808",
        ] {
            assert_eq!(integer(good.as_bytes()), good.parse::<i64>().ok(), "{good}");
        }
        for bad in [
            "",
            " 1",
            "1 ",
            "+1",
            "01",
            "-0",
            "1.5",
            "1e3",
            "0x1",
            "9223372036854775808",
            "-9223372036854775809",
            "18446744073709551617",
            "\u{661}",
        ] {
            assert_eq!(integer(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn unsigned_accepts_the_whole_u64_range_and_nothing_else() {
        for good in ["0", "1", "9223372036854775808", "18446744073709551615"] {
            let value = good.parse().expect("an integer");
            assert_eq!(unsigned(good.as_bytes(), "attempt"), Ok(value));
        }
        for bad in [
            "",
            "01",
            "+1",
            "18446744073709551616",
            "-9223372036854775809",
            "a",
            "-0",
        ] {
            let error = Error::NotAnInteger("attempt");
            assert_eq!(unsigned(bad.as_bytes(), "attempt"), Err(error), "{bad}");
        }
        assert_eq!(unsigned(b"-1", "attempt"), Err(Error::Negative("attempt")));
    }

    #[test]
    fn asterisk_owner_becomes_a_random_uuid() {
        let first = OwnerArg::parse(b"*").expect("an owner");
        let second = OwnerArg::parse(b"*").expect("an owner");
        let text = first.owner().expect("an owner").bytes();
        let uuid = Uuid::try_parse_ascii(text).expect("a UUID");
        assert_eq!(uuid.get_version_num(), 4);
        assert_ne!(text, second.owner().expect("an owner").bytes());
    }
}
