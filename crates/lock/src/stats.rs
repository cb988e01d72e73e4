//! Counters since the module was loaded.

use hdrhistogram::Histogram;

/// The longest wait that the histogram must cover, one day. Longer waits may be clamped.
const LONGEST_WAIT_MS: u64 = 24 * 60 * 60 * 1_000;

/// The counters that `INFO lock` reports.
#[derive(Debug, Default)]
pub struct Stats {
    /// Locks granted without waiting.
    pub immediate_grants: u64,
    /// Re-entries of a lock by its holder. Those granted as part of a hand-over are not counted.
    pub reentries: u64,
    /// Retries of an acquire that was already granted, or of a release that was already processed.
    pub retries: u64,
    /// Acquires that got a nil reply at once, because the lock was busy or their `TOKEN` matched no hold. A withdrawal
    /// with `QUEUE 0` is not counted.
    pub refusals: u64,
    /// Holds released on request, including quorum votes that a coordinator undid.
    pub releases: u64,
    /// Releases that found no matching hold, and were not recognised as retries.
    pub stale_releases: u64,
    /// Leases renewed by their owner.
    pub renewals: u64,
    /// Renewal requests that found no matching hold.
    pub stale_renewals: u64,
    /// Renewals and releases whose `TOKEN` suggests that the owner had lost its lock, as judged by
    /// `Engine::count_if_lease_lost`. Requests from quorum coordinators are not counted.
    pub suspected_lost_leases: u64,
    /// Locks granted to a waiter, for example after a release or an expiry.
    pub handovers: u64,
    /// Locks granted to a waiter after the previous lease expired.
    pub handovers_after_expiry: u64,
    /// Waits that timed out, including `QUEUE` requests that were not retried in time.
    pub timeouts: u64,
    /// Requests refused because they would have closed a cycle of waits.
    pub deadlocks: u64,
    /// Requests refused with `QUEUEFULL`, because a limit on waiters was reached.
    pub queue_full_refusals: u64,
    /// Locks granted to a blocked client that disconnected without learning of the grant.
    pub undelivered_grants: u64,
    /// Leases renewed by the watchdog.
    pub watchdog_renewals: u64,
    /// `LOCK.GUARD` calls whose token held the lock.
    pub passed_guards: u64,
    /// `LOCK.GUARD` calls refused with `NOTHELD` or `RESTARTED`.
    pub stale_guards: u64,
    /// Locks that this server, as a quorum node, granted to coordinators.
    pub votes: u64,
    /// Lock requests from coordinators that this server, as a quorum node, refused with a nil reply.
    pub refused_votes: u64,
    /// `WATCHDOG` leases that the watchdog found gone, or could not renew in time.
    pub lost_watches: u64,
    /// Locks written by this module that the server evicted to free memory. Always 0 on Redis 7.0.
    pub evicted_locks: u64,
    /// The highest number of waiters recorded so far, for `lock_waiters_peak` in `INFO`.
    pub waiters_peak: usize,
    /// How long waiters were queued before they got their lock.
    pub wait_times: WaitTimes,
}

/// A histogram of waiting times in milliseconds, with a precision of 1 %.
#[derive(Debug, Default)]
pub struct WaitTimes(Option<Histogram<u64>>);

impl WaitTimes {
    /// Records one wait. Times over a day may be clamped.
    pub fn record(&mut self, ms: u64) {
        if self.0.is_none() {
            self.0 = Histogram::new_with_bounds(1, LONGEST_WAIT_MS, 2).ok();
        }
        if let Some(histogram) = &mut self.0 {
            histogram.saturating_record(ms);
        }
    }

    /// The waiting time at this percentile. 0 if no wait has been recorded.
    pub fn percentile(&self, percent: f64) -> u64 {
        self.0
            .as_ref()
            .map_or(0, |histogram| histogram.value_at_percentile(percent))
    }

    /// The longest waiting time, to the histogram's precision. 0 if no wait has been recorded.
    pub fn max(&self) -> u64 {
        self.0.as_ref().map_or(0, Histogram::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_percentiles_are_accurate_to_one_percent() {
        let mut waits = WaitTimes::default();
        assert_eq!((waits.percentile(99.0), waits.max()), (0, 0));
        for ms in 1..=10_000 {
            waits.record(ms);
        }
        waits.record(u64::MAX);
        for (percent, expected) in [(50.0, 5_000), (99.0, 9_900)] {
            let found = waits.percentile(percent);
            assert!(
                found.abs_diff(expected) * 100 <= expected,
                "{percent}: {found}"
            );
        }
        assert!(waits.max() >= LONGEST_WAIT_MS);
    }
}
