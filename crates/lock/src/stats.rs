//! Counters since the module was loaded.

use hdrhistogram::Histogram;

/// The longest wait that the histogram must cover, one day. Longer waits may be clamped.
const LONGEST_WAIT_MS: u64 = 24 * 60 * 60 * 1_000;

/// The counters that `INFO lock` reports.
#[derive(Debug, Default)]
pub struct Stats {
    /// Locks granted without waiting.
    pub grants: u64,
    /// Re-entries: acquires that added a hold to a lock that their owner already held.
    pub reentries: u64,
    /// Retries of an acquire that was already granted, or of a release that was already processed.
    pub repetitions: u64,
    /// Acquires that found the lock busy and could not wait. `QUEUE 0` is not counted.
    pub refusals: u64,
    /// Holds released by their owner.
    pub releases: u64,
    /// Releases that found no matching hold, and were not recognised as retries.
    pub stale_releases: u64,
    /// Leases renewed by their owner.
    pub renewals: u64,
    /// Renewals answered with 0 or -1.
    pub stale_renewals: u64,
    /// Failed renewals and releases that named a token, which usually means that the owner lost its lock.
    /// `Engine::count_loss` leaves out those that it can attribute to the owner's own earlier release.
    pub lost_leases: u64,
    /// Locks granted to a waiter, for example after a release or an expiry.
    pub handovers: u64,
    /// Locks granted to a waiter after the previous lease expired.
    pub expiries: u64,
    /// Waits that timed out, including `QUEUE` requests that were not retried in time.
    pub timeouts: u64,
    /// Requests refused because they would have closed a cycle of waits.
    pub deadlocks: u64,
    /// Requests refused with `QUEUEFULL`, because a limit on waiters was reached.
    pub queue_full: u64,
    /// Grants whose client disconnected before the reply.
    pub undelivered: u64,
    /// Leases renewed by the watchdog.
    pub watchdog_renewals: u64,
    /// `LOCK.GUARD` calls whose token held the lock.
    pub guarded: u64,
    /// `LOCK.GUARD` calls refused with `NOTHELD`.
    pub stale_guards: u64,
    /// Locks that this server, as a quorum node, granted to coordinators.
    pub votes: u64,
    /// Lock requests from coordinators that this server, as a quorum node, refused.
    pub refused_votes: u64,
    /// `WATCHDOG` leases that the watchdog found gone, or could not renew in time.
    pub lost: u64,
    /// Locks that the server evicted to free memory.
    pub evicted: u64,
    /// The most requests that have waited at the same time.
    pub waiters_peak: usize,
    /// How long granted requests had waited.
    pub waits: WaitTimes,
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

    /// The waiting time at this percentile. 0 if nobody waited.
    pub fn percentile(&self, percent: f64) -> u64 {
        self.0
            .as_ref()
            .map_or(0, |histogram| histogram.value_at_percentile(percent))
    }

    /// The longest waiting time.
    pub fn max(&self) -> u64 {
        self.0.as_ref().map_or(0, Histogram::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_within_a_hundredth() {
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
