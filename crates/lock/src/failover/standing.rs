//! What a server knows about its place in its shard, and must still know after a restart.

/// The journal's header keeps this as it is given.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Standing {
    /// How many replicas could take over.
    pub replicas: u8,
    /// How many Sentinels watch the server.
    pub sentinels: u8,
    /// Sentinel's config epoch in which the server is the primary.
    pub term: Option<u64>,
    /// The longest lease that a pause must cover.
    pub longest_lease_ms: u32,
}
