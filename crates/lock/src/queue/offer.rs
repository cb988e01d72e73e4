//! Offering a lock to the head of its queue.

use super::{Client, Ticket, WaitTable, Waiter};
use crate::holders::CachedHolder;
use crate::max_ttl::MaxTtl;
use crate::name::{LockName, LockNames};
use crate::refusal::Refusal;
use crate::rules::{
    AcquireDecision, ExclusiveHold, GrantWrite, LockState, acquire, grant_write_with_token,
    lease_deadline,
};
use crate::time::Now;
use crate::token::{Token, TokenGenerator};
use crate::unclaimed::QueueRank;
use smallvec::SmallVec;
use std::fmt::Debug;

/// The result of offering a lock to the head of its queue.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "it is taken apart at once, and a hand-over costs no allocation more"
)]
pub enum Offer<C> {
    /// No waiter gets the lock now: the queue is empty, or the first waiter must keep waiting.
    Declined,
    /// The first waiter was granted the lock. If it got a share, the next waiter may get one too.
    Accepted(HandOver<C>),
    /// The first waiter needs other locks too, and is first in line for all of them. Call
    /// [`WaitTable::grant_multi_key_waiter`] if those locks are free as well.
    NeedsOtherLocks(Ticket),
}

/// The grant of a lock to its first waiter, or of several locks to a multi-key waiter.
#[derive(Debug)]
pub struct HandOver<C> {
    pub token: Token,
    /// The granted locks: one, or all locks of a multi-key request.
    pub locks: SmallVec<HandedLock, 1>,
    /// The granted requests: the first waiter, then any re-entries and duplicates from the same owner. Never empty.
    pub waiters: SmallVec<GrantedWaiter<C>, 1>,
}

/// One lock of a hand-over.
#[derive(Debug)]
pub struct HandedLock {
    pub name: LockName,
    /// The write that makes the new owner the holder.
    pub write: GrantWrite,
    /// The previous holder, if this hand-over is attributed to an expired lease.
    pub expired_holder: Option<CachedHolder>,
}

/// A request that was granted.
#[derive(Debug)]
pub struct GrantedWaiter<C> {
    pub rank: QueueRank,
    pub waiter: Waiter<C>,
    pub locks: LockNames,
    /// Which of the new owner's holds this request got, counting from 0. Each re-entry adds a hold. A request that is
    /// recognised as a duplicate shares the hold of the original.
    pub hold_index: usize,
}

impl<C: Client> WaitTable<C> {
    /// Offers a lock to its first waiter. `state` must have been read with that waiter as the requester. Set
    /// `is_released` if an exclusive lock has just been released, so that the hand-over is not reported as an expiry.
    ///
    /// Removes granted requests from the queue. The caller must store the locks and reply to the clients.
    pub fn offer(
        &mut self,
        name: &LockName,
        state: &LockState<'_>,
        is_released: bool,
        now: Now,
        max_ttl: MaxTtl,
        generator: &mut TokenGenerator,
    ) -> Result<Offer<C>, Refusal> {
        self.cancel_immediate_recheck(name);
        let Some(queue) = self.queue(name.as_lock()) else {
            return Ok(Offer::Declined);
        };
        let after_expiry = !is_released && queue.has_lease_expired(now.wall);
        let Some(&ticket) = queue.tickets.first() else {
            return Ok(Offer::Declined);
        };
        let Some(head) = self.waiters.get(&ticket) else {
            return Ok(Offer::Declined);
        };
        if head.locks.len() > 1 {
            if *state != LockState::Free {
                self.cache_state(name, state);
                return Ok(Offer::Declined);
            }
            if !after_expiry {
                // The lock is free, but its hand-over may come much later, because the waiter needs other locks too.
                // Record it as free now, which clears any cached deadline. Otherwise that deadline could pass
                // meanwhile, and the hand-over would report an expiry that never happened.
                self.cache_state(name, state);
            }
            return Ok(if self.is_head_of_all_queues(ticket) {
                Offer::NeedsOtherLocks(ticket)
            } else {
                Offer::Declined
            });
        }
        if matches!(state, LockState::Exclusive(_)) {
            self.cache_state(name, state);
            return Ok(Offer::Declined);
        }
        let asked = head
            .waiter
            .as_acquire_with_grant_ttl(now.monotonic.as_millis(), max_ttl);
        match acquire(state, &asked, false, now.wall, generator) {
            AcquireDecision::Granted(token, write) => {
                let passed = HandedLock {
                    name: name.clone(),
                    write,
                    expired_holder: after_expiry.then(|| queue.holder.clone()),
                };
                Ok(self.dequeue_for_hand_over(
                    ticket,
                    token,
                    SmallVec::from_iter([passed]),
                    now,
                    max_ttl,
                    generator,
                ))
            }
            AcquireDecision::NoTokenLeft => Err(Refusal::NoTokenLeft),
            // The lock is shared, and this waiter cannot join its holders.
            _ => {
                self.cache_state(name, state);
                Ok(Offer::Declined)
            }
        }
    }

    /// Grants a multi-key waiter all the locks that it requested. The caller must have checked that each lock is free,
    /// and that the waiter is first in line for it.
    pub fn grant_multi_key_waiter(
        &mut self,
        ticket: Ticket,
        now: Now,
        max_ttl: MaxTtl,
        generator: &mut TokenGenerator,
    ) -> Result<Offer<C>, Refusal> {
        let Some(entry) = self.waiters.get(&ticket) else {
            return Ok(Offer::Declined);
        };
        // All locks of the request get the same token and record.
        let token = generator.mint(now.wall).ok_or(Refusal::NoTokenLeft)?;
        let asked = entry.waiter.as_acquire();
        let locks = entry
            .locks
            .iter()
            .map(|name| HandedLock {
                name: name.clone(),
                write: grant_write_with_token(token, &asked, now.wall),
                expired_holder: self
                    .queue(name.as_lock())
                    .filter(|queue| queue.has_lease_expired(now.wall))
                    .map(|queue| queue.holder.clone()),
            })
            .collect();
        Ok(self.dequeue_for_hand_over(ticket, token, locks, now, max_ttl, generator))
    }

    /// Builds the hand-over, and dequeues the granted waiter and any requests of its owner that are granted with it.
    fn dequeue_for_hand_over(
        &mut self,
        ticket: Ticket,
        token: Token,
        mut locks: SmallVec<HandedLock, 1>,
        now: Now,
        max_ttl: MaxTtl,
        generator: &mut TokenGenerator,
    ) -> Offer<C> {
        let Some(entry) = self.remove(ticket) else {
            return Offer::Declined;
        };
        let owner = entry.waiter.owner.clone();
        let mut granted = SmallVec::from_iter([GrantedWaiter {
            rank: ticket.rank(entry.waiter.since),
            waiter: entry.waiter,
            locks: entry.locks,
            hold_index: 0,
        }]);
        for passed in &mut locks {
            if self.queue(passed.name.as_lock()).is_none() {
                // The lock has no other waiters.
                continue;
            }
            self.grant_same_owner(passed, token, &mut granted, now, max_ttl, generator);
            if self.queue(passed.name.as_lock()).is_some() {
                let holder = match passed.write {
                    GrantWrite::Record(_) => CachedHolder::Exclusive(owner.clone(), Some(token)),
                    GrantWrite::Share(..) => CachedHolder::Shared,
                };
                self.cache_holder(&passed.name, holder);
                self.cache_deadline_and_schedule_recheck(&passed.name, passed.write.deadline());
            }
        }
        Offer::Accepted(HandOver {
            token,
            locks,
            waiters: granted,
        })
    }

    /// Tries to grant the new holder's other waiting requests for this lock too, as re-entries or duplicates. The new
    /// holder is the owner of `granted[0]`.
    fn grant_same_owner(
        &mut self,
        passed: &mut HandedLock,
        token: Token,
        granted: &mut SmallVec<GrantedWaiter<C>, 1>,
        now: Now,
        max_ttl: MaxTtl,
        generator: &mut TokenGenerator,
    ) {
        let Some(owner) = granted.first().map(|first| first.waiter.owner.clone()) else {
            return;
        };
        let monotonic = now.monotonic.as_millis();
        for ticket in self.by_owner.tickets_of(&owner, &passed.name) {
            let Some(entry) = self.waiters.get(&ticket) else {
                continue;
            };
            let mut asked = entry.waiter.as_acquire_with_grant_ttl(monotonic, max_ttl);
            if entry.locks.len() > 1 || !max_ttl.allows(entry.waiter.ttl) {
                continue;
            }
            // The lock's record keeps only the latest request id, and the replay cache does not have these grants yet.
            // So look for the original of a duplicate in `granted`.
            let original = granted.iter().find(|other| {
                asked.request_id.is_some()
                    && other.waiter.as_acquire().request_id == asked.request_id
                    && other.locks == entry.locks
            });
            asked.replayed_token = original.map(|_| token);
            let repeated = original.map_or(0, |original| original.hold_index);
            let next = granted
                .iter()
                .map(|other| other.hold_index + 1)
                .max()
                .unwrap_or(0);
            let hold = match &mut passed.write {
                GrantWrite::Record(put) => {
                    let hold = ExclusiveHold::of_string(&put.value, put.deadline);
                    match acquire(
                        &LockState::Exclusive(hold),
                        &asked,
                        false,
                        now.wall,
                        generator,
                    ) {
                        AcquireDecision::Reentered(_, more) => {
                            *put = more;
                            next
                        }
                        // A duplicate shares the hold of its original.
                        AcquireDecision::Repeated(_, lease) => {
                            put.deadline = lease.or(put.deadline);
                            repeated
                        }
                        _ => continue,
                    }
                }
                GrantWrite::Share(deadline, permits) => {
                    let is_repeated = granted.first().is_some_and(|first| {
                        let first = first.waiter.as_acquire();
                        asked.request_id.is_some() && first.request_id == asked.request_id
                    });
                    if !is_repeated || !asked.mode.is_shared() || asked.mode.permits() != *permits {
                        continue;
                    }
                    *deadline =
                        lease_deadline(true, asked.ttl, now.wall.as_millis()).max(*deadline);
                    0
                }
            };
            granted.extend(self.remove(ticket).map(|entry| GrantedWaiter {
                rank: ticket.rank(entry.waiter.since),
                waiter: entry.waiter,
                locks: entry.locks,
                hold_index: hold,
            }));
        }
    }

    /// Whether no waiter or queue is left in the table or its indexes. Tests use it to detect leaks.
    #[cfg(any(test, feature = "models"))]
    pub(crate) fn are_all_indexes_empty(&self) -> bool {
        self.contended_len() == 0
            && self.waiters.is_empty()
            && self.by_owner.queue_entry_count() == 0
            && self.holders.is_empty()
            && self.blocked.is_empty()
            && self.kept_places_per_client.is_empty()
            && !self.orphans.has_tracked_waiters()
            && self.queues_by_length.is_empty()
            && self.expiry_rechecks.is_empty()
            && self.timeouts.is_empty()
            && self.immediate_rechecks.is_empty()
            && self.deferred.is_empty()
    }
}
