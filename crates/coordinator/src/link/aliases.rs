//! Falls back to the deprecated command names if a node lacks `LOCK.NODE`, or its ACL denies it.
//!
//! A connection starts with `LOCK.NODE`. A command whose name is rejected has had no effect, so unless it is overdue,
//! it is resent under its other name. The connection then keeps using that name. This works in both directions, because
//! an ACL can change while a connection is open.

use redis::{Arg, Cmd};

/// Whether an error says that the node does not know the command, or that its ACL denies the command.
pub(super) fn rejects_name(error: &str) -> bool {
    error.starts_with("ERR unknown command")
        || (error.starts_with("NOPERM") && error.contains("permissions to run"))
}

/// Translates a `LOCK.NODE` command into a deprecated one, for example `LOCK.NODE VOTE ...` into `LOCK.QVOTE ...`.
/// Returns `None` if the command is not `LOCK.NODE`.
pub(super) fn alias_of(command: &Cmd) -> Option<Cmd> {
    let mut args = command.args_iter().filter_map(|arg| match arg {
        Arg::Simple(bytes) => Some(bytes),
        _ => None,
    });
    if args.next()? != b"LOCK.NODE" {
        return None;
    }
    let message = args.next()?;
    let mut alias = Cmd::new();
    if message == b"STATUS" {
        // `STATUS` has no deprecated name, so send a dummy vote instead. Its ttl of 0 is invalid, so the node grants
        // nothing. An error about that ttl shows that the node is reachable and allows `LOCK.QVOTE`.
        alias.arg(&["LOCK.QVOTE", "lock.quorum", "status", "0", "0", "0"]);
        return Some(alias);
    }
    let (key, owner) = (args.next()?, args.next()?);
    alias.arg([b"LOCK.Q", message].concat()).arg(key).arg(owner);
    // Drop the `PLACE` option, which is always last, because nodes of older releases have no queue.
    for arg in args.take_while(|arg| *arg != b"PLACE") {
        alias.arg(arg);
    }
    Some(alias)
}
