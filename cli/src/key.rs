//! Resolves a key argument, which may be literal or copied from this program's escaped output.

use crate::connect::{Connection, Target, cluster};
use crate::failure::{Result, status};
use crate::reply::text_field;
use crate::text::unescape;
use redis::cmd;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

/// Connects, and determines which key `argument` means. An argument such as `App\tasks` could be literal, or contain
/// the escape `\t`. The unescaped key is chosen, unless only the literal key is currently locked.
pub(crate) fn connect(
    target: &Target,
    argument: &OsStr,
    is_quorum: bool,
) -> Result<(Connection, Vec<u8>)> {
    let (mut server, command) = if is_quorum {
        (
            target.connect_to_coordinator_of(argument.as_bytes())?,
            "LOCK.QINFO",
        )
    } else {
        (target.connect()?, "LOCK.INFO")
    };
    let mut is_held = |key: &[u8]| match cluster::route(&mut server, cmd(command).arg(key)) {
        // Treat a refusal as "not held": the user's ACL may allow only the literal key, or only the unescaped one.
        Err(failure) if failure.status == status::REFUSED => Ok(false),
        info => info.map(|info| text_field(&info, "state").as_deref() == Some("held")),
    };
    let literal = argument.as_bytes();
    let key = match argument.to_str().and_then(unescape) {
        Some(key) if key == literal || is_held(&key)? || !is_held(literal)? => key,
        _ => literal.to_vec(),
    };
    Ok((server, key))
}
