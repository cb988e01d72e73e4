//! The module's state for quiet times.

use super::report::Report;
use crate::marker::Marker;
use crate::token_ceiling::TokenCeiling;
use lock::failover::Failover;
use lock::quiet::Quiet;
use lock::time::MonotonicMillis;
use module_api::SyncRequests;

/// All quiet time state, except the countdown for ordinary locks, which is in the engine.
#[derive(Default)]
pub(crate) struct QuietTimes {
    /// The quiet time for quorum votes.
    pub(super) votes: Quiet,
    /// Set only during startup, and only if the settings make the AOF durable.
    pub(super) safe_file: Option<SafeFile>,
    /// Whether startup is complete. Set on the first cron tick, which comes after the data is loaded.
    pub(super) is_startup_done: bool,
    /// Whether every write is synced to disk before its reply.
    pub(super) is_durable: bool,
    /// A file that exists while the AOF may lack ordinary locks.
    pub(super) locks_marker: Marker,
    /// A file that exists while the AOF may lack quorum votes.
    pub(super) votes_marker: Marker,
    pub(super) token_ceiling: TokenCeiling,
    pub(super) failover: Failover,
    pub(super) sync_requests: SyncRequests,
    pub(super) send_proof_until: Option<MonotonicMillis>,
    /// Whether a cluster message receiver is registered, after which the module cannot be unloaded.
    pub(crate) listens_to_cluster: bool,
    pub(crate) report: Report,
    /// The setting `min-replicas-to-write`.
    pub(super) needed_replicas: u64,
    pub(crate) replicas: Replicas,
}

/// What the AOF is known to contain in full, and so which quiet times loading it may end.
#[derive(Clone, Copy)]
pub(super) struct SafeFile {
    pub(super) has_all_locks: bool,
    pub(super) has_all_votes: bool,
}

/// Whether this server depends on its replicas to accept writes.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Replicas {
    /// No replicas are required, and either none is connected or `lock.max-ttl` is unset.
    #[default]
    Irrelevant,
    /// There are replicas, but none is required. The server would keep granting after one has taken over.
    Unneeded,
    /// `min-replicas-to-write` is in force, so the server refuses writes without enough replicas.
    Needed,
}
