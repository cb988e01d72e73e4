//! Passing locks on to those who wait.

use super::Engine;
use super::deliver::{notify, refuse};
use crate::delivery::Claim;
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::{Lock, LockName};
use crate::queue::{Client, HandOver, Offer, Ticket, Waiter};
use crate::refusal::Refusal;
use crate::rules::{LockState, Write};
use crate::time::Now;
use smallvec::SmallVec;

/// What there is to do after an offer.
enum Next {
    /// Nobody was granted, and the lock is as it was.
    Nobody,
    /// Somebody has the lock alone now.
    Taken,
    /// Somebody has a share of the lock now, and the next in the queue may get one too.
    Shared,
    /// Whoever stood first is gone, and the next in the queue may be granted.
    HeadIsGone,
}

impl<C: Client> Engine<C> {
    /// Offers a lock to those who wait for it, one after the other, for as long as somebody is granted.
    /// Whoever waits for what turns out to be no lock is told so.
    pub(super) fn offer(&mut self, keys: &mut impl Keyspace, name: &LockName, now: Now) {
        let lock = name.as_lock();
        while self.has_permitted_head(keys, name, now) {
            let Some(head) = self.waits.head(name) else {
                return;
            };
            let offer = match keys.state(lock, head.asker(), now.wall.as_millis()) {
                Ok(LockState::Free) => None,
                Ok(state) => {
                    super::observe(&mut self.fence, &state, now);
                    Some(
                        self.waits
                            .offer(name, &state, false, now, self.max_ttl, &mut self.fence),
                    )
                }
                Err(refusal) => Some(Err(refusal)),
            };
            // A key that is gone may have moved to another server.
            let offer = offer.unwrap_or_else(|| {
                if let Some(elsewhere) = keys.redirection(lock) {
                    return Err(elsewhere);
                }
                let state = LockState::Free;
                self.waits
                    .offer(name, &state, false, now, self.max_ttl, &mut self.fence)
            });
            match self.settle(keys, name, offer, now) {
                Next::Shared | Next::HeadIsGone => {}
                Next::Nobody | Next::Taken => return,
            }
        }
    }

    /// A lock that one owner had alone is free: passes it to the head of its queue, or deletes the key.
    pub(super) fn free(&mut self, keys: &mut impl Keyspace, lock: Lock<'_>, now: Now) {
        let Some(name) = self.waits.name(lock) else {
            return keys.delete(lock);
        };
        // The key has the record of the last holder until somebody else's is written over it.
        while self.has_permitted_head(keys, &name, now) {
            let offer = self.waits.offer(
                &name,
                &LockState::Free,
                true,
                now,
                self.max_ttl,
                &mut self.fence,
            );
            match self.settle(keys, &name, offer, now) {
                Next::Nobody => break,
                Next::Taken => return,
                // Others may share it.
                Next::Shared => return self.offer(keys, &name, now),
                Next::HeadIsGone => {}
            }
        }
        self.waits.note_state(&name, &LockState::Free);
        keys.delete(lock);
    }

    /// Whether somebody stands first in a queue who may have the lock now, and there is time to deal with it.
    /// Those who lost the right to it while they waited are told so, and places that nobody has asked for in time
    /// are passed over. At the end of a quiet time all queues are looked at.
    fn has_permitted_head(&mut self, keys: &mut impl Keyspace, name: &LockName, now: Now) -> bool {
        if self.quiet.left(now) > 0 {
            return false;
        }
        while let Some(head) = self.waits.head(name) {
            if self.steps == 0 {
                self.waits.look_again(name.clone());
                return false;
            }
            self.steps -= 1;
            if head.patience.is_abandoned(now.steady.as_millis()) {
                self.stats.timeouts += 1;
                self.monitor.wait_ended(head, None, now);
                self.waits.take_head(name);
                continue;
            }
            if self.waits.is_orphan(head) {
                return false;
            }
            let Err(refusal) = self.check_waiter(keys, name.as_lock(), head) else {
                return true;
            };
            if let Some(waiter) = self.waits.take_head(name) {
                self.steps = self.steps.saturating_sub(waiter.places);
                refuse(keys, waiter, refusal);
            }
        }
        false
    }

    /// Checks again what may have changed while a request waited.
    pub(super) fn check_waiter(
        &self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        waiter: &Waiter<C>,
    ) -> Result<(), Refusal> {
        self.check_ttl(waiter.ttl)?;
        let user = waiter.user.name();
        // The server lets the open connections of a disabled user go on. A kept place outlives them.
        let is_disabled = waiter.patience.unattended().is_some() && !keys.is_enabled(user);
        if waiter.has_acl_user && (is_disabled || !keys.permits(user, lock)) {
            return Err(Refusal::NotPermitted);
        }
        if waiter.watch {
            self.watches
                .check_limits(waiter.client_id, &waiter.user, waiter.ttl, waiter.places)?;
        }
        Ok(())
    }

    /// Does what came of an offer.
    fn settle(
        &mut self,
        keys: &mut impl Keyspace,
        name: &LockName,
        offer: Result<Offer<C>, Refusal>,
        now: Now,
    ) -> Next {
        match offer {
            Ok(Offer::Declined) => Next::Nobody,
            Ok(Offer::Accepted(hand_over)) => {
                let is_shared = hand_over
                    .locks
                    .iter()
                    .any(|passed| matches!(passed.write, Write::Share(_)));
                self.hand_over(keys, hand_over, now);
                if is_shared { Next::Shared } else { Next::Taken }
            }
            Ok(Offer::Several(ticket)) => match self.are_free(keys, ticket, name, now) {
                Ok(true) => {
                    let offer = self
                        .waits
                        .grant_all(ticket, now, self.max_ttl, &mut self.fence);
                    self.settle(keys, name, offer, now)
                }
                Ok(false) => Next::Nobody,
                // This is about the user of the head alone.
                Err((lock, Refusal::NotPermitted)) => {
                    if let Some(waiter) = self.waits.take_head(&lock) {
                        refuse(keys, waiter, Refusal::NotPermitted);
                    }
                    Next::HeadIsGone
                }
                Err((lock, refusal)) => {
                    self.refuse_all(keys, &lock, &refusal);
                    Next::HeadIsGone
                }
            },
            Err(refusal) => {
                self.refuse_all(keys, name, &refusal);
                Next::Nobody
            }
        }
    }

    /// Whether all locks that somebody waits for are free, of which one is known to be. An error when
    /// one of them is no lock, or is another server's.
    fn are_free(
        &mut self,
        keys: &mut impl Keyspace,
        ticket: Ticket,
        known: &LockName,
        now: Now,
    ) -> Result<bool, (LockName, Refusal)> {
        let wall = now.wall.as_millis();
        for looked_at in 0.. {
            let Some(name) = self.waits.wanted(ticket, looked_at).cloned() else {
                break;
            };
            if name == *known {
                continue;
            }
            let lock = name.as_lock();
            let Some(head) = self.waits.head(&name) else {
                return Ok(false);
            };
            if head.has_acl_user && !keys.permits(head.user.name(), lock) {
                return Err((name, Refusal::NotPermitted));
            }
            match keys.state(lock, head.asker(), wall) {
                Ok(LockState::Free) => {}
                Ok(state) => {
                    self.waits.note_state(&name, &state);
                    self.waits.found_held(ticket, looked_at);
                    return Ok(false);
                }
                Err(refusal) => return Err((name, refusal)),
            }
            if let Some(elsewhere) = keys.redirection(lock) {
                return Err((name, elsewhere));
            }
        }
        Ok(true)
    }

    /// Writes what makes the new holder one, and tells it.
    fn hand_over(&mut self, keys: &mut impl Keyspace, hand_over: HandOver<C>, now: Now) {
        let token = hand_over.token;
        // One step was for the first request and its lock.
        let more = hand_over.locks.len() + hand_over.granted.len() - 2;
        self.steps = self.steps.saturating_sub(more);
        let steady = now.steady.as_millis();
        if let Some(first) = hand_over.granted.first() {
            let asked = first.waiter.asked();
            for passed in &hand_over.locks {
                let lock = passed.name.as_lock();
                self.stats.handovers += 1;
                if let Some(holder) = &passed.expired {
                    self.monitor.expired(lock, holder, now);
                    self.stats.expiries += 1;
                    keys.notify(lock, LockEvent::Expired);
                }
                self.fence.granted(lock, token, now.wall);
                keys.grant(lock, asked.owner, asked.request, token, &passed.write);
                keys.notify(lock, LockEvent::HandedOver);
            }
        }
        // With further requests of the owner it is a re-entry or a copy, whose lease no claim may shorten.
        if let ([only], [passed]) = (&*hand_over.granted, &*hand_over.locks) {
            self.tell_place(keys, only, passed, token, now);
        } else {
            for granted in &hand_over.granted {
                notify(keys, &granted.waiter);
            }
        }
        let mut claims: SmallVec<[Claim; 1]> = SmallVec::new();
        for granted in hand_over.granted {
            self.monitor.wait_ended(&granted.waiter, Some(token), now);
            let hold = granted.hold;
            let claim = || {
                if claims.len() <= hold {
                    claims.resize_with(hold + 1, Claim::default);
                }
                claims.get(hold).cloned().unwrap_or_default()
            };
            self.deliver(granted, token, claim, steady);
        }
    }

    /// Refuses a request for locks whose waiters may just have been sent to another server.
    ///
    /// While a slot migrates, the server lets a command in if its keys are here. One can be gone when the command runs,
    /// because it has expired since, or by an earlier command of the transaction. Its waiters then get the lock on the
    /// other server, so nobody may get it on this one.
    pub(super) fn check_still_here(
        &self,
        keys: &mut impl Keyspace,
        locks: &[Lock<'_>],
    ) -> Result<(), Refusal> {
        if !self.has_redirected {
            return Ok(());
        }
        match locks.iter().find_map(|lock| keys.redirection(*lock)) {
            None => Ok(()),
            Some(Refusal::Ask(_)) if locks.len() > 1 => Err(Refusal::TryAgain),
            Some(elsewhere) => Err(elsewhere),
        }
    }

    /// Sends those away who wait for a lock.
    fn refuse_all(&mut self, keys: &mut impl Keyspace, name: &LockName, refusal: &Refusal) {
        self.has_redirected |= matches!(
            refusal,
            Refusal::Ask(_) | Refusal::Moved(_) | Refusal::TryAgain
        );
        while self.steps > 0
            && let Some(waiter) = self.waits.take_head(name)
        {
            self.steps = self.steps.saturating_sub(waiter.places);
            // The other locks that it wants may be here still.
            let refusal = match refusal {
                Refusal::Ask(_) if waiter.places > 1 => Refusal::TryAgain,
                refusal => refusal.clone(),
            };
            refuse(keys, waiter, refusal);
        }
        self.waits.look_again(name.clone());
    }
}
