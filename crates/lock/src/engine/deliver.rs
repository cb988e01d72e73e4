//! Telling waiters of their grant or refusal, and what happens to a grant that reaches nobody.

use super::Engine;
use crate::announcements;
use crate::delivery::{Answer, Claim, Grant, Undelivered};
use crate::fence::Token;
use crate::keyspace::Keyspace;
use crate::lease::{Deadline, Ttl};
use crate::name::Lock;
use crate::queue::{Client, Granted, Passed, Patience, Waiter};
use crate::record::{Owner, RequestId};
use crate::refusal::Refusal;
use crate::replays::{Did, Subject};
use crate::rules::{Asker, LockState, Released, Renewed, release, renew};
use crate::time::{Now, SteadyMillis};
use crate::unclaimed::{Provisional, Rank};
use crate::watchdog::Watch;
use std::rc::Rc;

/// A kept place that was granted its lock without its client being told.
struct GrantedPlace<'a> {
    lock: Lock<'a>,
    owner: Owner<'a>,
    request: RequestId<'a>,
    rank: Rank,
    /// What is left of its keep time.
    keep_ms: u64,
}

impl<C: Client> Engine<C> {
    /// Records a hold that is written already. If a client waits for the reply, it gets it and `claim` is called.
    pub(super) fn deliver(
        &mut self,
        granted: Granted<C>,
        token: Token,
        claim: impl FnOnce() -> Claim,
        steady: SteadyMillis,
    ) {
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
        let place = match &waiter.patience {
            Patience::Blocked(..) => None,
            Patience::Kept(kept) => Some((kept.keep_ms, granted.rank)),
        };
        if let Some(client) = waiter.patience.into_client() {
            self.in_flight.add();
            client.answer(Answer::Granted(Grant {
                owner: waiter.owner,
                token,
                locks: granted.locks,
                request: waiter.request,
                place,
                claim: claim(),
            }));
        }
    }

    /// Publishes the grant of a kept place, unless its client is waiting for a reply.
    pub(super) fn tell_place(
        &mut self,
        keys: &mut impl Keyspace,
        granted: &Granted<C>,
        passed: &Passed,
        token: Token,
        now: Now,
    ) {
        let (waiter, steady) = (&granted.waiter, now.steady.as_millis());
        let (Some(kept), Some(id)) = (waiter.patience.unattended(), &waiter.request) else {
            return;
        };
        let place = GrantedPlace {
            lock: passed.name.as_lock(),
            owner: waiter.owner.as_owner(),
            request: id.as_request(),
            rank: granted.rank,
            keep_ms: kept.until.0.saturating_sub(steady.0),
        };
        let ttl = waiter.granted(steady, self.max_ttl).ttl;
        if let Some(channel) = waiter.announces_on() {
            let span_ms = steady.0.saturating_sub(waiter.since.0) + ttl.millis();
            let message = announcements::message(place.request, token, span_ms);
            self.announcements.send(keys, channel, message, now.steady);
            self.await_claim(&place, token, ttl, None, steady);
        } else {
            notify(keys, waiter);
            self.await_claim(&place, token, ttl, passed.write.deadline(), steady);
        }
    }

    /// Remembers an [unclaimed](crate::unclaimed) grant that lasts for `ttl`. Only a `lease` that is given here can be
    /// shortened by the claim.
    fn await_claim(
        &mut self,
        place: &GrantedPlace<'_>,
        token: Token,
        ttl: Ttl,
        lease: Option<Deadline>,
        now: SteadyMillis,
    ) {
        let is_capped = ttl.millis() < place.keep_ms;
        if lease.is_none() && !is_capped {
            return;
        }
        let id = || {
            self.unclaimed
                .place_id(place.lock, place.owner, place.request)
        };
        let grant = Provisional {
            lease,
            until: SteadyMillis(now.0.saturating_add(place.keep_ms)),
            capped: is_capped.then(|| (id(), place.rank)),
        };
        self.unclaimed.insert(token, grant, now);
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
            if let (Some((keep_ms, rank)), Some(id)) = (hold.place, &hold.request) {
                let keep = self.max_ttl.clamp(Ttl::clamped(keep_ms));
                let has_more = matches!(&state, LockState::Exclusive(hold) if hold.holds > 1);
                if !has_more
                    && let Renewed::Until(_, deadline) = renew(&state, owner, token, keep, now.wall)
                {
                    keys.renew(lock, owner, deadline);
                    self.lease_changed(keys, lock, token, Some(deadline), now);
                    let request = id.as_request();
                    let place = GrantedPlace {
                        lock,
                        owner,
                        request,
                        rank,
                        keep_ms,
                    };
                    self.await_claim(
                        &place,
                        hold.token,
                        keep,
                        Some(deadline),
                        now.steady.as_millis(),
                    );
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
        keys.publish(channel, id.as_request().bytes());
    }
}
