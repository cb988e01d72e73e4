//! Tracks the latency of one node. A node counts as slow for a while if one of its votes arrives after the node
//! timeout. Here, a vote is any reply that counts towards a majority, including those to renewals and releases.

use lock::time::MonotonicMicros;

/// The longest that a round waits for overdue replies, in microseconds from its start. A longer node timeout takes
/// precedence. The value is just under the two-second timeout of the client packages, so that they receive `NOQUORUM`
/// with its cause instead of timing out.
pub const LONGEST_WAIT: u64 = 1_900_000;

/// A slow node stops counting as slow after it has stored this many votes in a row within the node timeout.
const IN_A_ROW: u8 = 4;
/// A slow node also stops counting as slow this many microseconds after its last late vote.
const REMEMBERED_FOR: u64 = 60_000_000;

/// One node's recent latency. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    /// The time from which the node's silence is measured: its last recorded reply, or else its first timeout.
    heard: Option<MonotonicMicros>,
    /// Whether the last recorded reply missed the node timeout and took longer than [`LONGEST_WAIT`].
    is_too_slow: bool,
    slow_vote: Option<SlowVote>,
}

/// The last vote that came after the node timeout.
#[derive(Clone, Copy, Debug)]
struct SlowVote {
    at: MonotonicMicros,
    took: u64,
    in_time_since: u8,
}

impl Latency {
    /// Records a reply, which need not be a vote. `took` is its latency, if it was late.
    pub fn record(&mut self, took: Option<u64>, now: MonotonicMicros) {
        self.heard = Some(now);
        self.is_too_slow = took.is_some_and(|took| took > LONGEST_WAIT);
    }

    /// Records a timeout. If no reply has ever been recorded, the node's silence is measured from its first timeout.
    pub fn missed(&mut self, now: MonotonicMicros) {
        self.heard.get_or_insert(now);
    }

    /// Notes a vote that came after the node timeout.
    pub fn voted_late(&mut self, took: u64, now: MonotonicMicros) {
        self.slow_vote = Some(SlowVote {
            at: now,
            took,
            in_time_since: 0,
        });
    }

    /// Records that the node stored a vote and replied in time. After `IN_A_ROW` such votes it no longer counts as
    /// slow. Replies without a write do not count, because they need no fsync and so say nothing about the node's disk.
    pub fn stored_in_time(&mut self) {
        self.slow_vote.take_if(|vote| {
            vote.in_time_since += 1;
            vote.in_time_since >= IN_A_ROW
        });
    }

    /// The latency of the last slow vote, if the node still counts as slow.
    pub fn slowness(&self, now: MonotonicMicros) -> Option<u64> {
        let vote = self.slow_vote?;
        (now.0.saturating_sub(vote.at.0) < REMEMBERED_FOR).then_some(vote.took)
    }

    /// Whether an overdue reply is unlikely to arrive within [`LONGEST_WAIT`].
    pub(crate) fn is_out_of_reach(&self, now: MonotonicMicros) -> bool {
        let is_silent = |heard: MonotonicMicros| now.0.saturating_sub(heard.0) >= LONGEST_WAIT;
        self.is_too_slow || self.heard.is_some_and(is_silent)
    }
}
