//! Detects whether this primary may have been replaced while it was cut off from its replicas, by feeding its
//! replication state to [`lock::failover::IsolationTracker`].

use super::replication::{connected_replicas, replication_info_number, replication_position};
use super::settings::failover_timing;
use crate::clock::clocks;
use crate::locks::Locks;
use lock::failover::{ReplicationId, ReplicationPosition, ReplicationState};
use module_api::{Context, SyncRequests};

impl Locks {
    /// Passes the tracker's verdict to the gate. Returns whether the caller should request acknowledgements from the
    /// replicas.
    pub(super) fn update_isolation(&mut self, ctx: Context<'_>, has_stalled: bool) -> bool {
        SyncRequests::flush(self);
        let seen = self.replication_state_if_protected(ctx, has_stalled);
        let (isolation, now) = (&mut self.quiet.failover.isolation, clocks());
        let doubt = if let Some(seen) = &seen {
            let longest = self
                .engine
                .max_ttl
                .longest_lease_ms(now.monotonic.as_millis());
            isolation.update_doubt(seen, || failover_timing(ctx, longest), now)
        } else {
            // Do not reset `isolation` on a server that has become a replica. `FailoverState::on_demotion` still needs
            // that state to tell whether this server may be missing locks, and resets it afterwards.
            if !ctx.is_replica() {
                isolation.reset();
            }
            None
        };
        self.engine.gate.set_isolation_doubt(doubt);
        let requests = &mut self.quiet.sync_requests;
        requests.listen::<Self>(ctx, doubt.is_some());
        seen.is_some_and(|seen| isolation.needs_write(&seen))
    }

    /// Records a replica's `PSYNC id offset`, where `offset` is the first byte that it lacks. For `SYNC` both are
    /// empty, so the replica's history is unknown, and it may have followed another primary.
    pub(crate) fn record_sync_request(&mut self, id: &[u8], offset: &[u8]) {
        let from = || {
            Some(ReplicationPosition {
                id: ReplicationId::parse(str::from_utf8(id).ok()?)?,
                offset: (str::from_utf8(offset).ok()?.parse::<u64>().ok()?).checked_sub(1)?,
            })
        };
        let isolation = &mut self.quiet.failover.isolation;
        isolation.on_sync_request(from(), clocks());
    }

    /// Reads the replication state. Returns `None` on a replica, or if `lock.max-ttl` or `min-replicas-to-write` is 0.
    fn replication_state_if_protected(
        &self,
        ctx: Context<'_>,
        has_stalled: bool,
    ) -> Option<ReplicationState> {
        if !self.engine.gate.settings().tracks_isolation() || ctx.is_replica() {
            return None;
        }
        let needed = self.quiet.needed_replicas;
        let online = connected_replicas(ctx).filter(|(it, _)| it.is_online);
        let (acknowledged_offsets, lags_ms) = online.map(|(it, _)| (it.offset, it.lag_ms)).unzip();
        Some(ReplicationState {
            is_min_replicas_met: replication_info_number(ctx, c"min_slaves_good_slaves")? >= needed,
            position: replication_position(ctx),
            acknowledged_offsets,
            lags_ms,
            lag_limit_ms: self.quiet.lag_limit_ms,
            min_replicas_to_write: usize::try_from(needed).ok()?,
            is_in_cluster: ctx.is_in_cluster(),
            has_stalled,
        })
    }
}
