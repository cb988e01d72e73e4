//! Finding the request that has waited longest.

use super::{Client, Ticket, WaitTable};
use crate::time::MonotonicMillis;

/// The maximum number of waiters that one call of `oldest` examines. If all of them wait for keys that the caller
/// ignores, the next call continues from there.
const SKIPPED_AT_ONCE: usize = 5_000;

impl<C: Client> WaitTable<C> {
    /// Returns when the oldest waiter began to wait, skipping waiters whose key satisfies `is_exempt`.
    ///
    /// Each call resumes the previous scan and examines at most `SKIPPED_AT_ONCE` waiters. Returns `None` if it finds
    /// only exempt waiters, or none at all.
    pub fn oldest(&self, is_exempt: impl Fn(&[u8]) -> bool) -> Option<MonotonicMillis> {
        let candidates = self.waiters.range(self.exempt_before.get()..);
        for (ticket, entry) in candidates.take(SKIPPED_AT_ONCE) {
            self.exempt_before.set(*ticket);
            if !is_exempt(&entry.waiter.obstacle.lock.key) {
                return Some(entry.waiter.since);
            }
        }
        None
    }

    /// Makes [`oldest`](Self::oldest) scan from the first waiter again. Call it when the set of keys to ignore has
    /// changed.
    pub fn reset_exemptions(&mut self) {
        self.exempt_before.set(Ticket::FIRST);
    }
}
