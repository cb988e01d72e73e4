//! Errors in command arguments.

use lock::permits::MAX_PERMITS;

/// An invalid argument. The `Display` text is the error reply, and starts with the error code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The command has too few or too many arguments. The client gets the server's standard arity error instead of the
    /// text below.
    #[error("ERR wrong number of arguments")]
    WrongArity,
    #[error("ERR {0} is not an integer or out of range{unit}{place}", unit = unit_of(.0), place = place_of(.0))]
    NotAnInteger(&'static str),
    #[error("ERR {0} must be positive{unit}", unit = unit_of(.0))]
    NotPositive(&'static str),
    #[error("ERR {0} is negative{unit}", unit = unit_of(.0))]
    Negative(&'static str),
    #[error("ERR {name} must be 1 to {max} bytes long")]
    BadLength { name: &'static str, max: usize },
    #[error("ERR unknown option '{0}'")]
    UnknownOption(Printable),
    #[error("ERR option {0} is given twice")]
    RepeatedOption(&'static str),
    #[error("ERR option {0} needs a value")]
    OptionWithoutValue(&'static str),
    #[error("ERR numkeys is greater than the number of keys given")]
    TooManyKeys,
    #[error("ERR numkeys is greater than lock.max-keys allows")]
    KeysOverMax,
    #[error("ERR REQID is needed with {0}")]
    WithoutRequest(&'static str),
    #[error("ERR {0} and {1} can't be given together")]
    NotTogether(&'static str, &'static str),
    #[error("ERR PERMITS needs LIMIT")]
    PermitsWithoutLimit,
    #[error("ERR PERMITS is greater than LIMIT")]
    PermitsOverLimit,
    #[error("ERR PERMITS is greater than {MAX_PERMITS}")]
    PermitsOverMax,
    #[error("ERR NOTIFY needs QUEUE")]
    NotifyWithoutQueue,
    #[error("ERR invalid PLACE, expected keep:since:id")]
    BadPlace,
    #[error("ERR QUEUE is longer than lock.max-keep allows: {0} ms")]
    KeepOverMax(u64),
    #[error("ERR key '{0}' is given twice")]
    RepeatedKey(Printable),
}

/// Returns the hint to append to an error about `argument`, or an empty string. The hint names the unit, because many
/// Redis commands take seconds.
fn unit_of(argument: &str) -> &'static str {
    match argument {
        "ttl" | "timeout" | "QUEUE" => "; give it in milliseconds",
        _ => "",
    }
}

/// Returns the hint on where `argument` belongs, or an empty string. A TTL that is not a number is often an owner in
/// the wrong place, or an option of `SET` such as `NX` or `PX`. Every command takes its TTL after the owner.
fn place_of(argument: &str) -> &'static str {
    match argument {
        "ttl" => ", as a plain number right after the owner",
        _ => "",
    }
}

/// Untrusted bytes, truncated and escaped for use in an error or log message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Printable(String);

impl Printable {
    /// Escapes the first 64 bytes, and discards the rest.
    pub fn new(bytes: &[u8]) -> Self {
        let start = bytes.get(..64).unwrap_or(bytes);
        Self(start.escape_ascii().to_string())
    }
}

impl std::fmt::Display for Printable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
