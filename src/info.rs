//! `INFO lock`: what happened since the module was loaded, and what is now.

use super::clock::clocks;
use super::locks::Locks;
use std::ffi::CStr;

/// The lines of the section, which the server prefixes with `lock_`.
pub(crate) fn fields(locks: &Locks) -> Vec<(&'static CStr, u64)> {
    let engine = &locks.engine;
    let (stats, waits) = (&engine.stats, &engine.waits);
    vec![
        (c"grants", stats.grants),
        (c"reentries", stats.reentries),
        (c"repetitions", stats.repetitions),
        (c"refusals", stats.refusals),
        (c"releases", stats.releases),
        (c"stale_releases", stats.stale_releases),
        (c"renewals", stats.renewals),
        (c"stale_renewals", stats.stale_renewals),
        (c"handovers", stats.handovers),
        (c"expiries_with_waiters", stats.expiries),
        (c"timeouts", stats.timeouts),
        (c"deadlocks", stats.deadlocks),
        (c"queue_full", stats.queue_full),
        (c"guarded", stats.guarded),
        (c"stale_guards", stats.stale_guards),
        (c"votes", stats.votes),
        (c"refused_votes", stats.refused_votes),
        (c"watchdogs", engine.watches.len() as u64),
        (c"watchdog_renewals", stats.watchdog_renewals),
        (c"lost", stats.lost),
        (c"evicted_locks", stats.evicted),
        (c"waiters", waits.len() as u64),
        (c"kept_places", (waits.len() - waits.blocked_len()) as u64),
        (c"waiters_peak", stats.waiters_peak as u64),
        (c"contended_keys", waits.contended_len() as u64),
        (c"quiet_ms", engine.quiet.left(clocks())),
        (c"request_memory", engine.replays.bytes() as u64),
        (
            c"request_window_ms",
            engine.replays.window_ms(clocks().steady.as_millis()),
        ),
        (c"undelivered_grants", stats.undelivered),
        (c"wait_ms_p50", stats.waits.percentile(50.0)),
        (c"wait_ms_p90", stats.waits.percentile(90.0)),
        (c"wait_ms_p99", stats.waits.percentile(99.0)),
        (c"wait_ms_p999", stats.waits.percentile(99.9)),
        (c"wait_ms_max", stats.waits.max()),
    ]
}
