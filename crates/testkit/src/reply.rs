//! RESP2 and RESP3 replies.

use std::fmt;
use std::io::{self, BufRead, Error, ErrorKind};

use super::words::Words;

/// A RESP2 or RESP3 reply. The three kinds of nil are separate variants.
///
/// A reply can be compared with numbers and strings: `assert_eq!(reply, 1)` requires an integer reply, and
/// `assert_eq!(reply, "v")` accepts a simple or a bulk string. If the exact type matters, compare with the variant.
#[derive(Clone, PartialEq)]
pub enum Reply {
    /// A status such as `OK`.
    Simple(String),
    /// An error message, which begins with its code, such as `ERR`.
    Error(String),
    Int(i64),
    /// A string of any bytes.
    Bulk(Vec<u8>),
    /// The RESP2 null bulk string, `$-1`.
    NilBulk,
    /// The RESP2 null array, `*-1`.
    NilArray,
    /// The nil of RESP3, `_`.
    Null,
    Array(Vec<Reply>),
    /// A RESP3 map, with its entries in the order received.
    Map(Vec<(Reply, Reply)>),
    /// A RESP3 set.
    Set(Vec<Reply>),
    /// A RESP3 push message.
    Push(Vec<Reply>),
    /// A RESP3 boolean.
    Bool(bool),
    /// A RESP3 floating point number.
    Double(f64),
    /// A RESP3 verbatim string: its three-letter format and its text.
    Verbatim(String, Vec<u8>),
}

impl Reply {
    /// The status `OK`.
    pub fn ok() -> Self {
        Self::Simple("OK".to_owned())
    }

    /// A bulk string of these bytes.
    pub fn bulk(bytes: impl AsRef<[u8]>) -> Self {
        Self::Bulk(bytes.as_ref().to_vec())
    }

    /// Whether the reply is a RESP2 or RESP3 nil.
    pub fn is_nil(&self) -> bool {
        matches!(self, Self::NilBulk | Self::NilArray | Self::Null)
    }

    /// The first word of an error, such as `WRONGTYPE`, or `None` for other replies.
    pub fn error_code(&self) -> Option<&str> {
        match self {
            Self::Error(text) => text.split(' ').next(),
            _ => None,
        }
    }

    /// The value of an integer reply. Panics on other types.
    pub fn as_int(&self) -> i64 {
        match self {
            Self::Int(number) => *number,
            other => panic!("{other:?} is not an integer"),
        }
    }

    /// The bytes of a string or error reply. Panics on other types.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Simple(text) | Self::Error(text) => text.as_bytes(),
            Self::Bulk(bytes) | Self::Verbatim(_, bytes) => bytes,
            other => panic!("{other:?} is not a string"),
        }
    }

    /// The UTF-8 text of a string or error reply. Panics otherwise.
    pub fn as_text(&self) -> &str {
        str::from_utf8(self.as_bytes()).unwrap_or_else(|_| panic!("{self:?} is not text"))
    }

    /// The elements of an array, set or push message. Panics on other types.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) | Self::Set(items) | Self::Push(items) => items,
            other => panic!("{other:?} is not an array"),
        }
    }

    /// The value of a field in a RESP3 map or a flat RESP2 array. Panics if it is missing.
    pub fn field(&self, name: &str) -> &Self {
        let value = match self {
            Self::Map(pairs) => pairs
                .iter()
                .find_map(|(field, value)| (*field == name).then_some(value)),
            other => other
                .items()
                .chunks(2)
                .find_map(|pair| (pair[0] == name).then(|| &pair[1])),
        };
        value.unwrap_or_else(|| panic!("no field `{name}` in {self:?}"))
    }

    /// Converts the reply's [`items`](Self::items), which should be strings, to [`Words`].
    pub fn to_words(&self) -> Words {
        Words(
            self.items()
                .iter()
                .map(|item| item.as_bytes().to_vec())
                .collect(),
        )
    }

    /// Reads one reply.
    pub fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let line = read_line(from)?;
        let Some((kind, rest)) = line.split_at_checked(1) else {
            return Err(malformed(&line));
        };
        Ok(match kind {
            "+" => Self::Simple(rest.to_owned()),
            "-" => Self::Error(rest.to_owned()),
            ":" => Self::Int(parse(rest)?),
            "$" => read_bulk(from, rest)?.map_or(Self::NilBulk, Self::Bulk),
            "!" => Self::Error(String::from_utf8_lossy(&read_string(from, rest)?).into_owned()),
            "=" => {
                let mut text = read_string(from, rest)?;
                let text_start = text
                    .iter()
                    .position(|byte| *byte == b':')
                    .map_or(0, |colon| colon + 1);
                let body = text.split_off(text_start);
                text.pop();
                Self::Verbatim(String::from_utf8_lossy(&text).into_owned(), body)
            }
            "*" if rest == "-1" => Self::NilArray,
            "*" => Self::Array(read_many(from, parse(rest)?)?),
            "~" => Self::Set(read_many(from, parse(rest)?)?),
            ">" => Self::Push(read_many(from, parse(rest)?)?),
            "%" => {
                let mut pairs = Vec::new();
                for _ in 0..parse::<usize>(rest)? {
                    pairs.push((Self::read(from)?, Self::read(from)?));
                }
                Self::Map(pairs)
            }
            "_" => Self::Null,
            "#" => Self::Bool(rest == "t"),
            "," => Self::Double(parse(rest)?),
            _ => return Err(malformed(&line)),
        })
    }
}

fn read_many(from: &mut impl BufRead, count: usize) -> io::Result<Vec<Reply>> {
    (0..count).map(|_| Reply::read(from)).collect()
}

/// Reads a bulk string of `length` bytes, or returns `None` if `length` is -1.
fn read_bulk(from: &mut impl BufRead, length: &str) -> io::Result<Option<Vec<u8>>> {
    if length == "-1" {
        return Ok(None);
    }
    read_string(from, length).map(Some)
}

/// Reads `length` bytes and the CRLF after them.
fn read_string(from: &mut impl BufRead, length: &str) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; parse::<usize>(length)? + 2];
    from.read_exact(&mut bytes)?;
    if !bytes.ends_with(b"\r\n") {
        return Err(malformed(&bytes.escape_ascii().to_string()));
    }
    bytes.truncate(bytes.len() - 2);
    Ok(bytes)
}

/// Reads a line and strips its CRLF.
fn read_line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    from.read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let text = String::from_utf8_lossy(&line);
    match text.strip_suffix("\r\n") {
        Some(text) => Ok(text.to_owned()),
        None => Err(malformed(&text)),
    }
}

/// Parses a number in a reply.
fn parse<T: std::str::FromStr>(number: &str) -> io::Result<T> {
    number.parse().map_err(|_| malformed(number))
}

/// The error for invalid RESP.
fn malformed(what: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("not a reply: {what:?}"))
}

impl PartialEq<i64> for Reply {
    fn eq(&self, number: &i64) -> bool {
        *self == Self::Int(*number)
    }
}

/// Allows comparing the result of [`Reply::field`] with a number.
impl PartialEq<i64> for &Reply {
    fn eq(&self, number: &i64) -> bool {
        **self == *number
    }
}

impl PartialEq<&str> for Reply {
    fn eq(&self, text: &&str) -> bool {
        *self == **text
    }
}

impl PartialEq<str> for Reply {
    fn eq(&self, text: &str) -> bool {
        match self {
            Self::Simple(mine) => mine == text,
            Self::Bulk(mine) => mine == text.as_bytes(),
            _ => false,
        }
    }
}

impl fmt::Debug for Reply {
    /// Formats a reply on one line, in a notation close to RESP.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Simple(text) => write!(f, "+{text}"),
            Self::Error(text) => write!(f, "-{text}"),
            Self::Int(number) => write!(f, ":{number}"),
            Self::Bulk(bytes) => write!(f, "\"{}\"", bytes.escape_ascii()),
            Self::NilBulk => f.write_str("$-1"),
            Self::NilArray => f.write_str("*-1"),
            Self::Null => f.write_str("_"),
            Self::Array(items) => f.debug_list().entries(items).finish(),
            Self::Map(pairs) => {
                f.write_str("%")?;
                f.debug_map()
                    .entries(pairs.iter().map(|(field, value)| (field, value)))
                    .finish()
            }
            Self::Set(items) => {
                f.write_str("~")?;
                f.debug_list().entries(items).finish()
            }
            Self::Push(items) => {
                f.write_str(">")?;
                f.debug_list().entries(items).finish()
            }
            Self::Bool(value) => write!(f, "#{value}"),
            Self::Double(number) => write!(f, ",{number}"),
            Self::Verbatim(format, text) => write!(f, "={format}:\"{}\"", text.escape_ascii()),
        }
    }
}
