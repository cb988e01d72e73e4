//! Passing locks on to those who wait.

use super::Engine;
use crate::delivery::{Answer, Claim, Grant, Undelivered};
use crate::keyspace::{Keyspace, LockEvent};
use crate::lease::Ttl;
use crate::name::{Lock, LockName};
use crate::queue::{Client, HandOver, Kept, Offer, Patience, Ticket, Waiter};
use crate::refusal::Refusal;
use crate::replays::{Did, Subject};
use crate::rules::{Asker, LockState, Released, Renewed, Write, release, renew};
use crate::time::Now;
use crate::watchdog::Watch;
use smallvec::SmallVec;
use std::rc::Rc;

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
            let asked = head.asked(now.steady.as_millis());
            let offer = match keys.state(lock, asked.asker(), now.wall.as_millis()) {
                Ok(LockState::Free) => None,
                Ok(state) => {
                    super::observe(&mut self.fence, &state, now);
                    Some(self.waits.offer(name, &state, false, now, &mut self.fence))
                }
                Err(refusal) => Some(Err(refusal)),
            };
            // A key that is gone may have moved to another server.
            let offer = offer.unwrap_or_else(|| {
                if let Some(elsewhere) = keys.redirection(lock) {
                    return Err(elsewhere);
                }
                let state = LockState::Free;
                self.waits.offer(name, &state, false, now, &mut self.fence)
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
            let offer = self
                .waits
                .offer(&name, &LockState::Free, true, now, &mut self.fence);
            match self.settle(keys, &name, offer, now) {
                Next::Nobody => break,
                Next::Taken => return,
                // Others may share it.
                Next::Shared => return self.offer(keys, &name, now),
                Next::HeadIsGone => {}
            }
        }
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
                self.waits.take_head(name);
                continue;
            }
            let refusal = if !self.max_ttl.allows(head.ttl) {
                Refusal::TtlOverMax
            } else if !keys.permits(head.user.name(), name.as_lock()) {
                Refusal::NotPermitted
            } else if head.watch
                && let (client, user) = (head.client_id, &head.user)
                // Others may have used up the room since it began to wait.
                && let Err(refusal) =
                    (self.watches).check_limits(client, user, head.ttl, head.places)
            {
                refusal
            } else {
                return true;
            };
            if let Some(waiter) = self.waits.take_head(name) {
                self.steps = self.steps.saturating_sub(waiter.places);
                refuse(keys, waiter, refusal);
            }
        }
        false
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
                    let offer = self.waits.grant_all(ticket, now, &mut self.fence);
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
            if !keys.permits(head.user.name(), lock) {
                return Err((name, Refusal::NotPermitted));
            }
            let asked = head.asked(now.steady.as_millis());
            match keys.state(lock, asked.asker(), wall) {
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
            let asked = first.waiter.asked(steady);
            for passed in &hand_over.locks {
                let lock = passed.name.as_lock();
                self.stats.handovers += 1;
                if passed.after_expiry {
                    self.stats.expiries += 1;
                    keys.notify(lock, LockEvent::Expired);
                }
                self.fence.granted(lock, token, now.wall);
                keys.grant(lock, asked.owner, asked.request, token, &passed.write);
                keys.notify(lock, LockEvent::HandedOver);
            }
        }
        let mut claims: SmallVec<[Claim; 1]> = SmallVec::new();
        for granted in hand_over.granted {
            let waiter = granted.waiter;
            self.stats
                .waits
                .record(steady.0.saturating_sub(waiter.since.0));
            if let Some(id) = &waiter.request {
                let request = Subject::Acquire(id.as_request());
                for lock in &granted.locks {
                    let (lock, owner) = (lock.as_lock(), waiter.owner.as_owner());
                    self.replays
                        .note(lock, owner, request, Did::Acquire(token), steady);
                }
            }
            if waiter.watch {
                for lock in &granted.locks {
                    let (owner, user) = (waiter.owner.clone(), Rc::clone(&waiter.user));
                    let watch = Watch::new(owner, token, waiter.ttl, user);
                    self.watches
                        .watch(lock.clone(), waiter.client_id, watch, steady);
                }
            }
            let (client, keep_ms) = match waiter.patience {
                Patience::Blocked(client, _) => (client, None),
                Patience::Kept(Kept {
                    keep_ms,
                    poll: Some((client, _)),
                    ..
                }) => (client, Some(keep_ms)),
                Patience::Kept(Kept { channel, .. }) => {
                    if let (Some(channel), Some(id)) = (channel, &waiter.request) {
                        keys.publish(&channel, id.as_request());
                    }
                    continue;
                }
            };
            if claims.len() <= granted.hold {
                claims.resize_with(granted.hold + 1, Claim::default);
            }
            self.in_flight.add();
            client.answer(Answer::Granted(Grant {
                owner: waiter.owner,
                token,
                locks: granted.locks,
                request: waiter.request,
                keep_ms,
                claim: claims.get(granted.hold).cloned().unwrap_or_default(),
            }));
        }
    }

    /// Sends those away who wait for a lock.
    fn refuse_all(&mut self, keys: &mut impl Keyspace, name: &LockName, refusal: &Refusal) {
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

    /// Ends holds, of one lock or of all, whose client was gone before it could be told that it has them. A request that
    /// may ask again finds its hold for as long as its place would have been kept. If the owner has more holds, it was
    /// told how long they last, so the lease stays as it is.
    pub(super) fn return_undelivered(
        &mut self,
        keys: &mut impl Keyspace,
        of: Option<Lock<'_>>,
        now: Now,
    ) {
        let is_due = |hold: &Undelivered| of.is_none_or(|lock| hold.lock.as_lock() == lock);
        while self.steps > 0
            && let Some(index) = self.undelivered.iter().rposition(is_due)
        {
            let hold = self.undelivered.remove(index);
            self.steps -= 1;
            self.stats.undelivered += 1;
            let (lock, owner) = (hold.lock.as_lock(), hold.owner.as_owner());
            let Ok(state) = keys.state(lock, Asker::of(owner), now.wall.as_millis()) else {
                continue;
            };
            let token = Some(hold.token);
            if let Some(keep_ms) = hold.keep_ms {
                let keep = Ttl::clamped(keep_ms);
                let has_more = matches!(&state, LockState::Exclusive(hold) if hold.holds > 1);
                if !has_more
                    && let Renewed::Until(_, deadline) = renew(&state, owner, token, keep, now.wall)
                {
                    keys.renew(lock, owner, deadline);
                    self.lease_changed(keys, lock, token, Some(deadline), now);
                }
            } else if let Released::Ended(token, remainder) = release(&state, owner, token) {
                self.end_hold(keys, lock, owner, token, remainder, now);
            }
        }
    }
}

/// Sends a waiter away. The client of a kept place is notified, and learns the reason when it asks again.
pub(super) fn refuse<C: Client>(keys: &mut impl Keyspace, waiter: Waiter<C>, refusal: Refusal) {
    // Nothing is published for a user that has lost its rights.
    if refusal != Refusal::NotPermitted {
        notify(keys, &waiter);
    }
    if let Some(client) = waiter.patience.into_client() {
        client.answer(Answer::Refused(refusal));
    }
}

/// Tells the client of a kept place to ask again, unless it is waiting for a reply.
pub(super) fn notify<C>(keys: &mut impl Keyspace, waiter: &Waiter<C>) {
    if let Some(kept) = waiter.patience.unattended()
        && let (Some(channel), Some(id)) = (&kept.channel, &waiter.request)
    {
        keys.publish(channel, id.as_request());
    }
}
