//! The names of the settings that protect locks through a failover.

pub(super) const MAX_TTL: &str = "lock.max-ttl";
pub(super) const FAILOVER_QUIET: &str = "lock.failover-quiet";
pub(super) const MIN_REPLICAS: &str = "min-replicas-to-write";
pub(super) const MAX_LAG: &str = "min-replicas-max-lag";
