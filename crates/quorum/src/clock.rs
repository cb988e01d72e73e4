//! The clock from which a coordinator proposes tokens: its own, corrected if a majority of the nodes disagrees.
//!
//! Tokens are timestamps, and also determine the order of waiters. A token that is too high pushes the next tokens of
//! its lock ahead of the clock, and a request whose token is too low overtakes earlier waiters. So a coordinator with a
//! wrong clock would harm the clients of other coordinators.

use crate::round::Nodes;
use lock::time::{MonotonicMicros, UnixMicros};
use lock::token::Token;

/// How far a proposed token may be ahead of the clock, in microseconds. Within this limit, each proposal exceeds the
/// previous one. A larger gap means that the clock was set back, so proposals restart from the clock. The nodes still
/// ensure that granted tokens increase.
const MAX_AHEAD: u64 = 1_000_000;

/// A lower and an upper bound for a node's wall time minus the coordinator's monotonic time, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    least: i128,
    most: i128,
}

impl Reading {
    /// Computes the bounds from the node's wall `time`, which it read at some point between `asked` and `replied`.
    pub fn new(time: UnixMicros, asked: MonotonicMicros, replied: MonotonicMicros) -> Self {
        Self {
            least: ahead(time, replied),
            most: ahead(time, asked),
        }
    }
}

fn ahead(wall: UnixMicros, now: MonotonicMicros) -> i128 {
    i128::from(wall.0) - i128::from(now.0)
}

/// Proposes tokens from the corrected wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// The coordinator's wall time minus its monotonic time, in microseconds.
    own: i128,
    /// The range in which `own` should lie according to the nodes' clocks. Outside this range, the coordinator's clock
    /// is either ahead of a majority of the nodes or behind a majority. `None` unless the last call to `compare` had
    /// readings from a majority.
    bounds: Option<(i128, i128)>,
    proposed: u64,
}

impl Clock {
    /// Records a reading of the coordinator's own clocks.
    pub fn read(&mut self, now: MonotonicMicros, wall: UnixMicros) {
        self.own = ahead(wall, now);
    }

    /// Computes from the nodes' clock readings the range to which the coordinator's time is clamped. If fewer than a
    /// majority of the nodes have a reading, the time is not corrected.
    pub fn compare(&mut self, readings: &[Reading], nodes: Nodes) {
        let mut least: Vec<i128> = readings.iter().map(|reading| reading.least).collect();
        let mut most: Vec<i128> = readings.iter().map(|reading| reading.most).collect();
        least.sort_unstable_by(|a, b| b.cmp(a));
        most.sort_unstable();
        let last = nodes.majority() - 1;
        self.bounds = least.get(last).copied().zip(most.get(last).copied());
    }

    /// Whether the last call to `compare` had clock readings from a majority of the nodes.
    pub fn is_compared(&self) -> bool {
        self.bounds.is_some()
    }

    /// How many microseconds are subtracted from the coordinator's wall clock to correct it. Negative if that clock is
    /// behind.
    pub fn error(&self) -> i128 {
        self.own - self.corrected()
    }

    fn corrected(&self) -> i128 {
        let within = |(least, most): (i128, i128)| self.own.max(least).min(most);
        self.bounds.map_or(self.own, within)
    }

    /// Returns the token to propose, which is normally the corrected time. It may be raised by up to `MAX_AHEAD` to
    /// exceed the previous proposal. Returns `None` if the result is above the largest valid token.
    pub fn propose(&mut self, now: MonotonicMicros) -> Option<Token> {
        let wall = (i128::from(now.0) + self.corrected()).max(1);
        let wall = u64::try_from(wall).ok()?;
        let next = self.proposed.saturating_add(1);
        let is_near = (wall..=wall.saturating_add(MAX_AHEAD)).contains(&next);
        self.proposed = if is_near { next } else { wall };
        Token::new(self.proposed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000_000;
    const NOW: u64 = 100 * HOUR;

    /// The token that a coordinator of three nodes proposes when its wall clock reads `own`. `of_nodes` has the wall
    /// times of the nodes that replied to a probe, which took 20 microseconds.
    fn proposal(own: u64, of_nodes: &[u64]) -> u64 {
        let (asked, now) = (MonotonicMicros(80), MonotonicMicros(100));
        let read = |time: &u64| Reading::new(UnixMicros(*time), asked, now);
        let mut clock = Clock::default();
        clock.read(now, UnixMicros(own));
        let readings: Vec<Reading> = of_nodes.iter().map(read).collect();
        clock.compare(&readings, Nodes::new(3).expect("three"));
        clock.propose(now).expect("a token").get()
    }

    #[test]
    fn proposed_token_follows_node_clocks_only_if_a_majority_disagrees_with_ours() {
        for (own, of_nodes, expected) in [
            (NOW + 7, &[NOW, NOW, NOW][..], NOW + 7),
            (NOW + HOUR, &[NOW, NOW, NOW], NOW + 20),
            (NOW - HOUR, &[NOW, NOW], NOW),
            (0, &[NOW, NOW], NOW),
            (u64::MAX, &[NOW, NOW], NOW + 20),
            // The clocks of the coordinator and the first node are both an hour ahead, as if they shared a machine. The
            // other two nodes are a majority, so the coordinator must follow their time.
            (NOW + HOUR, &[NOW + HOUR, NOW, NOW], NOW + 20),
            (NOW, &[NOW + HOUR, NOW, NOW - HOUR], NOW),
            (NOW, &[NOW + HOUR, NOW], NOW),
            (NOW, &[NOW + HOUR], NOW),
            (NOW, &[], NOW),
        ] {
            assert_eq!(proposal(own, of_nodes), expected, "{own} {of_nodes:?}");
        }
    }

    #[test]
    fn proposed_tokens_rise_over_small_clock_steps_but_follow_a_large_correction() {
        let now = MonotonicMicros(5);
        let mut clock = Clock::default();
        let proposals = [NOW, NOW, NOW - 9, NOW + HOUR, NOW + 9].map(|wall| {
            clock.read(now, UnixMicros(wall));
            clock.propose(now).expect("a token").get()
        });
        assert_eq!(proposals, [NOW, NOW + 1, NOW + 2, NOW + HOUR, NOW + 9]);
    }
}
