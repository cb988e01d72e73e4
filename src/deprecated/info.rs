//! The deprecated fields of `INFO lock`.

use super::coordinator;
use crate::locks::Locks;
use module_api::info_numbers;
use std::ffi::CStr;

/// The `INFO quorum` fields that are repeated in `INFO lock`. The server prefixes each with `lock_`, which gives the
/// name that earlier releases used.
const OF_COORDINATOR: [&CStr; 7] = [
    c"quorum_grants",
    c"quorum_refusals",
    c"quorum_renewals",
    c"quorum_releases",
    c"quorum_stale",
    c"quorum_unavailable",
    c"quorum_waiting",
];

/// The names and values of the deprecated `INFO lock` fields.
pub(crate) fn fields(locks: &Locks) -> Vec<(&'static CStr, u64)> {
    let values = info_numbers(coordinator::MODULE, OF_COORDINATOR);
    let unclaimed = (c"unclaimed_grants", locks.engine.stats.undelivered_grants);
    OF_COORDINATOR
        .into_iter()
        .zip(values)
        .chain([unclaimed])
        .collect()
}
