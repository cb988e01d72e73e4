//! A key on the command line, which was either typed as it is or copied from our escaped output.

use crate::connect::{Connection, Target, cluster};
use crate::failure::{Result, status};
use crate::reply::text_field;
use crate::text::unescape;
use redis::cmd;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

/// Connects, and returns the key that is meant. `App\tasks` can be read in both ways, and counts
/// as escaped unless only the literal key is held.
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
        // The user may have no right to the key that was not meant.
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
