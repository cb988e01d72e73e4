//! The deprecated commands for a node that does not know `LOCK.NODE`, or whose ACL does not permit it.
//!
//! A connection begins with `LOCK.NODE`. When the node rejects the name of a command, it has done nothing, so the
//! request is sent once more under its other name, and the connection keeps to that one. This works in both directions,
//! because an ACL can change while a connection is open.

use redis::{Arg, Cmd};

/// Whether an error says that the node does not run a command of this name, whatever its arguments are.
pub(super) fn rejects_name(error: &str) -> bool {
    error.starts_with("ERR unknown command")
        || (error.starts_with("NOPERM") && error.contains("permissions to run"))
}

/// Turns `LOCK.NODE VOTE ...` into `LOCK.QVOTE ...`, and so on. `None` for any other command.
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
        // It has no alias. A vote for no time does nothing, and its error shows whether the node would take a real one.
        alias.arg(&["LOCK.QVOTE", "lock.quorum", "status", "0", "0", "0"]);
        return Some(alias);
    }
    let (key, owner) = (args.next()?, args.next()?);
    alias.arg([b"LOCK.Q", message].concat()).arg(key).arg(owner);
    // Old nodes have no queue. `PLACE` is always the last option.
    for arg in args.take_while(|arg| *arg != b"PLACE") {
        alias.arg(arg);
    }
    Some(alias)
}
