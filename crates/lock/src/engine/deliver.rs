//! Delivers grants and refusals to waiters, and undoes grants whose client has disconnected.

use super::Engine;
use crate::announcements;
use crate::delivery::{Grant, Receipt, Undelivered, WaitResult};
use crate::fence::Token;
use crate::keyspace::Keyspace;
use crate::lease::{Deadline, Ttl};
use crate::name::Lock;
use crate::queue::{Client, Granted, Passed, WaitState, Waiter};
use crate::record::{Owner, Record, RequestId};
use crate::refusal::Refusal;
use crate::replays::{Recorded, Subject};
use crate::rules::{LockState, Released, Remainder, Renewed, Requester, release, renew};
use crate::time::{MonotonicMillis, Now};
use crate::unclaimed::{Provisional, Rank};
use crate::watchdog::Watch;
use std::rc::Rc;

/// A `QUEUE` request that was granted its lock, but whose client does not know yet.
struct GrantedPlace<'a> {
    lock: Lock<'a>,
    owner: Owner<'a>,
    request: RequestId<'a>,
    rank: Rank,
    /// How many more milliseconds the client has to retry before its `QUEUE` request expires.
    keep_ms: u64,
}

impl<C: Client> Engine<C> {
    /// Completes a grant that is already stored. Remembers it for retries if the request has an id, starts the watchdog
    /// if that was requested, and replies if the client is blocked. `receipt` is called only for a blocked client.
    pub(super) fn deliver(
        &mut self,
        granted: Granted<C>,
        token: Token,
        receipt: impl FnOnce() -> Receipt,
        monotonic: MonotonicMillis,
    ) {
        let waiter = granted.waiter;
        self.stats
            .waits
            .record(monotonic.0.saturating_sub(waiter.since.0));
        if let Some(id) = &waiter.request {
            let request = Subject::Acquire(id.as_request());
            for lock in &granted.locks {
                let (lock, owner) = (lock.as_lock(), waiter.owner.as_owner());
                self.replays
                    .note(lock, owner, request, Recorded::Acquire(token), monotonic);
            }
        }
        if waiter.watch {
            for lock in &granted.locks {
                let (owner, user) = (waiter.owner.clone(), Rc::clone(&waiter.user));
                let watch = Watch::new(owner, token, waiter.ttl, waiter.mode.permits(), user);
                self.watches
                    .watch(lock.clone(), waiter.client_id, watch, monotonic);
            }
        }
        let place = match &waiter.wait_state {
            WaitState::Blocked(..) => None,
            WaitState::Kept(kept) => Some((kept.keep_ms, granted.rank)),
        };
        if let Some(client) = waiter.wait_state.into_client() {
            self.in_flight.add();
            client.reply(WaitResult::Granted(Grant {
                owner: waiter.owner,
                token,
                locks: granted.locks,
                request: waiter.request,
                place,
                receipt: receipt(),
            }));
        }
    }

    /// Notifies a `QUEUE` waiter of its grant over Pub/Sub, if it gave a channel. Also records what its client needs to
    /// collect the grant by retrying (see `await_claim`). Does nothing for a blocked client, which gets an ordinary
    /// reply.
    pub(super) fn publish_grant(
        &mut self,
        keys: &mut impl Keyspace,
        granted: &Granted<C>,
        passed: &Passed,
        token: Token,
        now: Now,
    ) {
        let (waiter, monotonic) = (&granted.waiter, now.monotonic.as_millis());
        let (Some(kept), Some(id)) = (waiter.wait_state.unattended(), &waiter.request) else {
            return;
        };
        let place = GrantedPlace {
            lock: passed.name.as_lock(),
            owner: waiter.owner.as_owner(),
            request: id.as_request(),
            rank: granted.rank,
            keep_ms: kept.until.0.saturating_sub(monotonic.0),
        };
        let ttl = waiter.granted(monotonic, self.max_ttl).ttl;
        if let Some(channel) = waiter.announces_on() {
            let span_ms = monotonic.0.saturating_sub(waiter.since.0) + ttl.millis();
            let message = announcements::message(place.request, token, span_ms);
            self.announcements
                .send(keys, channel, message, now.monotonic);
            self.await_claim(&place, token, ttl, None, monotonic);
        } else {
            notify(keys, waiter);
            self.await_claim(&place, token, ttl, passed.write.deadline(), monotonic);
        }
    }

    /// Records a grant to a `QUEUE` waiter, whose client has [yet to collect it](crate::unclaimed) by retrying its
    /// request. `ttl` is the granted TTL. `lease` is the lease's deadline if the retry may shorten it, and `None`
    /// otherwise.
    ///
    /// The retry needs this record only to shorten the lease, or to get its queue position back if the lease has
    /// expired. If neither can happen, nothing is recorded.
    fn await_claim(
        &mut self,
        place: &GrantedPlace<'_>,
        token: Token,
        ttl: Ttl,
        lease: Option<Deadline>,
        now: MonotonicMillis,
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
            until: MonotonicMillis(now.0.saturating_add(place.keep_ms)),
            capped: is_capped.then(|| (id(), place.rank)),
        };
        self.unclaimed.insert(token, grant, now);
    }

    /// Undoes grants whose client disconnected before the reply, until the step budget `self.steps` runs out. Handles
    /// only the lock `of`, or all locks if `of` is `None`.
    ///
    /// A grant to a `QUEUE` request is not released, since the client may reconnect and retry. Instead, its lease is
    /// set to the keep time (the argument of `QUEUE`), capped at `lock.max-ttl`. The lease is left unchanged if the
    /// owner has other holds of the lock, since those depend on the same lease.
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
            let Ok(state) = keys.state(lock, Requester::of(owner), now.wall.as_millis()) else {
                continue;
            };
            self.charge(state.own_permits());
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
                        now.monotonic.as_millis(),
                    );
                }
            } else if let Released::Ended(token, mut remainder) = release(&state, owner, token) {
                // The owner's other holds keep the token valid, so a retry would pass as a duplicate and add no hold.
                // Forget the request's id, so that the retry counts as a new request.
                if let (Remainder::Record(put), Some(id)) = (&mut remainder, &hold.request) {
                    let id = id.as_request();
                    self.replays
                        .forget_acquire(lock, owner, id, now.monotonic.as_millis());
                    if let Some(value) =
                        Record::parse(&put.value).map(|record| record.without_request(id).encode())
                    {
                        put.value = value;
                    }
                }
                self.end_hold(keys, lock, owner, token, remainder, now);
            }
        }
    }
}

/// Rejects a waiter. A blocked client gets the error as its reply. Any other client is prompted to retry, provided that
/// it has a `NOTIFY` channel and `refusal` is not `NotPermitted`.
pub(super) fn refuse<C: Client>(keys: &mut impl Keyspace, waiter: Waiter<C>, refusal: Refusal) {
    // `notify` publishes on behalf of the waiter's ACL user, so skip it if that user has lost its permissions.
    if refusal != Refusal::NotPermitted {
        notify(keys, &waiter);
    }
    if let Some(client) = waiter.wait_state.into_client() {
        client.reply(WaitResult::Refused(refusal));
    }
}

/// Prompts a `QUEUE` waiter's client to retry, by publishing the request id on its `NOTIFY` channel. Does nothing if
/// there is no channel, or if the client is blocked.
pub(super) fn notify<C>(keys: &mut impl Keyspace, waiter: &Waiter<C>) {
    if let Some(kept) = waiter.wait_state.unattended()
        && let (Some(channel), Some(id)) = (&kept.channel, &waiter.request)
    {
        keys.publish(channel, id.as_request().bytes());
    }
}
