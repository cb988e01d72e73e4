//! The stored format of an exclusive lock: its token, hold count and owner.
//!
//! ```text
//! lk1:<token>:<holds>:<owner>
//! lk1r:<token>:<holds>:<length of request>:<request>:<owner>
//! ```
//!
//! Numbers are decimal, without sign or leading zeros, so each record has one encoding. The owner and the request id
//! may contain any byte, so the owner comes last and the request id has a length prefix. Without a request id and with
//! fewer than 100 holds, a record is at most 24 bytes longer than its owner. The lease's deadline is stored as the
//! key's expiry time.
//!
//! `lk1` is the version of this layout. A string in any other format is treated as a lock that other software wrote,
//! with the whole value as its owner.

use super::token::Token;
use smallvec::SmallVec;
use std::fmt::NumBuffer;
use std::rc::Rc;

const MARKER: &[u8] = b"lk1:";
const MARKER_WITH_REQUEST: &[u8] = b"lk1r:";

/// The maximum length of an owner, in bytes.
pub const MAX_OWNER_LEN: usize = 512;
/// The maximum length of a request id, in bytes.
pub const MAX_REQUEST_LEN: usize = 64;

/// The maximum hold count of a re-entered lock.
pub const MAX_HOLDS: u64 = u32::MAX as u64;

/// The maximum number of digits that the parser reads for one number, so that it cannot overflow a `u64`. All numbers
/// in valid records are shorter.
const MAX_DIGITS: usize = 19;

/// The bytes of a record, or of a member of a shared lock's sorted set. Up to 128 bytes are stored without allocating,
/// which covers an owner of about 100 bytes if there is no request id.
pub type EncodedBytes = SmallVec<u8, 128>;

/// The name of a lock's holder: 1..=[`MAX_OWNER_LEN`] arbitrary bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a>(&'a [u8]);

impl<'a> Owner<'a> {
    /// Returns `None` if `bytes` is empty or too long.
    pub fn new(bytes: &'a [u8]) -> Option<Self> {
        (1..=MAX_OWNER_LEN)
            .contains(&bytes.len())
            .then_some(Self(bytes))
    }

    pub fn bytes(self) -> &'a [u8] {
        self.0
    }
}

/// An [`Owner`] that outlives the command it came with. Clones share the bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OwnerBuf(Rc<[u8]>);

impl OwnerBuf {
    pub fn as_owner(&self) -> Owner<'_> {
        Owner(&self.0)
    }
}

impl From<Owner<'_>> for OwnerBuf {
    fn from(owner: Owner<'_>) -> Self {
        Self(owner.0.into())
    }
}

/// A client's `REQID`, by which retries are recognised: 1..=[`MAX_REQUEST_LEN`] arbitrary bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestId<'a>(&'a [u8]);

impl<'a> RequestId<'a> {
    /// Returns `None` if `bytes` is empty or too long.
    pub fn new(bytes: &'a [u8]) -> Option<Self> {
        (1..=MAX_REQUEST_LEN)
            .contains(&bytes.len())
            .then_some(Self(bytes))
    }

    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Appends `<length>:<request>:`.
    pub(super) fn write_to(self, out: &mut EncodedBytes) {
        out.extend_from_slice_copy(self.0.len().format_into(&mut NumBuffer::new()).as_bytes());
        out.push(b':');
        out.extend_from_slice_copy(self.0);
        out.push(b':');
    }

    /// Parses a leading `<length>:<request>:`, and returns the id and the remaining bytes.
    pub(super) fn parse_prefix(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (len, rest) = parse_number_and_colon(bytes)?;
        let (request, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
        Some((Self::new(request)?, rest.strip_prefix(b":")?))
    }
}

/// A [`RequestId`] that outlives the command it came with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestIdBuf(Box<[u8]>);

impl RequestIdBuf {
    pub fn as_request_id(&self) -> RequestId<'_> {
        RequestId(&self.0)
    }
}

impl From<RequestId<'_>> for RequestIdBuf {
    fn from(request: RequestId<'_>) -> Self {
        Self(request.0.into())
    }
}

/// The parsed form of the string that this module stores for an exclusive lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub token: Token,
    /// The hold count, in 1..=[`MAX_HOLDS`].
    pub hold_count: u64,
    pub request_id: Option<RequestId<'a>>,
    pub owner: Owner<'a>,
}

impl<'a> Record<'a> {
    /// Replaces the stored request id with a placeholder if it equals `id`. The placeholder shows that other holds may
    /// have ids, so that the replay cache still records the lock's release.
    pub(crate) fn with_request_id_masked(mut self, id: RequestId<'_>) -> Self {
        if self.request_id == Some(id) {
            self.request_id = Some(RequestId(b"redis-lock:undone"));
        }
        self
    }

    /// Reads a record. `None` when `bytes` are not exactly what [`Record::encode`] writes.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (rest, has_request) = match bytes.strip_prefix(MARKER) {
            Some(rest) => (rest, false),
            None => (bytes.strip_prefix(MARKER_WITH_REQUEST)?, true),
        };
        let (token, rest) = parse_number_and_colon(rest)?;
        let (holds, rest) = parse_number_and_colon(rest)?;
        if holds > MAX_HOLDS {
            return None;
        }
        let (request, owner) = if has_request {
            let (request, rest) = RequestId::parse_prefix(rest)?;
            (Some(request), rest)
        } else {
            (None, rest)
        };
        Some(Self {
            token: Token::new(token)?,
            hold_count: holds,
            request_id: request,
            owner: Owner::new(owner)?,
        })
    }

    /// Serializes the record for storage.
    pub fn encode(&self) -> EncodedBytes {
        let mut out = EncodedBytes::new();
        let mut digits = NumBuffer::new();
        let mut field = |out: &mut EncodedBytes, value: u64| {
            out.extend_from_slice_copy(value.format_into(&mut digits).as_bytes());
            out.push(b':');
        };
        out.extend_from_slice_copy(match self.request_id {
            None => MARKER,
            Some(_) => MARKER_WITH_REQUEST,
        });
        field(&mut out, self.token.get());
        field(&mut out, self.hold_count);
        if let Some(request) = self.request_id {
            request.write_to(&mut out);
        }
        out.extend_from_slice_copy(self.owner.0);
        out
    }
}

/// Parses a positive decimal without leading zeros, followed by a colon. Returns it and the remaining bytes.
fn parse_number_and_colon(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0;
    for (index, byte) in bytes.iter().enumerate().take(MAX_DIGITS + 1) {
        match byte {
            b'0'..=b'9' if index < MAX_DIGITS && (index, *byte) != (0, b'0') => {
                value = value * 10 + u64::from(byte - b'0');
            }
            b':' if index > 0 => return Some((value, bytes.get(index + 1..)?)),
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn encode_writes_the_documented_format() {
        let record = Record {
            token: Token::new(1_700_000_000_000_000).expect("in range"),
            hold_count: 2,
            request_id: None,
            owner: Owner::new(b"a:\0\xff").expect("in range"),
        };
        assert_eq!(
            record.encode().as_slice(),
            b"lk1:1700000000000000:2:a:\0\xff"
        );
        let record = Record {
            request_id: RequestId::new(b"r:1"),
            ..record
        };
        assert_eq!(
            record.encode().as_slice(),
            b"lk1r:1700000000000000:2:3:r:1:a:\0\xff"
        );
    }

    #[test]
    fn encode_adds_24_bytes_to_the_owner_for_the_largest_token_and_99_holds() {
        let record = Record {
            token: Token::new(Token::MAX).expect("in range"),
            hold_count: 99,
            request_id: None,
            owner: Owner::new(b"o").expect("in range"),
        };
        assert_eq!(record.encode().len(), 1 + 24);
    }

    #[test]
    fn parse_rejects_malformed_records() {
        for bytes in [
            &b""[..],
            b"hello",
            b"lk1",
            b"lk1:",
            b"lk1:5",
            b"lk1:5:",
            b"lk1:5:1",
            b"lk1:5:1:",
            b"lk2:5:1:o",
            b"LK1:5:1:o",
            b"lk1:0:1:o",
            b"lk1:05:1:o",
            b"lk1:+5:1:o",
            b"lk1:-5:1:o",
            b"lk1: 5:1:o",
            b"lk1:5 :1:o",
            b"lk1:5:0:o",
            b"lk1:5:01:o",
            b"lk1::1:o",
            b"lk1:5::o",
            b"lk1:9007199254740992:1:o",
            b"lk1:99999999999999999999999:1:o",
            b"lk1:5:4294967296:o",
            b"lk1:5:99999999999999999999999:o",
            b"lk1r:5:1:",
            b"lk1r:5:1:o",
            b"lk1r:5:1:1:r",
            b"lk1r:5:1:1:ro",
            b"lk1r:5:1:0::o",
            b"lk1r:5:1:2:r:",
            b"lk1r:5:1:9:r:o",
            b"lk1r:5:1:65:rrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrr:o",
            b"lk1r:5:1:18446744073709551615:r:o",
        ] {
            assert_eq!(Record::parse(bytes), None, "{}", bytes.escape_ascii());
        }
        let mut long = b"lk1:5:1:".to_vec();
        long.resize(long.len() + MAX_OWNER_LEN + 1, b'o');
        assert_eq!(Record::parse(&long), None);
    }

    proptest! {
        #[test]
        fn parse_is_the_inverse_of_encode(
            token in 1..=Token::MAX,
            holds in 1..=MAX_HOLDS,
            request in prop::option::of(prop::collection::vec(any::<u8>(), 1..=MAX_REQUEST_LEN)),
            owner in prop::collection::vec(any::<u8>(), 1..=MAX_OWNER_LEN),
        ) {
            let record = Record {
                token: Token::new(token).expect("in range"),
                hold_count: holds,
                request_id: request.as_deref().map(|id| RequestId::new(id).expect("in range")),
                owner: Owner::new(&owner).expect("in range"),
            };
            let encoded = record.encode();
            prop_assert_eq!(Record::parse(&encoded), Some(record));
        }

        /// Parsing never panics, and each record has exactly one encoding.
        #[test]
        fn parsed_record_encodes_to_the_same_bytes(
            bytes in prop_oneof![
                prop::collection::vec(any::<u8>(), 0..64),
                "lk1r?:[0-9]{0,3}:[0-9]{0,3}:[0-9]?:[a-z:]{0,8}".prop_map(String::into_bytes),
            ],
        ) {
            if let Some(record) = Record::parse(&bytes) {
                let encoded = record.encode();
                prop_assert_eq!(encoded.as_slice(), bytes.as_slice());
            }
        }
    }
}
