//! The reasons why an old primary cannot issue a failover [`Proof`](super::Proof), or a new primary rejects one.

/// Why a failover [`Proof`](super::Proof) is unavailable or invalid. The error reply is the [code](Self::code) followed
/// by the `Display` text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofRejection {
    #[error(
        "no proof here: ask the old primary right after the failover; it needs replicas, and lock.failover-quiet or lock.max-ttl"
    )]
    NotDemoted,
    #[error("the old primary had no lock.max-ttl, and this server has")]
    NoMaxTtl,
    #[error("this server was in a quiet time when it was demoted")]
    WasQuiet,
    #[error(
        "this server was demoted inside MULTI, as by a Sentinel after an uncoordinated failover"
    )]
    InTransaction,
    #[error("this server does not follow the new primary yet")]
    NotFollowing,
    #[error("this server was not promoted, or had not synced with a primary since it started")]
    NotPromoted,
    #[error("the proof is for another server or another failover")]
    OtherFailover,
    #[error("this server did not replicate the old primary when it was promoted")]
    OtherHistory,
    #[error("this server lacks the last {0} bytes that the old primary wrote")]
    MissingWrites(u64),
    #[error("this server does not meet min-replicas-to-write yet")]
    NoMajority,
    #[error("the failover took too long for this quiet time ({gap_ms} ms, limit {max_ms} ms)")]
    TooSlow { gap_ms: u64, max_ms: u64 },
    #[error(
        "the proof is stale, or the clocks differ: its time is {0} ms from that of this server"
    )]
    Clocks(u64),
    #[error("the tokens of the old primary are too far ahead of the clock of this server")]
    TokenAhead,
}

impl ProofRejection {
    /// The code of the error reply: `TRYAGAIN` if the caller should retry, and `NOPROOF` otherwise.
    pub fn code(self) -> &'static str {
        match self {
            Self::NotFollowing | Self::NoMajority | Self::Clocks(_) => "TRYAGAIN",
            _ => "NOPROOF",
        }
    }
}
