//! Attempts, which are the random ids of acquire rounds, and their encoding as the request id of a hold.
//!
//! The request id is `q:` followed by the attempt as sixteen lower-case hex digits. A hold with any other id, or none,
//! was not acquired through a quorum. If a client chooses an id of this form for a single-server lock, the node
//! mistakes that lock for a quorum lock. Such a lock still counts as only one vote towards a majority.

use lock::record::RequestId;
use std::io::Write;

/// The random, unique id of one acquire round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attempt(pub u64);

const PREFIX: &[u8] = b"q:";

/// How many digits follow the prefix.
const DIGITS: usize = 16;

/// The request id that stands for an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptId([u8; PREFIX.len() + DIGITS]);

impl AttemptId {
    /// The id in the form that a lock record stores. Never `None`.
    pub fn as_request(&self) -> Option<RequestId<'_>> {
        RequestId::new(&self.0)
    }
}

impl Attempt {
    /// A placeholder that no round uses.
    pub const NONE: Self = Self(0);

    /// The request id that this attempt's holds store.
    pub fn id(self) -> AttemptId {
        let mut id = [0; PREFIX.len() + DIGITS];
        // The array has room for exactly these bytes, so this cannot fail.
        let _ = write!(id.as_mut_slice(), "q:{:016x}", self.0);
        AttemptId(id)
    }

    /// The attempt that a request id stands for; `None` if [`Attempt::id`] never makes such an id.
    pub fn of_request(request: RequestId<'_>) -> Option<Self> {
        let digits = request.bytes().strip_prefix(PREFIX)?;
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if digits.len() != DIGITS || !digits.iter().all(is_digit) {
            return None;
        }
        let digits = str::from_utf8(digits).ok()?;
        u64::from_str_radix(digits, 16).ok().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn of(bytes: &[u8]) -> Option<Attempt> {
        Attempt::of_request(RequestId::new(bytes).expect("in range"))
    }

    #[test]
    fn attempt_id_is_q_prefix_and_16_hex_digits() {
        let id = Attempt(0xfe_dcba_9876).id();
        let id = id.as_request().map(RequestId::bytes);
        assert_eq!(id, Some(&b"q:000000fedcba9876"[..]));
    }

    #[test]
    fn malformed_request_ids_do_not_parse_as_attempts() {
        for id in [
            &b"q"[..],
            b"q:",
            b"r:1",
            b"q:000000fedcba987",
            b"q:000000fedcba98760",
            b"q:000000FEDCBA9876",
            b"Q:000000fedcba9876",
            b"q:+00000fedcba9876",
            b"q:000000fedcba987g",
            b"q:000000fedcba987\xff",
        ] {
            assert_eq!(of(id), None, "{}", id.escape_ascii());
        }
    }

    proptest! {
        #[test]
        fn attempt_round_trips_through_its_request_id(attempt: u64) {
            let id = Attempt(attempt).id();
            prop_assert_eq!(id.as_request().and_then(Attempt::of_request), Some(Attempt(attempt)));
        }
    }
}
