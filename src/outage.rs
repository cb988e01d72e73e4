//! Explains, for `LOCK.DOCTOR`, why the server currently refuses or delays writes, and so cannot grant locks. Pauses
//! after a restart or failover are reported by `quiet/report.rs`.

use crate::keys::{all_writes_refusal_text, is_out_of_memory};
use crate::locks::Locks;
use module_api::{Context, call};

/// The key for write probes. A user's key of the same name is not harmed, since the probes change nothing.
const PROBE_KEY: &[u8] = b"redis-lock:doctor";

/// If the server refuses or delays writes, and so cannot grant locks, returns a `LOCK.DOCTOR` line that says why.
/// The CLI looks for the line's first words, up to the colon.
pub(crate) fn describe(ctx: Context<'_>, locks: &Locks) -> Option<String> {
    cause(ctx, locks).map(|cause| format!("This server grants no locks now: {cause}"))
}

fn cause(ctx: Context<'_>, locks: &Locks) -> Option<&'static str> {
    if ctx.is_replica() && !ctx.is_writable_replica() || locks.is_replica_with_max_ttl(ctx) {
        // The CLI looks for "it is a replica", and does not count that as a problem.
        return Some("it is a replica. Send lock commands to its primary.");
    }
    if ctx.is_paused() {
        return Some(
            "writes are paused, by CLIENT PAUSE, a failover or a shutdown. CLIENT UNPAUSE ends a CLIENT PAUSE.",
        );
    }
    if ctx.is_in_cluster()
        && call(ctx, c"CLUSTER", c"", &[b"INFO"])
            .text()
            .starts_with(b"cluster_state:fail")
    {
        return Some("the cluster is down (CLUSTERDOWN). See CLUSTER NODES.");
    }
    match all_writes_refusal_text(ctx, PROBE_KEY) {
        Some(error) if error.starts_with(b"NOREPLICAS") => Some(
            "fewer replicas are in sync than min-replicas-to-write demands (NOREPLICAS). See INFO replication.",
        ),
        Some(error) if error.starts_with(b"MISCONF") => {
            Some("it cannot write to its disk (MISCONF). See INFO persistence and the log.")
        }
        Some(_) => Some("it refuses writes. See the log."),
        None => is_out_of_memory(ctx, PROBE_KEY)
            .then_some("its memory is full (OOM). Raise maxmemory, or delete other data."),
    }
}
