//! How many servers of one kind there are. Their connections cannot tell that, since a cut can close them.

use crate::failover::rule::SafetyRule;

/// After this long, missing replicas and Sentinels are taken to be gone for good. That bounds any false alarm.
pub(in crate::failover) const FORGET_MS: u64 = 600_000;

/// The most servers that were there together in the last `FORGET_MS`, and when.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Peak {
    pub(super) count: usize,
    pub(super) at: u64,
}

impl Peak {
    pub(super) fn raise(&mut self, count: usize, at: u64) {
        if count >= self.count {
            *self = Self { count, at };
        }
    }

    pub(super) fn forget_all_but(&mut self, count: usize, at: u64) {
        if at - self.at >= FORGET_MS && SafetyRule::Forget.is_enforced() {
            *self = Self { count, at };
        }
    }
}
