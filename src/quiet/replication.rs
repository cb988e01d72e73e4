//! Reads `INFO replication`.

use lock::failover::{Replica, ReplicationId, ReplicationPosition};
use module_api::Context;
use std::ffi::{CStr, CString};

/// Whether this is a replica that has finished its initial sync and is connected to its primary.
pub(super) fn is_synced_replica(ctx: Context<'_>) -> bool {
    ctx.info(c"replication", c"master_link_status")
        .is_some_and(|status| status == "up")
}

/// This server's replication id and current offset.
pub(super) fn replication_position(ctx: Context<'_>) -> ReplicationPosition {
    ReplicationPosition {
        id: replication_id(ctx, c"master_replid"),
        offset: replication_info_number(ctx, c"master_repl_offset").unwrap_or(u64::MAX),
    }
}

pub(super) fn replication_id(ctx: Context<'_>, field: &CStr) -> ReplicationId {
    let text = ctx.info(c"replication", field).unwrap_or_default();
    ReplicationId::parse(&text).unwrap_or(ReplicationId::NONE)
}

pub(super) fn replication_info_number(ctx: Context<'_>, field: &CStr) -> Option<u64> {
    ctx.info(c"replication", field)?.parse().ok()
}

/// Each replica with the port that it announces, from lines such as
/// `slave0:ip=10.0.0.2,port=6379,state=online,offset=42,lag=0`.
pub(super) fn connected_replicas(ctx: Context<'_>) -> impl Iterator<Item = (Replica, u64)> {
    let line = move |index| ctx.info(c"replication", &CString::new(format!("slave{index}")).ok()?);
    let parse = |line: String| {
        let field = |name| line.split(',').find_map(|field| field.strip_prefix(name));
        let number = |name| field(name)?.parse::<u64>().ok();
        // The lag is negative after the clock was set back.
        let lag_s = number("lag=").unwrap_or(0);
        let replica = Replica {
            is_online: field("state=")? == "online",
            offset: number("offset=")?,
            lag_ms: lag_s.saturating_mul(1_000),
        };
        Some((replica, number("port=").unwrap_or(0)))
    };
    (0_u32..).map_while(line).filter_map(parse)
}
