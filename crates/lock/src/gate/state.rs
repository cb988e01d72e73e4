//! What the gate remembers.

use super::cause::Doubt;
use super::heartbeat::Heartbeat;
use super::leases::LeasesInUse;
use super::pause::Pause;
use crate::failover::Fence;

/// The settings that decide when a server may grant.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// `lock.failover-quiet`: the longest lease that a successor without `lock.max-ttl` waits for. 0 switches off that
    /// pause and the fence.
    pub failover_quiet_ms: u64,
    /// The length of the quiet time that `lock.max-ttl` asks for, or 0 without that setting.
    pub max_ttl_quiet_ms: u64,
    /// Whether `min-replicas-to-write` is in effect.
    pub needs_replicas: bool,
    /// `cluster-node-timeout`, in a cluster.
    pub node_timeout_ms: Option<u64>,
}

impl Settings {
    /// Whether the [`IsolationTracker`](crate::failover::IsolationTracker) takes the place of the fence, as at the strict
    /// level with replicas.
    pub fn tracks_isolation(self) -> bool {
        self.max_ttl_quiet_ms > 0 && self.needs_replicas
    }

    pub(super) fn has_fence(self) -> bool {
        self.failover_quiet_ms > 0 && !self.tracks_isolation()
    }

    /// Whether a promotion begins a pause that depends on each TTL.
    pub fn pauses_by_ttl(self) -> bool {
        self.max_ttl_quiet_ms == 0 && self.failover_quiet_ms > 0
    }
}

/// Decides whether this server may grant and renew locks.
#[derive(Clone, Debug, Default)]
pub struct Gate {
    pub(super) settings: Settings,
    pub(super) is_replica: bool,
    /// At most one for each cause.
    pub(super) pauses: Vec<Pause>,
    /// The pause in voting as a quorum node. It stays until the first vote after it.
    pub(super) vote_pause: Option<Pause>,
    pub(super) isolation_doubt: Option<Doubt>,
    pub(super) fence: Fence,
    pub(super) heartbeat: Heartbeat,
    pub(super) leases: LeasesInUse,
    /// Set when something that held waiters up has ended, until the engine has rechecked its queues.
    pub(super) has_reopened: bool,
    /// Set when the mark has changed in a way that should not wait for the cron.
    pub(super) has_news: bool,
}
