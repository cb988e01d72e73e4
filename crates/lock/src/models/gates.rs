//! Puts a [`Gate`] into the states that the engine's tests need, by the events of a real server.

use crate::gate::{Gate, Settings};
use crate::time::MonotonicMillis;

/// Begins the quiet time of a start with `lock.max-ttl`, for leases of `ms`.
pub(crate) fn pause(gate: &mut Gate, ms: u64, now: MonotonicMillis) {
    gate.configure(Settings {
        max_ttl_quiet_ms: ms.max(1),
        ..gate.settings()
    });
    gate.on_start(u64::from(ms == 0), true, now);
}

#[cfg(test)]
pub(crate) use for_tests::*;

#[cfg(test)]
mod for_tests {
    use super::{Gate, Settings};
    use crate::failover::{Replica, Surroundings};
    use crate::time::{Now, UnixMillis};

    pub(crate) const DEFAULTS: Settings = Settings {
        failover_quiet_ms: 60_000,
        max_ttl_quiet_ms: 0,
        needs_replicas: false,
        node_timeout_ms: None,
    };

    pub(crate) const fn strict(quiet_ms: u64) -> Settings {
        Settings {
            max_ttl_quiet_ms: quiet_ms,
            needs_replicas: true,
            ..DEFAULTS
        }
    }

    /// A server outside a cluster with so many replicas, which acknowledge.
    pub(crate) struct WithReplicas(pub(crate) usize);

    impl Surroundings for WithReplicas {
        fn replicas(&self) -> Vec<Replica> {
            let replica = Replica {
                is_online: true,
                offset: 1,
                lag_ms: 0,
            };
            vec![replica; self.0]
        }

        fn replication_offset(&self) -> u64 {
            0
        }

        fn is_write_paused(&self) -> bool {
            false
        }

        fn primaries_heard_at(&self) -> UnixMillis {
            unreachable!("this is no cluster")
        }
    }

    /// A turn of the cron at the strict level. Returns whether the server has stalled.
    pub(crate) fn strict_turn(gate: &mut Gate, now: Now) -> bool {
        if !gate.settings().tracks_isolation() {
            gate.configure(strict(1));
        }
        gate.update(&WithReplicas(0), now)
    }

    /// Makes this a primary at the defaults under one Sentinel, which has lost its replica at `now`.
    pub(crate) fn lose_replica(gate: &mut Gate, now: Now) {
        gate.configure(DEFAULTS);
        gate.update(&WithReplicas(1), now);
        gate.on_hello(b"h,1,id,0,main,h,2,0", now.monotonic.as_millis());
        gate.update(&WithReplicas(0), now);
    }
}
