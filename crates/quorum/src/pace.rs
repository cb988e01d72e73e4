//! How quickly one node answers.

use lock::time::SteadyMicros;

/// The longest time for which a round waits for late answers, in microseconds. The client packages wait two seconds for
/// a coordinator, and have to learn why it found no majority.
pub const LONGEST_WAIT: u64 = 1_900_000;

/// A node is no longer slow when so many votes in a row were in time, or so many microseconds after its last slow one.
const IN_A_ROW: u8 = 4;
const REMEMBERED_FOR: u64 = 60_000_000;

/// See the [module](self). Times are in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// When it last answered. If it never has, when it was first missed.
    heard: Option<SteadyMicros>,
    /// Whether that answer took longer than any round waits.
    is_too_slow: bool,
    slow_vote: Option<SlowVote>,
}

/// The last vote that came after the node timeout.
#[derive(Clone, Copy, Debug)]
struct SlowVote {
    at: SteadyMicros,
    took: u64,
    in_time_since: u8,
}

impl Pace {
    /// Notes an answer of any kind, and what it took if it was late.
    pub fn heard(&mut self, took: Option<u64>, now: SteadyMicros) {
        self.heard = Some(now);
        self.is_too_slow = took.is_some_and(|took| took > LONGEST_WAIT);
    }

    /// Notes that an answer is overdue.
    pub fn missed(&mut self, now: SteadyMicros) {
        self.heard.get_or_insert(now);
    }

    /// Notes a vote that came after the node timeout.
    pub fn voted_late(&mut self, took: u64, now: SteadyMicros) {
        self.slow_vote = Some(SlowVote {
            at: now,
            took,
            in_time_since: 0,
        });
    }

    /// Notes a vote that the node has stored in time. Other answers need no sync, so they say nothing of its disk.
    pub fn stored_in_time(&mut self) {
        self.slow_vote.take_if(|vote| {
            vote.in_time_since += 1;
            vote.in_time_since >= IN_A_ROW
        });
    }

    /// What its last slow vote took, if it still counts as slow.
    pub fn slowness(&self, now: SteadyMicros) -> Option<u64> {
        let vote = self.slow_vote?;
        (now.0.saturating_sub(vote.at.0) < REMEMBERED_FOR).then_some(vote.took)
    }

    /// Whether an answer that is overdue will hardly come while a round still waits.
    pub(crate) fn is_out_of_reach(&self, now: SteadyMicros) -> bool {
        let is_silent = |heard: SteadyMicros| now.0.saturating_sub(heard.0) >= LONGEST_WAIT;
        self.is_too_slow || self.heard.is_some_and(is_silent)
    }
}
