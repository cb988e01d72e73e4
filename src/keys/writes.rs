//! Whether the module may write what no client has asked it to write. The server refuses clients that want to write
//! while too few replicas follow it, while it cannot store on disk and while its cluster is down, and does not ask
//! that when a module writes by itself. A primary that was cut off would go on to grant what its successor grants too.

use module_api::{Context, Value, call};
use std::io::ErrorKind;

/// What the server says to a client that wants to write a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Yes,
    /// It writes no key at present.
    NotNow,
    /// The key is another server's, or the server does not know the command that asks.
    NotHere,
}

/// Asks the server, by a command that changes nothing: no deadline is as early as this one. In a cluster a key is
/// another server's once its slot has moved away, and while it moves if the key is gone already.
pub(super) fn ask(ctx: Context<'_>, key: &[u8]) -> Answer {
    match probe(ctx, key) {
        Value::Error(_, kind) if is_about_server(kind) => Answer::NotNow,
        Value::Error(..) => Answer::NotHere,
        _ => Answer::Yes,
    }
}

/// The error with which the server refuses all writes, if it does.
pub(crate) fn write_error(ctx: Context<'_>, key: &[u8]) -> Option<Vec<u8>> {
    match probe(ctx, key) {
        Value::Error(text, kind) if is_about_server(kind) => Some(text),
        _ => None,
    }
}

fn probe(ctx: Context<'_>, key: &[u8]) -> Value {
    call(ctx, c"PEXPIREAT", c"SE", &[key, b"1", b"GT"])
}

/// ESPIPE, EROFS and ENETDOWN, as the server documents for `RM_Call`.
fn is_about_server(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::NotSeekable | ErrorKind::ReadOnlyFilesystem | ErrorKind::NetworkDown
    )
}

/// Whether the server would refuse a command that needs memory. Being over `maxmemory` is not enough, since it may
/// still be evicting. So the server is asked, by such a command that changes nothing.
pub(crate) fn is_out_of_memory(ctx: Context<'_>, key: &[u8]) -> bool {
    ctx.is_out_of_memory()
        && matches!(
            call(ctx, c"SETRANGE", c"ME", &[key, b"0", b""]),
            Value::Error(text, _) if !text.starts_with(b"WRONGTYPE")
        )
}
