//! Counts lost leases: renewals and releases that find their lock gone.
//!
//! A node cannot count them, because it may lack a lock that a majority still has.

use super::job::{Finished, Job, Number, Task};
use quorum::round::Outcome;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::mem;

/// The minimum number of recent releases to remember. A repeated release or a late renewal usually arrives soon after
/// the original release. If that has been forgotten, it counts as a lost lease.
const REMEMBERED: usize = 10_000;

/// Counts lost leases. It remembers recent releases, so that a lock that its owner released is not counted as lost.
#[derive(Default)]
pub(crate) struct Losses {
    pub(crate) count: u64,
    /// The requests in progress that will count as a lost lease if they find their lock gone.
    of_holders: HashSet<Number>,
    /// Hashes of the grants that clients recently asked to release, in two generations, the newer first.
    released: [HashSet<u64>; 2],
    hasher: RandomState,
}

impl Losses {
    /// Records the start of a request. Only a renewal or release with a token can count as a lost lease, because only
    /// the token shows that the client once held the lock.
    pub(crate) fn submitted(&mut self, number: Number, job: &Job) {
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

    /// Records the end of a request, and counts a lost lease if a holder found its lock gone. `result` is `None` if the
    /// client stopped waiting for the reply.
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
    use lock::token::Token;

    fn release(losses: &mut Losses, token: usize, outcome: Outcome) {
        let token = Token::new(token as u64);
        losses.submitted(Number(0), &Job::new(b"k", b"o", Task::Release { token }));
        losses.ended(Number(0), Some(&Finished::Round(outcome, Vec::new())));
    }

    #[test]
    fn repeated_release_counts_as_lost_lease_only_after_the_first_is_forgotten() {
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
