//! Why a server grants or renews no lock. Each text is a clause whose subject, "it", is the server.

use crate::time::MonotonicMillis;

/// Why a new lock must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// A start with `lock.max-ttl`.
    #[error("it was started and may not know all locks that are held")]
    Start,
    #[error("it was started after a crash, and its journal may lack the last grants")]
    Crash,
    #[error("it was promoted and may not know all locks that are held")]
    Promotion,
    /// A stall at the strict level. At the defaults, a stall raises the fence.
    #[error("it stalled and may have been replaced")]
    Stall,
    /// The fence has ended without evidence that this server was the only primary.
    #[error("it was fenced, and another primary may have granted locks meanwhile")]
    Unfenced,
    /// Affects only leases that would outlast a successor's pause.
    #[error(
        "it has just lost a replica, and a failover would not cover a TTL above lock.failover-quiet"
    )]
    LostReplica,
    #[error(transparent)]
    Doubt(Doubt),
}

/// Why a primary suspects that another has replaced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// The replicas have not confirmed that they still follow this primary. Renewals are refused too, since another
    /// primary may be waiting for the leases to expire.
    #[error("too few replicas respond for min-replicas-to-write")]
    Unconfirmed,
    /// The other primary's leases can last up to `until`.
    #[error(
        "it was without its replicas, and those that are back may have followed another primary meanwhile"
    )]
    Replaced { until: MonotonicMillis },
    /// The fence is up. Renewals are refused too.
    #[error("it may have been replaced: {0}")]
    Fenced(FenceCause),
}

/// Why the fence is up, and the remedy. The text follows "this server may have been replaced: ".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FenceCause {
    #[error("the Sentinels name another primary. Connect to that one")]
    Successor,
    #[error(
        "it has lost a replica, and most Sentinels have not confirmed it since. Connect to the primary that they \
         name. This ends 4 seconds after the Sentinels are back, or at the latest after ten minutes"
    )]
    Silence,
    #[error(
        "it hears neither all its replicas nor most of the cluster's primaries. This ends when they are back. See \
         CLUSTER NODES"
    )]
    ClusterSilence,
    #[error(
        "it has just lost a replica, and waits for news from the Sentinels. Try again, since they send it within seconds"
    )]
    Unanswered,
    #[error(
        "it has stalled, and a replica has not answered since. Try again, since this ends within seconds"
    )]
    Stall,
    #[error(
        "it has restarted, and waits for its Sentinels, its replicas or its cluster. Try again, since this normally \
         ends within seconds"
    )]
    Restart,
}
