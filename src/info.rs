//! The counters and gauges of `INFO lock`.

use super::clock::clocks;
use super::locks::Locks;
use super::quiet::reason_number;
use lock::monitor::BOUNDS_MS;
use std::ffi::CStr;

/// The main counters and gauges of `INFO lock`, as names and values. The server prefixes each name with `lock_`.
pub(crate) fn fields(locks: &Locks) -> Vec<(&'static CStr, u64)> {
    let engine = &locks.engine;
    let (stats, waits, node) = (&engine.stats, &engine.waits, &locks.quorum_node);
    let waiters = waits.len() + node.waiters();
    let contended = waits.contended_len() + node.contended().len();
    let status = engine.gate.status(clocks());
    vec![
        (c"grants", stats.immediate_grants),
        (c"reentries", stats.reentries),
        (c"repetitions", stats.retries),
        (c"refusals", stats.refusals),
        (c"releases", stats.releases),
        (c"stale_releases", stats.stale_releases),
        (c"renewals", stats.renewals),
        (c"stale_renewals", stats.stale_renewals),
        (c"lost_leases", stats.suspected_lost_leases),
        (c"handovers", stats.handovers),
        (c"expiries_with_waiters", stats.handovers_after_expiry),
        (c"timeouts", stats.timeouts),
        (c"slow_timeouts", engine.monitor.slow_timeouts),
        (c"deadlocks", stats.deadlocks),
        (c"queue_full", stats.queue_full_refusals),
        (c"guarded", stats.passed_guards),
        (c"stale_guards", stats.stale_guards),
        (c"votes", stats.votes),
        (c"refused_votes", stats.refused_votes),
        (c"watchdogs", engine.watches.len() as u64),
        (c"watchdog_renewals", stats.watchdog_renewals),
        (c"lost", stats.lost_watches),
        (c"evicted_locks", stats.evicted_locks),
        (c"waiters", waiters as u64),
        (c"node_waiters", node.waiters() as u64),
        (c"kept_places", (waits.len() - waits.blocked_len()) as u64),
        (c"waiters_peak", stats.waiters_peak.max(waiters) as u64),
        (c"contended_keys", contended as u64),
        (c"quiet_ms", engine.gate.left_ms(None, clocks())),
        (c"quiet_reason", reason_number(status)),
        (
            c"quiet_above_ttl_ms",
            status.map_or(0, |it| it.granted_ttl_ms),
        ),
        (c"quorum_votes_in_ms", locks.vote_pause_left_ms()),
        (c"held_back_ms", locks.hold_back.left_ms()),
        (c"request_memory", engine.replays.bytes() as u64),
        (
            c"request_window_ms",
            engine.replays.window_ms(clocks().monotonic.as_millis()),
        ),
        (c"undelivered_grants", stats.undelivered_grants),
        (c"wait_ms_p50", stats.wait_times.percentile(50.0)),
        (c"wait_ms_p90", stats.wait_times.percentile(90.0)),
        (c"wait_ms_p99", stats.wait_times.percentile(99.0)),
        (c"wait_ms_p999", stats.wait_times.percentile(99.9)),
        (c"wait_ms_max", stats.wait_times.max()),
    ]
}

const WAIT_BUCKETS: [&CStr; BOUNDS_MS.len()] = [
    c"wait_ms_le_1",
    c"wait_ms_le_5",
    c"wait_ms_le_10",
    c"wait_ms_le_25",
    c"wait_ms_le_50",
    c"wait_ms_le_100",
    c"wait_ms_le_250",
    c"wait_ms_le_500",
    c"wait_ms_le_1000",
    c"wait_ms_le_2500",
    c"wait_ms_le_5000",
    c"wait_ms_le_10000",
    c"wait_ms_le_60000",
    c"wait_ms_le_600000",
];

const HOLD_BUCKETS: [&CStr; BOUNDS_MS.len()] = [
    c"hold_ms_le_1",
    c"hold_ms_le_5",
    c"hold_ms_le_10",
    c"hold_ms_le_25",
    c"hold_ms_le_50",
    c"hold_ms_le_100",
    c"hold_ms_le_250",
    c"hold_ms_le_500",
    c"hold_ms_le_1000",
    c"hold_ms_le_2500",
    c"hold_ms_le_5000",
    c"hold_ms_le_10000",
    c"hold_ms_le_60000",
    c"hold_ms_le_600000",
];

/// The `INFO lock` fields for the oldest wait and the histograms of wait and hold times. Locks that match
/// `lock.long-held-keys` are not counted.
pub(crate) fn duration_fields(locks: &Locks) -> Vec<(&'static CStr, u64)> {
    let monitor = &locks.engine.monitor;
    let (waits, holds) = (&monitor.wait_times, &monitor.hold_times);
    let now = clocks();
    let is_exempt = |key: &[u8]| monitor.long_held_keys.matches(key);
    let own = locks.engine.waits.oldest_wait_start(is_exempt);
    let own_ms = own.map(|since| now.monotonic.as_millis().0.saturating_sub(since.0));
    let of_quorum = locks.quorum_node.oldest(is_exempt);
    let quorum_ms = of_quorum.map(|since| since.age_ms(now.wall.as_millis()).unsigned_abs());
    let oldest_ms = own_ms.max(quorum_ms).unwrap_or(0);

    let mut lines = vec![(c"oldest_wait_ms", oldest_ms)];
    lines.extend(WAIT_BUCKETS.into_iter().zip(waits.cumulative_counts()));
    lines.push((c"wait_ms_le_inf", waits.count));
    lines.push((c"wait_ms_sum", waits.sum_ms));
    lines.extend(HOLD_BUCKETS.into_iter().zip(holds.cumulative_counts()));
    lines.push((c"hold_ms_le_inf", holds.count));
    lines.push((c"hold_ms_sum", holds.sum_ms));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_histogram_field_names_match_the_bucket_bounds() {
        for (kind, names) in [("wait", WAIT_BUCKETS), ("hold", HOLD_BUCKETS)] {
            let expected = BOUNDS_MS.map(|bound| format!("{kind}_ms_le_{bound}"));
            assert_eq!(names.map(CStr::to_string_lossy), expected);
        }
    }
}
