//! A node's memory of recently ended attempts, that is, acquire rounds that failed or whose lock was released.
//!
//! Messages on different connections can be reordered. A `VOTE` that arrives after its `UNVOTE` would leave an orphaned
//! hold until the lease expires. So a node remembers ended attempts and refuses their votes.

use crate::attempt::Attempt;
use std::collections::{HashSet, VecDeque};

/// The number of attempts to remember. Reordered messages usually arrive close together, so only the most recent
/// attempts are kept.
const CAPACITY: usize = 10_000;

/// The attempts that have ended most recently.
#[derive(Clone, Debug, Default)]
pub(super) struct EndedAttempts {
    /// The attempts in `known`, oldest first.
    order: VecDeque<Attempt>,
    known: HashSet<Attempt>,
}

impl EndedAttempts {
    /// Notes that an attempt has ended, whether it held anything or not.
    pub(super) fn insert(&mut self, attempt: Attempt) {
        if !self.known.insert(attempt) {
            return;
        }
        if self.order.len() >= CAPACITY
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        self.order.push_back(attempt);
    }

    /// Whether `attempt` is among the last `CAPACITY` attempts that ended.
    pub(super) fn contains(&self, attempt: Attempt) -> bool {
        self.known.contains(&attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_attempts_evicts_the_oldest_beyond_its_capacity() {
        let mut ended = EndedAttempts::default();
        assert!(!ended.contains(Attempt(0)));
        let count = CAPACITY as u64 + 5;
        for attempt in 0..count {
            ended.insert(Attempt(attempt));
            if attempt % 2 == 0 {
                ended.insert(Attempt(attempt));
            }
        }
        for attempt in 0..count {
            assert_eq!(ended.contains(Attempt(attempt)), attempt >= 5, "{attempt}");
        }
        assert_eq!(ended.order.len(), CAPACITY);
        assert_eq!(ended.known.len(), CAPACITY);
    }
}
