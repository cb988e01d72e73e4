//! Finding the request that has waited longest.

use super::{Client, Ticket, WaitTable};
use crate::time::MonotonicMillis;

/// The maximum number of exempt waiters that one search skips. The next search resumes from there.
const SKIPPED_AT_ONCE: usize = 5_000;

impl<C: Client> WaitTable<C> {
    /// When the oldest waiter on a non-exempt key began to wait. `None` if there is none, or if this call reached its
    /// scan limit first.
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

    /// Makes [`oldest`](Self::oldest) start over, because other keys are exempt now.
    pub fn reset_exemptions(&mut self) {
        self.exempt_before.set(Ticket::FIRST);
    }
}
