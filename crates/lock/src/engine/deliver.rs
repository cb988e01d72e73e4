//! Delivers grants and refusals to waiters, and undoes grants whose client has disconnected.

use super::Engine;
use crate::announcements;
use crate::delivery::{DeliveryReceipt, Grant, UndeliveredHold, WaitResult};
use crate::keyspace::Keyspace;
use crate::lease::{Deadline, Ttl};
use crate::name::Lock;
use crate::queue::{Client, GrantedWaiter, HandedLock, WaitState, Waiter};
use crate::record::{Owner, Record, RequestId};
use crate::refusal::Refusal;
use crate::replays::{RecordedResult, RequestKey};
use crate::rules::{
    LockState, ReleaseDecision, RenewDecision, Requester, StateAfterRelease, release, renew,
};
use crate::time::{MonotonicMillis, Now};
use crate::token::Token;
use crate::unclaimed::{QueueRank, UnclaimedGrant};
use crate::watchdog::Watch;
use std::rc::Rc;

/// A `QUEUE` request that was granted its lock, but whose client does not know yet.
struct UnclaimedRequest<'a> {
    lock: Lock<'a>,
    owner: Owner<'a>,
    request_id: RequestId<'a>,
    rank: QueueRank,
    /// How many more milliseconds the client has to retry before its `QUEUE` request expires.
    keep_ms: u64,
}

impl<C: Client> Engine<C> {
    /// Completes a grant that is already stored. Remembers it for retries if the request has an id, starts the watchdog
    /// if that was requested, and replies if the client is blocked. `receipt` is called only for a blocked client.
    pub(super) fn deliver_grant(
        &mut self,
        granted: GrantedWaiter<C>,
        token: Token,
        receipt: impl FnOnce() -> DeliveryReceipt,
        monotonic: MonotonicMillis,
    ) {
        let waiter = granted.waiter;
        self.stats
            .wait_times
            .record(monotonic.0.saturating_sub(waiter.since.0));
        if let Some(id) = &waiter.request_id {
            let request = RequestKey::Acquire(id.as_request_id());
            for lock in &granted.locks {
                let (lock, owner) = (lock.as_lock(), waiter.owner.as_owner());
                self.replays.remember(
                    lock,
                    owner,
                    request,
                    RecordedResult::Acquire(token),
                    monotonic,
                );
            }
        }
        if waiter.wants_watchdog {
            for lock in &granted.locks {
                let (owner, user) = (waiter.owner.clone(), Rc::clone(&waiter.user));
                let watch = Watch::new(owner, token, waiter.ttl, waiter.mode.permits(), user);
                self.watches
                    .start(lock.clone(), waiter.client_id, watch, monotonic);
            }
        }
        let place = match &waiter.wait_state {
            WaitState::Blocked(..) => None,
            WaitState::Queued(kept) => Some((kept.keep_ms, granted.rank)),
        };
        if let Some(client) = waiter.wait_state.into_client() {
            self.in_flight_grants.add();
            client.reply(WaitResult::Granted(Grant {
                owner: waiter.owner,
                token,
                locks: granted.locks,
                request_id: waiter.request_id,
                keep_ms_and_rank: place,
                receipt: receipt(),
            }));
        }
    }

    /// Notifies a `QUEUE` waiter of its grant over Pub/Sub, if it gave a channel. Also records what its client needs to
    /// collect the grant by retrying (see `record_unclaimed_grant`). Does nothing for a blocked client, which gets an
    /// ordinary reply.
    pub(super) fn notify_kept_place_of_grant(
        &mut self,
        keys: &mut impl Keyspace,
        granted: &GrantedWaiter<C>,
        passed: &HandedLock,
        token: Token,
        now: Now,
    ) {
        let (waiter, monotonic) = (&granted.waiter, now.monotonic.as_millis());
        let (Some(kept), Some(id)) = (
            waiter.wait_state.kept_place_between_retries(),
            &waiter.request_id,
        ) else {
            return;
        };
        let place = UnclaimedRequest {
            lock: passed.name.as_lock(),
            owner: waiter.owner.as_owner(),
            request_id: id.as_request_id(),
            rank: granted.rank,
            keep_ms: kept.expires_at.0.saturating_sub(monotonic.0),
        };
        let ttl = waiter
            .as_acquire_with_grant_ttl(monotonic, self.max_ttl)
            .ttl;
        if let Some(channel) = waiter.usable_grant_channel() {
            let span_ms = monotonic.0.saturating_sub(waiter.since.0) + ttl.millis();
            let message = announcements::format_grant_message(place.request_id, token, span_ms);
            self.grant_messages
                .publish_or_buffer(keys, channel, message, now.monotonic);
            self.record_unclaimed_grant(&place, token, ttl, None, monotonic);
        } else {
            prompt_retry(keys, waiter);
            self.record_unclaimed_grant(&place, token, ttl, passed.write.deadline(), monotonic);
        }
    }

    /// Records a grant to a `QUEUE` waiter, whose client has [yet to collect it](crate::unclaimed) by retrying its
    /// request. `ttl` is the granted TTL. `lease` is the lease's deadline if the retry may shorten it, and `None`
    /// otherwise.
    ///
    /// The retry needs this record only to shorten the lease, or to get its queue position back if the lease has
    /// expired. If neither can happen, nothing is recorded.
    fn record_unclaimed_grant(
        &mut self,
        place: &UnclaimedRequest<'_>,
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
            self.unclaimed_grants
                .request_hash(place.lock, place.owner, place.request_id)
        };
        let grant = UnclaimedGrant {
            provisional_deadline: lease,
            claim_by: MonotonicMillis(now.0.saturating_add(place.keep_ms)),
            saved_rank: is_capped.then(|| (id(), place.rank)),
        };
        self.unclaimed_grants.insert(token, grant, now);
    }

    /// Undoes grants whose client disconnected before the reply, until the step budget `self.steps_left` runs out.
    /// Handles only the lock `of`, or all locks if `of` is `None`.
    ///
    /// A grant to a `QUEUE` request is not released, since the client may reconnect and retry. Instead, its lease is
    /// set to the keep time (the argument of `QUEUE`), capped at `lock.max-ttl`. The lease is left unchanged if the
    /// owner has other holds of the lock, since those depend on the same lease.
    pub(super) fn undo_undelivered_grants(
        &mut self,
        keys: &mut impl Keyspace,
        of: Option<Lock<'_>>,
        now: Now,
    ) {
        let is_due = |hold: &UndeliveredHold| of.is_none_or(|lock| hold.lock.as_lock() == lock);
        while self.steps_left > 0
            && let Some(index) = self.undelivered_holds.iter().rposition(is_due)
        {
            let hold = self.undelivered_holds.remove(index);
            self.steps_left -= 1;
            self.stats.undelivered_grants += 1;
            let (lock, owner) = (hold.lock.as_lock(), hold.owner.as_owner());
            let Ok(state) =
                keys.prune_and_read_state(lock, Requester::for_owner(owner), now.wall.as_millis())
            else {
                continue;
            };
            self.charge_steps_for_permits(state.own_permits_or_one());
            let token = Some(hold.token);
            if let (Some((keep_ms, rank)), Some(id)) = (hold.keep_ms_and_rank, &hold.request_id) {
                let keep = self.max_ttl.clamp(Ttl::clamped(keep_ms));
                let has_more = matches!(&state, LockState::Exclusive(hold) if hold.hold_count > 1);
                if !has_more
                    && let RenewDecision::Until(_, deadline) =
                        renew(&state, owner, token, keep, now.wall)
                {
                    keys.set_lease_deadline(lock, owner, deadline);
                    self.on_lease_changed(keys, lock, token, Some(deadline), now);
                    let request = id.as_request_id();
                    let place = UnclaimedRequest {
                        lock,
                        owner,
                        request_id: request,
                        rank,
                        keep_ms,
                    };
                    self.record_unclaimed_grant(
                        &place,
                        hold.token,
                        keep,
                        Some(deadline),
                        now.monotonic.as_millis(),
                    );
                }
            } else if let ReleaseDecision::Ended(token, mut remainder) =
                release(&state, owner, token)
            {
                // The owner's other holds keep the token valid, so a retry would pass as a duplicate and add no hold.
                // Forget the request's id, so that the retry counts as a new request.
                if let (StateAfterRelease::Record(put), Some(id)) =
                    (&mut remainder, &hold.request_id)
                {
                    let id = id.as_request_id();
                    self.replays
                        .forget_acquire(lock, owner, id, now.monotonic.as_millis());
                    if let Some(value) = Record::parse(&put.value)
                        .map(|record| record.with_request_id_masked(id).encode())
                    {
                        put.value = value;
                    }
                }
                self.apply_release(keys, lock, owner, token, remainder, now);
            }
        }
    }
}

/// Rejects a waiter. A blocked client gets the error as its reply. Any other client is prompted to retry, provided that
/// it has a `NOTIFY` channel and `refusal` is not `NotPermitted`.
pub(super) fn refuse_waiter<C: Client>(
    keys: &mut impl Keyspace,
    waiter: Waiter<C>,
    refusal: Refusal,
) {
    // `prompt_retry` publishes on behalf of the waiter's ACL user, so skip it if that user has lost its permissions.
    if refusal != Refusal::NotPermitted {
        prompt_retry(keys, &waiter);
    }
    if let Some(client) = waiter.wait_state.into_client() {
        client.reply(WaitResult::Refused(refusal));
    }
}

/// Prompts a `QUEUE` waiter's client to retry, by publishing the request id on its `NOTIFY` channel. Does nothing if
/// there is no channel, or if the client is blocked.
pub(super) fn prompt_retry<C>(keys: &mut impl Keyspace, waiter: &Waiter<C>) {
    if let Some(kept) = waiter.wait_state.kept_place_between_retries()
        && let (Some(channel), Some(id)) = (&kept.channel, &waiter.request_id)
    {
        keys.publish(channel, id.as_request_id().bytes());
    }
}
