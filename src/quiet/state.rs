//! What the module remembers about quiet times.

use super::report::Report;
use crate::marker::Marker;
use crate::token_ceiling::TokenCeiling;
use lock::failover::Failover;
use lock::quiet::Quiet;
use lock::time::SteadyMillis;
use module_api::SyncRequests;

/// What is known of quiet times besides that of plain locks, which the engine keeps.
#[derive(Default)]
pub(crate) struct QuietTimes {
    /// Until when this server does not vote.
    pub(super) votes: Quiet,
    /// Set while the server starts, if an append-only file would have every write.
    pub(super) safe_file: Option<SafeFile>,
    /// Set by the first turn of the server's cron, which comes after the data is loaded.
    pub(super) is_start_over: bool,
    /// Whether the settings have every write on disk before it is answered.
    pub(super) is_durable: bool,
    /// On disk while the append-only file may lack plain locks.
    pub(super) locks_marker: Marker,
    /// On disk while the append-only file may lack votes.
    pub(super) votes_marker: Marker,
    pub(super) token_ceiling: TokenCeiling,
    pub(super) failover: Failover,
    pub(super) sync_requests: SyncRequests,
    pub(super) send_proof_until: Option<SteadyMillis>,
    /// Once set, the module cannot be unloaded.
    pub(crate) listens_to_cluster: bool,
    pub(crate) report: Report,
    /// The setting `min-replicas-to-write`.
    pub(super) needed_replicas: u64,
    pub(crate) replicas: Replicas,
}

/// The quiet times that were over when the server stopped.
#[derive(Clone, Copy)]
pub(super) struct SafeFile {
    pub(super) has_all_locks: bool,
    pub(super) has_all_votes: bool,
}

/// What its replicas are for a server.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Replicas {
    /// It has none, or no quiet time.
    #[default]
    Irrelevant,
    /// It grants locks without them, also when one of them has taken over.
    Unneeded,
    /// It refuses writes when they have left it.
    Needed,
}
