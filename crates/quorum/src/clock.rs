//! The clock by which a coordinator proposes tokens: its own, unless a majority of the nodes contradicts it.
//!
//! A token that is ahead raises all later tokens of its lock, and one that is behind takes the first place in every
//! queue. So a coordinator whose clock is wrong would harm the clients of all others.

use crate::round::Nodes;
use lock::fence::Token;
use lock::time::{SteadyMicros, UnixMicros};

/// By how many microseconds proposals may be ahead of the clock in order to rise. Beyond that the clock was set back,
/// and they follow it. The nodes make sure that tokens rise.
const MAX_AHEAD: u64 = 1_000_000;

/// By how many microseconds the wall clock of a node is ahead of the coordinator's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    least: i128,
    most: i128,
}

impl Reading {
    /// The node read its clock at some moment between the question and the answer.
    pub fn new(time: UnixMicros, asked: SteadyMicros, answered: SteadyMicros) -> Self {
        Self {
            least: ahead(time, answered),
            most: ahead(time, asked),
        }
    }
}

fn ahead(wall: UnixMicros, now: SteadyMicros) -> i128 {
    i128::from(wall.0) - i128::from(now.0)
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    /// By how many microseconds the coordinator's wall clock is ahead of its monotonic clock.
    own: i128,
    /// A majority of the nodes is at least and at most so far ahead of it.
    bounds: Option<(i128, i128)>,
    proposed: u64,
}

impl Clock {
    /// Notes what the coordinator's own clocks say.
    pub fn read(&mut self, now: SteadyMicros, wall: UnixMicros) {
        self.own = ahead(wall, now);
    }

    /// Notes what the clocks of the nodes say. Without a majority of them, the own clock counts.
    pub fn compare(&mut self, readings: &[Reading], nodes: Nodes) {
        let mut least: Vec<i128> = readings.iter().map(|reading| reading.least).collect();
        let mut most: Vec<i128> = readings.iter().map(|reading| reading.most).collect();
        least.sort_unstable_by(|a, b| b.cmp(a));
        most.sort_unstable();
        let last = nodes.majority() - 1;
        self.bounds = least.get(last).copied().zip(most.get(last).copied());
    }

    /// Whether a majority of the nodes has told its time.
    pub fn is_compared(&self) -> bool {
        self.bounds.is_some()
    }

    /// By how many microseconds the coordinator's own clock is ahead of the nodes; negative if it is behind.
    pub fn error(&self) -> i128 {
        self.own - self.corrected()
    }

    fn corrected(&self) -> i128 {
        let within = |(least, most): (i128, i128)| self.own.max(least).min(most);
        self.bounds.map_or(self.own, within)
    }

    /// The time as a token. `None` if the clock stands beyond the last token.
    pub fn propose(&mut self, now: SteadyMicros) -> Option<Token> {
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

    /// What a coordinator of three nodes proposes at the moment 100. Nodes were asked at 80 and answered at 100.
    fn proposal(own: u64, of_nodes: &[u64]) -> u64 {
        let (asked, now) = (SteadyMicros(80), SteadyMicros(100));
        let read = |time: &u64| Reading::new(UnixMicros(*time), asked, now);
        let mut clock = Clock::default();
        clock.read(now, UnixMicros(own));
        let readings: Vec<Reading> = of_nodes.iter().map(read).collect();
        clock.compare(&readings, Nodes::new(3).expect("three"));
        clock.propose(now).expect("a token").get()
    }

    #[test]
    fn only_a_majority_of_the_nodes_corrects_the_clock() {
        for (own, of_nodes, expected) in [
            (NOW + 7, &[NOW, NOW, NOW][..], NOW + 7),
            (NOW + HOUR, &[NOW, NOW, NOW], NOW + 20),
            (NOW - HOUR, &[NOW, NOW], NOW),
            (0, &[NOW, NOW], NOW),
            (u64::MAX, &[NOW, NOW], NOW + 20),
            // The coordinator shares its machine with a node.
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
    fn proposals_rise_but_follow_a_clock_that_is_put_right() {
        let now = SteadyMicros(5);
        let mut clock = Clock::default();
        let proposals = [NOW, NOW, NOW - 9, NOW + HOUR, NOW + 9].map(|wall| {
            clock.read(now, UnixMicros(wall));
            clock.propose(now).expect("a token").get()
        });
        assert_eq!(proposals, [NOW, NOW + 1, NOW + 2, NOW + HOUR, NOW + 9]);
    }
}
