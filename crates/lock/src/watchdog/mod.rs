//! The watchdog, which renews leases for as long as a connection stays open.
//!
//! A watch belongs to one grant of one lock, including its re-entries, and to the connection that requested it. After
//! each third of the TTL, it extends the lease to at least a full TTL. It ends when the connection closes, when the
//! lock is released or lost, when the server becomes a replica, or after `lock.watchdog-max-hold`.
//!
//! If the server becomes a replica or keeps refusing writes, the engine warns the holder by closing its connection. It
//! tries to do so before the lease expires, so that the holder has time to stop its work.

mod limits;
#[cfg(test)]
mod tests;

pub use limits::WatchLimits;

use super::lease::{Deadline, Ttl};
use super::max_ttl::MaxTtl;
use super::name::{Lock, LockName};
use super::permits::Permits;
use super::record::OwnerBuf;
use super::rules::{LockState, lease_deadline};
use super::time::{MonotonicMillis, UnixMillis};
use super::token::Token;
use super::users::User;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::rc::Rc;

/// A connection's `CLIENT ID`, which the server never reuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// The key of a watch: a lock, the watched grant, and the connection that asked for it.
type WatchKey = (LockName, Token, ClientId);

/// A hold whose lease the watchdog renews for one connection.
#[derive(Clone, Debug)]
pub struct Watch {
    pub owner: OwnerBuf,
    /// Distinguishes this hold from a later one of the same owner. Locks that other software wrote have no token, and
    /// cannot be watched.
    pub token: Token,
    pub ttl: Ttl,
    permits: Permits,
    /// When the watch reaches `lock.watchdog-max-hold`, and renewals stop.
    pub max_hold_end: MonotonicMillis,
    user: Rc<User>,
    /// When the next renewal is due.
    renew_at: MonotonicMillis,
    /// Whether the next renewal retries one that the server refused.
    is_retrying_renewal: bool,
}

impl Watch {
    /// Creates an unscheduled watch. [`WatchTable::start`] starts it.
    pub fn new(owner: OwnerBuf, token: Token, ttl: Ttl, permits: Permits, user: Rc<User>) -> Self {
        Self {
            owner,
            token,
            ttl,
            permits,
            user,
            max_hold_end: MonotonicMillis(0),
            renew_at: MonotonicMillis(0),
            is_retrying_renewal: false,
        }
    }

    /// What this watch adds to its user's [`weighted_renewals_per_1000_s`](User::weighted_renewals_per_1000_s).
    fn weighted_renewals_per_1000_s(&self) -> u64 {
        self.permits
            .equivalent_single_permit_renewals(renewals_per_1000_s(self.ttl))
    }

    /// Whether the lease may have expired because this renewal is late: an earlier attempt was refused, or the renewal
    /// has been due for at least two thirds of the TTL.
    pub fn lease_may_have_expired(&self, now: MonotonicMillis) -> bool {
        self.is_retrying_renewal
            || now.0.saturating_sub(self.renew_at.0) >= 2 * renewal_period_ms(self.ttl)
    }

    /// Returns the new deadline, `Ok(None)` if the lease needs no extension, or `Err` if the hold is lost. `state` must
    /// have been read for the watch's owner.
    pub fn renewed_deadline(
        &self,
        state: &LockState<'_>,
        now: UnixMillis,
    ) -> Result<Option<Deadline>, HoldLost> {
        let own = state
            .hold_of(self.owner.as_owner())
            .filter(|own| own.matches_token_if_given(Some(self.token)))
            .ok_or(HoldLost)?;
        let renewed = lease_deadline(state.is_shared(), self.ttl, now);
        Ok(own
            .deadline
            .is_some_and(|deadline| deadline < renewed)
            .then_some(renewed))
    }
}

/// The watched hold no longer exists. The watchdog never reacquires it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldLost;

/// When the next renewal is due: a third of the TTL after `now`.
fn next_renewal_time(ttl: Ttl, now: MonotonicMillis) -> MonotonicMillis {
    MonotonicMillis(now.0.saturating_add(renewal_period_ms(ttl)))
}

fn renewal_period_ms(ttl: Ttl) -> u64 {
    (ttl.millis() / 3).max(1)
}

/// How many times per 1,000 seconds the watchdog renews a lease with this TTL. An integer rate per second would be too
/// coarse for long leases.
fn renewals_per_1000_s(ttl: Ttl) -> u64 {
    1_000_000_u64.div_ceil(renewal_period_ms(ttl))
}

/// The range of `WatchKey`s that covers all watches on one hold.
fn watch_keys_of_hold(lock: Lock<'_>, token: Token) -> RangeInclusive<WatchKey> {
    let name = LockName::from(lock);
    (name.clone(), token, ClientId(0))..=(name, token, ClientId(u64::MAX))
}

/// The action for a watch that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DueAction {
    /// Renew the lease.
    Renewal,
    /// The watch was removed because it reached `lock.watchdog-max-hold`.
    MaxHoldReached,
    /// The watch was removed because its connection closed or the server was demoted.
    Stopped,
}

/// All watches of this server.
#[derive(Debug, Default)]
pub struct WatchTable {
    pub limits: WatchLimits,
    watches: BTreeMap<WatchKey, Watch>,
    by_renewal_time: BTreeSet<(MonotonicMillis, WatchKey)>,
    by_client: HashMap<ClientId, BTreeSet<(LockName, Token)>>,
    /// Watches that have stopped because their connection closed or the server was demoted. `remove_stopped` removes
    /// them in batches.
    stopped: Vec<(ClientId, BTreeSet<(LockName, Token)>)>,
    /// Connections that are yet to be closed because this server became a replica.
    clients_to_close: Vec<ClientId>,
}

impl WatchTable {
    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    pub fn len(&self) -> usize {
        self.watches.len()
    }

    /// The watches of a database as `(lock's key, connection, watch)`, ordered by the lock's key.
    pub fn in_db(&self, db: i32) -> impl Iterator<Item = (&[u8], ClientId, &Watch)> {
        let start_of = |db| {
            let first = LockName {
                db,
                key: Rc::from([]),
            };
            (first, Token::MIN, ClientId(0))
        };
        self.watches
            .range(start_of(db)..start_of(db.saturating_add(1)))
            .map(|((lock, _, client), watch)| (&*lock.key, *client, watch))
    }

    /// Starts a watch, and replaces one that the connection already has on this hold.
    pub fn start(&mut self, lock: LockName, client: ClientId, watch: Watch, now: MonotonicMillis) {
        let watch = Watch {
            max_hold_end: MonotonicMillis(now.0.saturating_add(self.limits.max_hold_ms)),
            renew_at: next_renewal_time(watch.ttl, now),
            ..watch
        };
        let key = (lock, watch.token, client);
        self.end(key.clone());
        self.by_client
            .entry(client)
            .or_default()
            .insert((key.0.clone(), watch.token));
        watch.user.watches.update(|watches| watches + 1);
        watch
            .user
            .weighted_renewals_per_1000_s
            .update(|sum| sum + watch.weighted_renewals_per_1000_s());
        self.by_renewal_time.insert((watch.renew_at, key.clone()));
        self.watches.insert(key, watch);
    }

    /// Brings a hold's next renewals forward if needed, so that they are due within a third of `left_ms`, the time left
    /// on the lease. Call it after the lease has changed.
    pub fn on_lease_changed(
        &mut self,
        lock: Lock<'_>,
        token: Token,
        left_ms: u64,
        now: MonotonicMillis,
    ) {
        let soon = MonotonicMillis(now.0.saturating_add((left_ms / 3).max(1)));
        self.bring_renewals_forward(lock, token, soon, false);
    }

    /// Schedules a retry within `in_ms`, after the server refused a renewal.
    pub fn schedule_retry(
        &mut self,
        lock: Lock<'_>,
        token: Token,
        in_ms: u64,
        now: MonotonicMillis,
    ) {
        let soon = MonotonicMillis(now.0.saturating_add(in_ms.max(1)));
        self.bring_renewals_forward(lock, token, soon, true);
    }

    fn bring_renewals_forward(
        &mut self,
        lock: Lock<'_>,
        token: Token,
        soon: MonotonicMillis,
        is_retry: bool,
    ) {
        for (key, watch) in self.watches.range_mut(watch_keys_of_hold(lock, token)) {
            watch.is_retrying_renewal |= is_retry;
            if soon < watch.renew_at {
                self.by_renewal_time.remove(&(watch.renew_at, key.clone()));
                watch.renew_at = soon;
                self.by_renewal_time.insert((soon, key.clone()));
            }
        }
    }

    /// Ends all watches on a hold that was released or lost.
    pub fn end_watches_of_hold(&mut self, lock: Lock<'_>, token: Option<Token>) {
        let Some(token) = token.filter(|_| !self.watches.is_empty()) else {
            return;
        };
        let keys: Vec<WatchKey> = self
            .watches
            .range(watch_keys_of_hold(lock, token))
            .map(|(key, _)| key.clone())
            .collect();
        for key in keys {
            self.end(key);
        }
    }

    /// Stops renewing the leases of a closed connection. Removes up to `steps` stopped watches now, and leaves the rest
    /// to [`remove_stopped`](Self::remove_stopped).
    pub fn stop_for_client(&mut self, client: ClientId, steps: usize) {
        self.stopped.extend(self.by_client.remove_entry(&client));
        self.remove_stopped(steps);
    }

    /// Whether clean-up is pending: watches to remove, or connections to close.
    pub fn has_pending_cleanup(&self) -> bool {
        !self.stopped.is_empty() || !self.clients_to_close.is_empty()
    }

    /// Removes up to `steps` watches that have stopped because their connection closed or the server was demoted.
    pub fn remove_stopped(&mut self, mut steps: usize) {
        while steps > 0
            && let Some((client, holds)) = self.stopped.last_mut()
        {
            let client = *client;
            if let Some((lock, token)) = holds.pop_first() {
                steps -= 1;
                self.end((lock, token, client));
            } else {
                self.stopped.pop();
            }
        }
    }

    /// Stops all renewals after a demotion to replica, and schedules every connection that has a watch to be closed.
    pub fn stop_all_on_demotion(&mut self) {
        self.clients_to_close.extend(self.by_client.keys());
        self.stopped.extend(self.by_client.drain());
    }

    /// The next connection to close after [`stop_all_on_demotion`](Self::stop_all_on_demotion).
    pub fn take_client_to_close(&mut self) -> Option<ClientId> {
        self.clients_to_close.pop()
    }

    /// The open connections that watch a hold.
    pub fn watchers(&self, lock: Lock<'_>, token: Token) -> Vec<ClientId> {
        let watches = self.watches.range(watch_keys_of_hold(lock, token));
        watches
            .map(|((_, _, client), _)| *client)
            .filter(|client| self.by_client.contains_key(client))
            .collect()
    }

    /// Ends one watch.
    fn end(&mut self, key: WatchKey) {
        let Some(watch) = self.watches.remove(&key) else {
            return;
        };
        watch.user.watches.update(|watches| watches - 1);
        watch
            .user
            .weighted_renewals_per_1000_s
            .update(|sum| sum - watch.weighted_renewals_per_1000_s());
        let (lock, token, client) = key.clone();
        if let Some(holds) = self.by_client.get_mut(&client) {
            holds.remove(&(lock, token));
            if holds.is_empty() {
                self.by_client.remove(&client);
            }
        }
        self.by_renewal_time.remove(&(watch.renew_at, key));
    }

    /// When the next renewal is due, or `None` if there are no watches.
    pub fn next_due(&self) -> Option<MonotonicMillis> {
        self.by_renewal_time.first().map(|(due, _)| *due)
    }

    /// Returns one watch that is due at `now`. Removes the watch if it has ended. Otherwise caps its TTL at `max_ttl`,
    /// and schedules its next renewal.
    pub fn advance_next_due(
        &mut self,
        now: MonotonicMillis,
        max_ttl: MaxTtl,
    ) -> Option<(LockName, Watch, DueAction)> {
        let (due, key) = self.by_renewal_time.first()?;
        if *due > now {
            return None;
        }
        let key = key.clone();
        let watch = self.watches.get_mut(&key)?;
        let end = if !self.by_client.contains_key(&key.2) {
            Some(DueAction::Stopped)
        } else if watch.max_hold_end <= now {
            Some(DueAction::MaxHoldReached)
        } else {
            None
        };
        if let Some(end) = end {
            let watch = watch.clone();
            self.end(key.clone());
            return Some((key.0, watch, end));
        }
        self.by_renewal_time.remove(&(watch.renew_at, key.clone()));
        let before = watch.weighted_renewals_per_1000_s();
        watch.ttl = max_ttl.clamp(watch.ttl);
        watch
            .user
            .weighted_renewals_per_1000_s
            .update(|sum| sum + watch.weighted_renewals_per_1000_s() - before);
        let as_due = watch.clone();
        watch.renew_at = next_renewal_time(watch.ttl, now);
        watch.is_retrying_renewal = false;
        self.by_renewal_time.insert((watch.renew_at, key.clone()));
        Some((key.0, as_due, DueAction::Renewal))
    }
}
