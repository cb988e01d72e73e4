//! Checks that the commands which replicate the module's writes, such as `SET`, are not renamed or disabled.
//!
//! The server drops a module's write from the append-only file and the replication stream if its command is renamed.

use module_api::{Context, Value, call};
use std::ffi::CStr;
use std::io::ErrorKind;

/// The commands that replicate the module's writes, each with a deliberately wrong number of arguments for probing it.
/// `MULTI` and `EXEC` are included because the server wraps multiple writes in them.
const COMMANDS: [(&CStr, usize); 8] = [
    (c"SET", 0),
    (c"DEL", 0),
    (c"PEXPIREAT", 0),
    (c"HSET", 0),
    (c"ZADD", 0),
    (c"ZREM", 0),
    (c"MULTI", 1),
    (c"EXEC", 1),
];

/// Returns a warning for the log and `LOCK.DOCTOR` if any of `COMMANDS` is renamed or disabled.
pub(crate) fn renamed_commands_warning(ctx: Context<'_>) -> Option<String> {
    // Call each command with the wrong number of arguments, which shows whether it exists without running it.
    // `COMMAND INFO` is not used, since it may be disabled too.
    let is_missing = |&(name, arguments): &(&CStr, usize)| {
        let reply = call(ctx, name, c"E", &vec![&b""[..]; arguments]);
        matches!(reply, Value::Error(_, ErrorKind::NotFound))
    };
    let missing: Vec<_> = COMMANDS
        .into_iter()
        .filter(is_missing)
        .map(|(name, _)| name.to_string_lossy())
        .collect();
    (!missing.is_empty()).then(|| {
        format!(
            "The module stores and replicates locks by commands that are disabled or renamed: {}. A restart or \
             a failover can free a held lock, or bring back a released one. Remove their rename-command lines as \
             \"A renamed command\" in the manual's operations.md says. Deny the commands by ACL rules instead, but \
             not to the default user.",
            missing.join(", ")
        )
    })
}
