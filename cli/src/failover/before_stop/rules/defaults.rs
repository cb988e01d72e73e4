//! The rules for a shard without `min-replicas-to-write`. Each returns `None` where the common rules apply.
//!
//! Nothing keeps such a primary from acknowledging writes that its replicas miss, and Sentinel promotes whichever
//! replica returns first. So if no replica stays, the primary stops first, and at once. It then sends its last writes
//! to its replicas, as it would without the hook.

use super::together::GATHERING;
use super::{Layout, Obstacle, Primary, Progress, Replica, Report, Step, TIME_FOR_CHECKS};
use std::time::Duration;

pub(super) fn as_primary(report: &Report, progress: &Progress) -> Option<Step> {
    if report.needed > 0 {
        None
    } else if progress.since_new_role.is_some() && report.is_failing_over() {
        // If this server stopped before its promotion is complete, both it and the old primary would return as primaries.
        Some(Step::Wait(Obstacle::Failover))
    } else if !has_successor(report) {
        Some(Step::GiveUp(Obstacle::NoSuccessor))
    } else if report.has_volatile_server && !report.is_volatile {
        // After its own restart, that successor would be an empty primary, and would erase this server's data.
        Some(Step::GiveUp(Obstacle::VolatileSuccessor))
    } else {
        None
    }
}

pub(super) fn as_replica(report: &Report, progress: &Progress) -> Option<Step> {
    if report.needed > 0 || has_successor(report) {
        return None;
    }
    // The successor's host may be about to stop too. Once this server has left, its hook could not go first any more.
    let is_just_demoted = progress.since_new_role.is_some_and(|time| time < GATHERING);
    match &report.primary {
        // Otherwise Sentinel could promote this server just before it stops.
        None => Some(Step::GiveUp(Obstacle::NoPrimary)),
        Some(primary) if primary.mark.has_hook() => Some(Step::Wait(Obstacle::PrimaryFirst)),
        Some(_) => is_just_demoted.then_some(Step::AwaitTurn),
    }
}

/// Whether a primary that stays could raise its fence if a replica left now.
///
/// A Sentinel of Valkey 9 that has read the old primary's `INFO` during a `FAILOVER` sends the new primary no hellos
/// until its next read, within 10 seconds. The primary cannot tell that silence from a network cut, so the replica has to outwait it.
pub(super) fn may_fence_primary(report: &Report, primary: &Primary, progress: &Progress) -> bool {
    report.needed == 0
        && !primary.mark.has_hook()
        && !progress.time_to_begin.is_zero()
        && report.sentinels().iter().any(|one| one.may_be_mute)
}

/// The part of the primary's quiet time that delays a failover. Without `min-replicas-to-write`, one that cannot be
/// waited out delays nothing: the successor then pauses anew, but holders and other writes go on. Nor does the fence of
/// a primary that reaches no Sentinel, since that primary may have been replaced.
pub(super) fn quiet_to_await(report: &Report, primary: &Primary, progress: &Progress) -> Duration {
    let is_too_long = primary.quiet + 2 * TIME_FOR_CHECKS > progress.time_to_begin;
    let is_cut_off = matches!(&report.layout, Layout::Sentinels(all) if all.is_empty());
    if report.needed == 0 && (is_too_long || is_cut_off) {
        Duration::ZERO
    } else {
        primary.quiet
    }
}

/// Whether another server is a replica that may be promoted, and is not known to be stopping.
fn has_successor(report: &Report) -> bool {
    let can_follow = |one: &Replica| one.is_candidate && !one.mark.has_hook();
    report.replicas.iter().any(can_follow)
}
