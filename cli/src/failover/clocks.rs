//! Compares the clocks of the old and the new primary. Leases expire by the wall clock, and fencing tokens follow it.

use super::checks::Checks;
use crate::deployment::{Clock, Server};
use crate::text::duration;

/// Says how far apart the two servers' clocks are, if the difference is too large.
pub(super) fn skew(old: &mut Server, new: &mut Server) -> Option<String> {
    let ms = Clock::read(old)?.skew(Clock::read(new)?)?;
    Some(format!(
        "the clocks of {} and {} are {} apart",
        old.node,
        new.node,
        duration(ms)
    ))
}

/// Warns of clocks that differ, for a failover that goes on regardless because it needs no `LOCK.QUIET PROOF`.
pub(super) fn warn_of_skew(old: &mut Server, new: &mut Server, checks: &mut Checks) {
    if let Some(skew) = skew(old, new) {
        checks.warn(format!(
            "{skew}, so a failover can end leases early or make fencing tokens fall: synchronise them by NTP"
        ));
    }
}
