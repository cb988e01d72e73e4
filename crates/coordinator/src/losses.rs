//! Counts the holders that find their lock gone.
//!
//! The nodes cannot count them: one that missed a grant or a renewal has no lock either, while a majority has it.

use super::coordinator::{Finished, Job, Number, Task};
use quorum::round::Outcome;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::mem;

/// How many releases are remembered at least. A request that comes after its own release does so by moments.
const REMEMBERED: usize = 10_000;

/// See the [module](self).
#[derive(Default)]
pub(crate) struct Losses {
    pub(crate) count: u64,
    /// The requests under way whose clients believe that they hold the lock.
    of_holders: HashSet<Number>,
    /// The hashes of the grants that clients gave up, most recently and before that.
    released: [HashSet<u64>; 2],
    hasher: RandomState,
}

impl Losses {
    /// Notes that a request begins. Only a token shows that its client was granted the lock.
    pub(crate) fn asked(&mut self, number: Number, job: &Job) {
        let (Task::Renew {
            token: Some(token), ..
        }
        | Task::Release { token: Some(token) }) = job.task
        else {
            return;
        };
        let grant = self.hasher.hash_one((&job.key, &job.owner, token));
        if self.released.iter().any(|grants| grants.contains(&grant)) {
            return;
        }
        self.of_holders.insert(number);
        if matches!(job.task, Task::Release { .. }) {
            let [recent, earlier] = &mut self.released;
            if recent.len() >= REMEMBERED {
                mem::swap(recent, earlier);
                recent.clear();
            }
            recent.insert(grant);
        }
    }

    /// Notes that a request is over; `None`: its client has disconnected.
    pub(crate) fn ended(&mut self, number: Number, result: Option<&Finished>) {
        let is_gone = matches!(
            result,
            Some(Finished::Round(Outcome::NotYours | Outcome::NoLock, _))
        );
        self.count += u64::from(self.of_holders.remove(&number) && is_gone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lock::fence::Token;

    fn release(losses: &mut Losses, token: usize, outcome: Outcome) {
        let token = Token::new(token as u64);
        losses.asked(Number(0), &Job::new(b"k", b"o", Task::Release { token }));
        losses.ended(Number(0), Some(&Finished::Round(outcome, Vec::new())));
    }

    #[test]
    fn the_latest_releases_are_remembered_and_no_more() {
        let mut losses = Losses::default();
        for token in 1..=2 * REMEMBERED + 1 {
            release(&mut losses, token, Outcome::Released);
        }
        release(&mut losses, REMEMBERED + 1, Outcome::NoLock);
        assert_eq!(losses.count, 0);
        release(&mut losses, REMEMBERED, Outcome::NoLock);
        assert_eq!((losses.count, losses.of_holders.len()), (1, 0));
    }
}
