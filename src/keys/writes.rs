//! Probes whether the server currently accepts writes.
//!
//! The server refuses clients' writes while it has too few replicas, cannot write to disk, or its cluster is down. It
//! does not check writes from a module's timer. Without the probe, a primary that was cut off would keep granting locks
//! that its successor grants too.

use module_api::{Context, Value, probe};
use std::io::ErrorKind;

/// The result of a trial write to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteProbeOutcome {
    Yes,
    /// The server currently refuses all writes.
    NotNow,
    /// This cluster node does not serve the key, or the probe command is disabled.
    NotHere,
}

/// Tests whether `key` can be written, by probing with `PEXPIREAT key 1 GT`. The server checks it like any write
/// command, but `GT` keeps it from changing the expiry. A cluster node refuses it if the slot has moved, or if the slot
/// is migrating and the key is already gone.
pub(super) fn probe_write(ctx: Context<'_>, key: &[u8]) -> WriteProbeOutcome {
    match probe_expiry(ctx, key) {
        Value::Error(_, kind) if means_all_writes_refused(kind) => WriteProbeOutcome::NotNow,
        Value::Error(..) => WriteProbeOutcome::NotHere,
        _ => WriteProbeOutcome::Yes,
    }
}

/// If the server currently refuses all writes, returns the text of its error.
pub(crate) fn all_writes_refusal_text(ctx: Context<'_>, key: &[u8]) -> Option<Vec<u8>> {
    match probe_expiry(ctx, key) {
        Value::Error(text, kind) if means_all_writes_refused(kind) => Some(text),
        _ => None,
    }
}

fn probe_expiry(ctx: Context<'_>, key: &[u8]) -> Value {
    probe(ctx, c"PEXPIREAT", c"S", &[key, b"1", b"GT"])
}

/// Whether an `RM_Call` error means that all writes are refused: `ESPIPE` (`NotSeekable`), `EROFS` or `ENETDOWN`. The
/// server sets `ESPIPE` when, for example, it has too few replicas or cannot write to disk.
fn means_all_writes_refused(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::NotSeekable | ErrorKind::ReadOnlyFilesystem | ErrorKind::NetworkDown
    )
}

/// Whether the server would refuse a command that needs memory. Being over `maxmemory` is not enough, since eviction
/// may be in progress. So this probes with an empty `SETRANGE`, which changes nothing.
pub(crate) fn is_out_of_memory(ctx: Context<'_>, key: &[u8]) -> bool {
    ctx.is_out_of_memory()
        && matches!(
            probe(ctx, c"SETRANGE", c"M", &[key, b"0", b""]),
            Value::Error(text, _) if !text.starts_with(b"WRONGTYPE")
        )
}
