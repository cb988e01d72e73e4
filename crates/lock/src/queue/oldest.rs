//! Finding the request that has waited longest.

use super::{Client, Ticket, WaitTable};
use crate::time::MonotonicMillis;

/// The maximum number of waiters that one call of `oldest_wait_start` examines. If all of them wait for keys that the
/// caller ignores, the next call continues from there.
const SKIPPED_AT_ONCE: usize = 5_000;

impl<C: Client> WaitTable<C> {
    /// Returns when the oldest waiter began to wait, skipping waiters whose key satisfies `is_exempt`.
    ///
    /// Each call resumes the previous scan and examines at most `SKIPPED_AT_ONCE` waiters. Returns `None` if it finds
    /// only exempt waiters, or none at all.
    pub fn oldest_wait_start(&self, is_exempt: impl Fn(&[u8]) -> bool) -> Option<MonotonicMillis> {
        let candidates = self.waiters.range(self.oldest_scan_start.get()..);
        for (ticket, entry) in candidates.take(SKIPPED_AT_ONCE) {
            self.oldest_scan_start.set(*ticket);
            if !is_exempt(&entry.waiter.obstacle_on_arrival.lock.key) {
                return Some(entry.waiter.since);
            }
        }
        None
    }

    /// Makes [`oldest_wait_start`](Self::oldest_wait_start) scan from the first waiter again. Call it when the set of
    /// keys to ignore has changed.
    pub fn restart_oldest_scan(&mut self) {
        self.oldest_scan_start.set(Ticket::FIRST);
    }
}
