//! Paces a sweep through a table of locks. Nobody tells that table when a lock expires, is evicted or is deleted.

/// From this many new entries on, a sweep does not wait for the cron.
const GROWTH_FOR_SWEEP: usize = 256;

/// What a turn spends before it judges whether enough locks have ended to go on.
const SAMPLE_COST: usize = 256;

/// What a sweep found in one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Swept {
    /// The lock has ended, and its entry is gone.
    Removed,
    /// The entry stays. Checking it took as long as checking `cost` exclusive locks.
    Kept { cost: usize },
}

/// Keeps a table below twice the number of its live locks, however fast they come and end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// How many more entries were added than released since the last turn.
    growth: usize,
    /// Whether most locks of the last turn had ended.
    is_behind: bool,
}

impl Pace {
    pub fn on_added(&mut self) {
        self.growth += 1;
    }

    pub fn on_released(&mut self) {
        self.growth = self.growth.saturating_sub(1);
    }

    /// Whether the next turn must not wait for the cron.
    pub fn is_due(self) -> bool {
        self.growth >= GROWTH_FOR_SWEEP || self.is_behind
    }

    /// Takes a turn through a table of `len` entries. `next` checks one, and returns `None` at the table's end.
    ///
    /// A turn checks two entries for each new one, for as long as a quarter of them have ended. The cron's turn, and one
    /// that is behind, lasts at least about a millisecond.
    pub fn take_turn(
        &mut self,
        len: usize,
        is_cron: bool,
        mut next: impl FnMut() -> Option<Swept>,
    ) {
        let mut budget: usize = match len {
            _ if !is_cron && !self.is_behind => SAMPLE_COST,
            ..50_000 => 2_048,
            // The keys of a large table are not in the processor's cache.
            _ => 512,
        };
        let owed = 2 * self.growth;
        let (mut checked, mut removed) = (0, 0);
        while budget > 0 || checked < owed && 4 * removed >= checked {
            let cost = match next() {
                None => break,
                Some(Swept::Kept { cost }) => cost,
                Some(Swept::Removed) => {
                    removed += 1;
                    1
                }
            };
            (budget, checked) = (budget.saturating_sub(cost), checked + 1);
        }
        *self = Self {
            growth: 0,
            is_behind: 2 * removed > checked,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked_in_turn(pace: &mut Pace, is_cron: bool, found: Swept) -> usize {
        let mut checked = 0;
        pace.take_turn(100_000, is_cron, || {
            checked += 1;
            Some(found)
        });
        checked
    }

    #[test]
    fn turn_checks_two_entries_for_each_new_one_unless_few_locks_have_ended() {
        for (found, expected) in [(Swept::Removed, 2_000), (Swept::Kept { cost: 16 }, 16)] {
            let mut pace = Pace::default();
            for _ in 0..1_000 {
                pace.on_added();
                pace.on_released();
            }
            assert!(!pace.is_due());
            (0..1_000).for_each(|_| pace.on_added());
            assert!(pace.is_due());
            assert_eq!(checked_in_turn(&mut pace, false, found), expected);
        }
    }

    #[test]
    fn bounded_turns_follow_each_other_while_most_locks_have_ended() {
        let mut pace = Pace::default();
        assert_eq!(checked_in_turn(&mut pace, true, Swept::Removed), 512);
        assert!(pace.is_due());
        assert_eq!(
            checked_in_turn(&mut pace, false, Swept::Kept { cost: 16 }),
            32
        );
        assert!(!pace.is_due());
    }
}
