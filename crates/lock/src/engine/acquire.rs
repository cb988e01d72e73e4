//! Requests for locks.

use super::waiting::Found;
use super::{Caller, Engine, Outcome, Request, SLICE, observe};
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::Lock;
use crate::queue::Client;
use crate::refusal::Refusal;
use crate::replays::{Did, Subject};
use crate::rules::{self, Acquired, LockState};
use crate::time::Now;

impl<C: Client> Engine<C> {
    /// A request for one lock.
    pub fn acquire(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        request: &Request<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Outcome, Refusal> {
        let mut asked = request.asked;
        let owner = asked.owner;
        let steady = now.steady.as_millis();
        self.check_ttl(asked.ttl)?;
        if request.watch {
            self.check_watches(asked.ttl, &[lock], caller)?;
        }
        self.catch_up(keys, lock, now);
        if let Some(id) = asked.request {
            match self.replays.acquire(lock, owner, id, steady) {
                Some(Did::Acquire(token)) => asked.granted = Some(token),
                Some(_) => return Err(Refusal::Ended),
                None => {}
            }
        }
        let state = keys.state(lock, asked.asker(), now.wall.as_millis())?;
        observe(&mut self.fence, &state, now);
        // Nobody can overtake while one has the lock alone.
        let is_exclusive = matches!(state, LockState::Exclusive(_));
        let is_queued = !is_exclusive && self.waits.waiting_for(lock) > 0;
        let decision = rules::acquire(&state, &asked, is_queued, now.wall, &mut self.fence);
        if let Acquired::Reentered(token, _) | Acquired::Repeated(token, _) = &decision
            && request.watch
        {
            self.watches
                .check_watchers(lock, *token, caller.client_id())?;
        }
        let quiet_ms = self.quiet.left(now);
        let token = match decision {
            Acquired::Granted(..) if quiet_ms > 0 => {
                if request.wait.is_over(caller) {
                    return Err(Refusal::Quiet(quiet_ms));
                }
                let found = Found::new(&state, owner);
                return self.wait(keys, &[(lock, found)], request, now, caller);
            }
            Acquired::Granted(token, write) => {
                self.stats.grants += 1;
                self.fence.granted(lock, token, now.wall);
                keys.grant(lock, owner, asked.request, token, &write);
                keys.notify(lock, LockEvent::Acquired);
                token
            }
            Acquired::Reentered(token, put) => {
                self.stats.reentries += 1;
                keys.put(lock, &put);
                keys.notify(lock, LockEvent::Reentered);
                self.lease_changed(keys, lock, Some(token), put.deadline, now);
                token
            }
            Acquired::Repeated(token, lease) => {
                self.stats.repetitions += 1;
                if let Some(id) = asked.request {
                    self.in_flight.repeat(token, id);
                }
                // The owner is told of its hold now, so that is not returned any more.
                self.undelivered.retain(|hold| {
                    (hold.lock.as_lock(), hold.owner.as_owner(), hold.token) != (lock, owner, token)
                });
                if let Some(lease) = lease {
                    keys.renew(lock, owner, lease);
                    self.lease_changed(keys, lock, Some(token), Some(lease), now);
                }
                token
            }
            Acquired::Busy => {
                if self.is_turned_away(request, caller) {
                    return Ok(Outcome::Busy);
                }
                let found = Found::new(&state, owner);
                return self.wait(keys, &[(lock, found)], request, now, caller);
            }
            Acquired::TooManyHolds => return Err(Refusal::TooManyHolds),
            Acquired::NoTokenLeft => return Err(Refusal::NoTokenLeft),
        };
        if let Some(id) = asked.request {
            let did = Did::Acquire(token);
            self.replays
                .note(lock, owner, Subject::Acquire(id), did, steady);
        }
        if request.watch {
            self.watch(lock, owner, token, asked.ttl, now, caller);
        }
        Ok(Outcome::Granted(token))
    }

    /// A request for several locks: it is granted all of them or none.
    pub fn acquire_all(
        &mut self,
        keys: &mut impl Keyspace,
        locks: &[Lock<'_>],
        request: &Request<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Outcome, Refusal> {
        let asked = &request.asked;
        self.check_ttl(asked.ttl)?;
        if request.watch {
            self.check_watches(asked.ttl, locks, caller)?;
        }
        self.steps = SLICE;
        for lock in locks {
            self.catch_up_in_slice(keys, *lock, now);
        }
        let mut found = Vec::with_capacity(locks.len());
        let mut are_free = true;
        for lock in locks {
            let state = keys.state(*lock, asked.asker(), now.wall.as_millis())?;
            observe(&mut self.fence, &state, now);
            are_free &= state == LockState::Free && self.waits.waiting_for(*lock) == 0;
            found.push((*lock, Found::new(&state, asked.owner)));
        }
        let quiet_ms = self.quiet.left(now);
        if are_free && quiet_ms > 0 && request.wait.is_over(caller) {
            return Err(Refusal::Quiet(quiet_ms));
        }
        if !are_free || quiet_ms > 0 {
            if self.is_turned_away(request, caller) {
                return Ok(Outcome::Busy);
            }
            return self.wait(keys, &found, request, now, caller);
        }
        // One grant, of which each key gets a copy.
        let token = self.fence.mint(now.wall).ok_or(Refusal::NoTokenLeft)?;
        let write = rules::grant_under(token, asked, now.wall);
        for lock in locks {
            self.stats.grants += 1;
            self.fence.granted(*lock, token, now.wall);
            keys.grant(*lock, asked.owner, None, token, &write);
            keys.notify(*lock, LockEvent::Acquired);
            if request.watch {
                self.watch(*lock, asked.owner, token, asked.ttl, now, caller);
            }
        }
        Ok(Outcome::Granted(token))
    }
}
