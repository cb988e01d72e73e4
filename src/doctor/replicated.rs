//! Whether the server knows the commands by which the module replicates.
//!
//! The server drops a module's write from the append-only file and the replication stream if its command is renamed.

use module_api::{Context, Value, call};
use std::ffi::CStr;
use std::io::ErrorKind;

/// Each command, with a number of arguments that it refuses. `MULTI` and `EXEC` enclose a step of several writes.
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

/// The warning for the log and the doctor, if one of the commands is missing.
pub(crate) fn missing_commands(ctx: Context<'_>) -> Option<String> {
    // `COMMAND INFO` may be disabled too. A call with the wrong arity detects a missing command without running it.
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
