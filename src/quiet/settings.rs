//! What the server's settings and its replicas mean for a quiet time.

use lock::failover::Timing;
use module_api::Context;

/// The times for leases of up to `longest_ms`.
///
/// The former primary may go on granting until it refuses writes: because its replicas have left it, which it looks at
/// once a second, or because it has lost its cluster.
pub(super) fn timing(ctx: Context<'_>, longest_ms: u64) -> Timing {
    let number = |name| ctx.setting(name).parse().unwrap_or(0_u64);
    let lag = number("min-replicas-max-lag").saturating_add(2);
    let lag_ms = lag.saturating_mul(1_000);
    let others_grant_ms = if ctx.is_in_cluster() {
        lag_ms.max(number("cluster-node-timeout"))
    } else {
        lag_ms
    };
    Timing {
        quiet_ms: longest_ms.saturating_add(others_grant_ms),
        lag_ms,
        needed_replicas: number("min-replicas-to-write"),
    }
}

pub(super) fn has_replicas(ctx: Context<'_>) -> bool {
    let replicas = ctx.info(c"replication", c"connected_slaves");
    replicas.is_some_and(|count| count != "0")
}

/// Whether `min-replicas-to-write` is met. The server reports its count only while that setting is in force.
pub(super) fn has_needed_replicas(ctx: Context<'_>) -> bool {
    let needed: u64 = ctx.setting("min-replicas-to-write").parse().unwrap_or(1);
    needed == 0
        || ctx
            .info(c"replication", c"min_slaves_good_slaves")
            .is_none_or(|good| good.parse().unwrap_or(0) >= needed)
}

/// Whether every write of this server is on disk before it is answered.
pub(super) fn forgets_nothing(ctx: Context<'_>) -> bool {
    has_setting(ctx, "appendonly", "yes")
        && has_setting(ctx, "appendfsync", "always")
        && has_setting(ctx, "no-appendfsync-on-rewrite", "no")
}

/// Whether a setting of the server has a value. False if the server does not tell.
fn has_setting(ctx: Context<'_>, name: &str, value: &str) -> bool {
    ctx.setting(name).eq_ignore_ascii_case(value)
}
