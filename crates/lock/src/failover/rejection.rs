//! Why a server has no proof, or does not accept one.

/// The text follows the [code](Self::code) in a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error(
        "this server was not demoted from a primary with replicas and lock.max-ttl, or it was restarted or pointed at \
         another primary since"
    )]
    NotDemoted,
    #[error("this server was itself quiet when it was demoted")]
    WasQuiet,
    #[error(
        "this server was demoted inside MULTI, as by a Sentinel after an uncoordinated failover"
    )]
    InTransaction,
    #[error("this server does not follow the new primary yet")]
    NotFollowing,
    #[error("this server was not promoted from a replica that had been in sync since its start")]
    NotPromoted,
    #[error("the proof is for another server or another failover")]
    OtherFailover,
    #[error("this server did not replicate the old primary when it was promoted")]
    OtherHistory,
    #[error("this server lacks the last {0} bytes that the old primary wrote")]
    MissingWrites(u64),
    #[error("this server does not have the replicas of min-replicas-to-write yet")]
    NoMajority,
    #[error(
        "neither primary had enough replicas for up to {gap_ms} ms, and with this lock.max-ttl a third one could \
         grant after {max_ms} ms"
    )]
    TooSlow { gap_ms: u64, max_ms: u64 },
    #[error(
        "the proof is stale, or the clocks differ: its time is {0} ms from that of this server"
    )]
    Clocks(u64),
    #[error("the tokens of the old primary are too far ahead of the clock of this server")]
    TokenAhead,
}

impl Rejection {
    /// The error code, which says whether a fresh proof may succeed.
    pub fn code(self) -> &'static str {
        match self {
            Self::NotFollowing | Self::NoMajority | Self::Clocks(_) => "TRYAGAIN",
            _ => "NOPROOF",
        }
    }
}
