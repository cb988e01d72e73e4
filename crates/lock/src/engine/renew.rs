//! Renewing leases.

use super::{Caller, Engine, RenewRequest, SLICE, check_key_types, observe_stored_token};
use crate::keyspace::{Keyspace, LockEvent};
use crate::lease::Deadline;
use crate::name::Lock;
use crate::permits::Permits;
use crate::queue::Client;
use crate::refusal::Refusal;
use crate::rules::{self, ReleaseOrRenewResult, RenewDecision, Requester};
use crate::time::Now;
use crate::token::Token;

impl<C: Client> Engine<C> {
    /// Resets the TTL of an owner's lease.
    pub fn renew(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        lease: &RenewRequest<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<ReleaseOrRenewResult, Refusal> {
        self.steps_left = SLICE;
        self.renew_in_slice(keys, lock, lease, now, caller)
    }

    /// Renews several locks. Renews nothing if any key has the wrong type.
    pub fn renew_all(
        &mut self,
        keys: &mut impl Keyspace,
        locks: &[Lock<'_>],
        lease: &RenewRequest<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Vec<ReleaseOrRenewResult>, Refusal> {
        check_key_types(keys, locks)?;
        self.steps_left = SLICE;
        let renew = |lock: &Lock<'_>| self.renew_in_slice(keys, *lock, lease, now, caller);
        locks.iter().map(renew).collect()
    }

    fn renew_in_slice(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        lease: &RenewRequest<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<ReleaseOrRenewResult, Refusal> {
        self.check_ttl(lease.ttl)?;
        self.gate.on_lease(lease.ttl);
        self.gate.check_renewal(lease.ttl, now)?;
        if lease.wants_watchdog {
            self.check_watch_limits(lease.ttl, &[lock], caller)?;
        }
        self.run_pending_hand_overs_in_slice(keys, lock, now);
        let state = keys.prune_and_read_state(
            lock,
            Requester::for_owner(lease.owner),
            now.wall.as_millis(),
        )?;
        observe_stored_token(&mut self.token_generator, &state, now);
        match rules::renew(&state, lease.owner, lease.token, lease.ttl, now.wall) {
            // A lock that other software wrote has no token. Refuse `WATCHDOG` for it, because the watchdog needs the
            // token to tell this hold from a later one of the same owner.
            RenewDecision::Until(None, _) if lease.wants_watchdog => {
                Err(Refusal::WatchWithoutToken)
            }
            RenewDecision::Until(token, deadline) => {
                let mut permits = Permits::ONE;
                if let Some(token) = token.filter(|_| lease.wants_watchdog) {
                    if state.is_shared() {
                        permits = state.own_permits_or_one();
                        self.check_share_watch_rate(lock, Some(token), lease.ttl, permits, caller)?;
                    }
                    self.watches
                        .check_watchers_per_hold(lock, token, caller.client_id())?;
                }
                self.stats.renewals += 1;
                if let Some(token) = token {
                    self.unclaimed_grants.remove(token);
                }
                keys.set_lease_deadline(lock, lease.owner, deadline);
                keys.emit_event(lock, LockEvent::Renewed);
                self.on_lease_changed(keys, lock, token, Some(deadline), now);
                if let Some(token) = token.filter(|_| lease.wants_watchdog) {
                    self.start_watch(lock, lease.owner, token, (lease.ttl, permits), now, caller);
                }
                Ok(ReleaseOrRenewResult::Applied)
            }
            RenewDecision::NotYours => {
                self.stats.stale_renewals += 1;
                self.count_if_lease_lost(lock, lease.owner, lease.token);
                Ok(ReleaseOrRenewResult::NotYours)
            }
            RenewDecision::NoLock => {
                self.stats.stale_renewals += 1;
                self.count_if_lease_lost(lock, lease.owner, lease.token);
                Ok(ReleaseOrRenewResult::NoLock)
            }
        }
    }

    /// Reschedules the watchdog and the waiters' expiry check after a lease's deadline has changed.
    pub fn on_lease_changed(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        token: Option<Token>,
        deadline: Option<Deadline>,
        now: Now,
    ) {
        if let Some((token, deadline)) = token.zip(deadline)
            && !self.watches.is_empty()
        {
            let left = deadline.left_ms(now.wall.as_millis()).unsigned_abs();
            let monotonic = now.monotonic.as_millis();
            self.watches.on_lease_changed(lock, token, left, monotonic);
        }
        if let Some(name) = self.waits.contended_name(lock) {
            let next_expiry = keys.next_expiry(lock, now.wall.as_millis());
            self.waits
                .cache_deadline_and_schedule_recheck(&name, next_expiry);
        }
    }
}
