//! The [`Proof`] that lets a new primary grant locks right after a planned failover, and its text format. The format
//! must stay stable, since servers of different releases exchange it during an upgrade.

use crate::time::UnixMicros;
use std::fmt;

const FORMAT: &str = "p1";
/// Replaces `FORMAT` if the old primary had no `lock.max-ttl`. A strict successor of any release refuses such a proof.
const FORMAT_WITHOUT_MAX_TTL: &str = "d1";

/// The name of one primary's replication history: 40 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationId([u8; 40]);

impl ReplicationId {
    /// The all-zero id, which a server reports when it has no previous replication history.
    pub const NONE: Self = Self([b'0'; 40]);

    pub fn parse(text: &str) -> Option<Self> {
        let digits: [u8; 40] = text.as_bytes().try_into().ok()?;
        digits
            .iter()
            .all(u8::is_ascii_hexdigit)
            .then_some(Self(digits))
    }
}

/// A position in a replication stream, up to and including the byte at `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationPosition {
    pub id: ReplicationId,
    pub offset: u64,
}

/// A demoted primary's evidence, with which its successor can verify that no lock is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The old primary's replication position at its demotion.
    pub(super) final_position: ReplicationPosition,
    pub(super) successor: ReplicationId,
    /// The time from when the old primary last met `min-replicas-to-write` until it noticed that it was replicating
    /// from its successor.
    pub(super) majority_gap_ms: u64,
    pub(super) highest_token: u64,
    pub(super) has_max_ttl: bool,
    /// The old primary's wall time when it issued the proof.
    pub(super) issued_at: UnixMicros,
}

impl Proof {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let fields: Vec<&str> = str::from_utf8(bytes).ok()?.splitn(7, ':').collect();
        let [
            format @ (FORMAT | FORMAT_WITHOUT_MAX_TTL),
            id,
            offset,
            successor,
            gap_ms,
            highest_token,
            time,
        ] = *fields
        else {
            return None;
        };
        Some(Self {
            final_position: ReplicationPosition {
                id: ReplicationId::parse(id)?,
                offset: offset.parse().ok()?,
            },
            successor: ReplicationId::parse(successor)?,
            majority_gap_ms: gap_ms.parse().ok()?,
            highest_token: highest_token.parse().ok()?,
            has_max_ttl: format == FORMAT,
            issued_at: UnixMicros(time.parse().ok()?),
        })
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format = if self.has_max_ttl {
            FORMAT
        } else {
            FORMAT_WITHOUT_MAX_TTL
        };
        write!(
            f,
            "{format}:{}:{}:{}:{}:{}:{}",
            self.final_position.id.0.escape_ascii(),
            self.final_position.offset,
            self.successor.0.escape_ascii(),
            self.majority_gap_ms,
            self.highest_token,
            self.issued_at.0
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_round_trips_in_format_p1_and_malformed_text_is_rejected() {
        let text = format!("p1:{}:1:{}:2:3:4", "a".repeat(40), "b".repeat(40));
        let proof = Proof::parse(text.as_bytes()).expect("a proof");
        let numbers = [
            proof.final_position.offset,
            proof.majority_gap_ms,
            proof.highest_token,
            proof.issued_at.0,
        ];
        assert_eq!(numbers, [1, 2, 3, 4]);
        assert_eq!(proof.final_position.id, ReplicationId([b'a'; 40]));
        assert_eq!(proof.to_string(), text);
        let marked = text.replace("p1", "d1");
        let other = Proof::parse(marked.as_bytes()).expect("a proof");
        assert!(proof.has_max_ttl && !other.has_max_ttl);
        assert_eq!(other.to_string(), marked);
        for (right, wrong) in [
            ("p1", "p2"),
            (":4", ""),
            (":4", ":4:5"),
            (":4", ":18446744073709551616"),
            (":1:", ":-1:"),
            (":a", ":"),
            (":b", ":\n"),
        ] {
            assert_eq!(
                Proof::parse(text.replace(right, wrong).as_bytes()),
                None,
                "{wrong}"
            );
        }
    }
}
