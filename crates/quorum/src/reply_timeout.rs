//! Decides how long a round waits for a reply beyond the node timeout.
//!
//! A [`Round`](crate::round::Round) is safe however late its replies are, because the time that it took is deducted
//! from the lock's validity. So the choice of timeout affects only availability and latency. If a round gives up on a
//! slow majority, acquires fail and holders lose their leases. If it waits for a slow minority, rounds with split votes
//! take longer.

use crate::health::Health;
use crate::latency::LONGEST_WAIT;
use crate::round::{NodeSet, Stake};
use lock::time::MonotonicMicros;

/// The state from which one round's reply deadlines are computed.
#[derive(Clone, Copy, Debug)]
pub struct ReplyTimeout {
    start: MonotonicMicros,
    /// The node timeout, in microseconds.
    timeout: u64,
    /// The nodes that were late when the round began: they were slow, or their last message got no reply in time.
    late: NodeSet,
    replied: NodeSet,
    /// When the nodes that have agreed or refused first formed a majority. `None` until then.
    majority_at: Option<MonotonicMicros>,
}

impl ReplyTimeout {
    /// Creates the state for a round that starts now.
    pub fn new(health: &Health, timeout: u64, now: MonotonicMicros) -> Self {
        Self {
            start: now,
            timeout,
            late: health.late(now),
            replied: NodeSet::default(),
            majority_at: None,
        }
    }

    /// Records that a node has replied. A refusal counts as a reply, but do not call this for an error.
    pub fn replied(&mut self, node: usize, health: &Health, now: MonotonicMicros) {
        self.replied.insert(node);
        if self.replied.count() >= health.nodes().majority() {
            self.majority_at.get_or_insert(now);
        }
    }

    /// When to give up on a node whose reply is overdue.
    pub fn until(
        &self,
        node: usize,
        stake: Stake,
        health: &Health,
        now: MonotonicMicros,
    ) -> MonotonicMicros {
        if health.is_out_of_reach(node, self.start) {
            return self.start;
        }
        let after =
            |moment: MonotonicMicros, micros| MonotonicMicros(moment.0.saturating_add(micros));
        let longest = after(self.start, LONGEST_WAIT);
        // A slow node may still be needed after a majority has replied. For example, a node without the lock refuses a
        // renewal quickly, since it has nothing to fsync. The outcome may then depend on a slow node that has the lock.
        let is_needed = match stake {
            Stake::Nothing => false,
            Stake::Reply => health.is_in_slow_majority(node, now),
            Stake::Lease => health.slowness(node, now).is_some(),
        };
        match self.majority_at {
            None => longest,
            Some(_) if is_needed => longest,
            Some(at) if self.late.contains(node) && at <= after(self.start, self.timeout) => at,
            Some(at) => after(at, self.timeout).min(longest),
        }
    }
}
