//! Renewing leases.

use super::{Caller, Engine, Lease, SLICE, check_types, observe};
use crate::fence::Token;
use crate::keyspace::{Keyspace, LockEvent};
use crate::lease::Deadline;
use crate::name::Lock;
use crate::permits::Permits;
use crate::queue::Client;
use crate::refusal::Refusal;
use crate::rules::{self, Done, Renewed, Requester};
use crate::time::Now;

impl<C: Client> Engine<C> {
    /// Resets the TTL of an owner's lease.
    pub fn renew(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        lease: &Lease<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Done, Refusal> {
        self.steps = SLICE;
        self.renew_in_slice(keys, lock, lease, now, caller)
    }

    /// Renews several locks. Renews nothing if any key has the wrong type.
    pub fn renew_all(
        &mut self,
        keys: &mut impl Keyspace,
        locks: &[Lock<'_>],
        lease: &Lease<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Vec<Done>, Refusal> {
        check_types(keys, locks, lease.owner, now)?;
        self.steps = SLICE;
        let renew = |lock: &Lock<'_>| self.renew_in_slice(keys, *lock, lease, now, caller);
        locks.iter().map(renew).collect()
    }

    fn renew_in_slice(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        lease: &Lease<'_>,
        now: Now,
        caller: &impl Caller<Client = C>,
    ) -> Result<Done, Refusal> {
        self.check_ttl(lease.ttl)?;
        self.check_confirmed(now)?;
        if lease.watch {
            self.check_watches(lease.ttl, &[lock], caller)?;
        }
        self.catch_up_in_slice(keys, lock, now);
        let state = keys.state(lock, Requester::of(lease.owner), now.wall.as_millis())?;
        observe(&mut self.fence, &state, now);
        match rules::renew(&state, lease.owner, lease.token, lease.ttl, now.wall) {
            // A lock that other software wrote has no token. Refuse `WATCHDOG` for it, because the watchdog needs the
            // token to tell this hold from a later one of the same owner.
            Renewed::Until(None, _) if lease.watch => Err(Refusal::WatchWithoutToken),
            Renewed::Until(token, deadline) => {
                let mut permits = Permits::ONE;
                if let Some(token) = token.filter(|_| lease.watch) {
                    if state.is_shared() {
                        permits = state.own_permits();
                        self.check_watched_share(lock, Some(token), lease.ttl, permits, caller)?;
                    }
                    self.watches
                        .check_watchers(lock, token, caller.client_id())?;
                }
                self.stats.renewals += 1;
                if let Some(token) = token {
                    self.unclaimed.remove(token);
                }
                keys.renew(lock, lease.owner, deadline);
                keys.notify(lock, LockEvent::Renewed);
                self.lease_changed(keys, lock, token, Some(deadline), now);
                if let Some(token) = token.filter(|_| lease.watch) {
                    self.watch(lock, lease.owner, token, (lease.ttl, permits), now, caller);
                }
                Ok(Done::Yes)
            }
            Renewed::NotYours => {
                self.stats.stale_renewals += 1;
                self.count_loss(lock, lease.owner, lease.token);
                Ok(Done::NotYours)
            }
            Renewed::NoLock => {
                self.stats.stale_renewals += 1;
                self.count_loss(lock, lease.owner, lease.token);
                Ok(Done::NoLock)
            }
        }
    }

    /// Reschedules the watchdog and the waiters' expiry check after a lease's deadline has changed.
    pub fn lease_changed(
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
            let left = deadline.left(now.wall.as_millis()).unsigned_abs();
            let monotonic = now.monotonic.as_millis();
            self.watches.note_lease(lock, token, left, monotonic);
        }
        if let Some(name) = self.waits.name(lock) {
            let next_expiry = keys.next_expiry(lock, now.wall.as_millis());
            self.waits.note_deadline(&name, next_expiry);
        }
    }
}
