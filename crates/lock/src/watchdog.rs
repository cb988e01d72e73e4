//! The watchdog, which renews leases for as long as a connection stays open.
//!
//! A watch belongs to one grant of one lock, including its re-entries, and to the connection that requested it. After
//! each third of the TTL, it extends the lease to at least a full TTL. It ends when the connection closes, when the
//! lock is released or lost, when the server becomes a replica, or after `lock.watchdog-max-hold`.
//!
//! If the server becomes a replica or keeps refusing writes, the engine warns the holder by closing its connection. It
//! tries to do so before the lease expires, so that the holder has time to stop its work.

use super::fence::Token;
use super::lease::{Deadline, Ttl};
use super::name::{Lock, LockName};
use super::permits::Permits;
use super::quiet::MaxTtl;
use super::record::OwnerBuf;
use super::refusal::Refusal;
use super::rules::{LockState, lease};
use super::time::{MonotonicMillis, UnixMillis};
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
    pub until: MonotonicMillis,
    user: Rc<User>,
    /// When the next renewal is due.
    due: MonotonicMillis,
    /// Whether the next renewal retries one that the server refused.
    is_retry: bool,
}

impl Watch {
    /// Creates an unscheduled watch. [`WatchTable::watch`] starts it.
    pub fn new(owner: OwnerBuf, token: Token, ttl: Ttl, permits: Permits, user: Rc<User>) -> Self {
        Self {
            owner,
            token,
            ttl,
            permits,
            user,
            until: MonotonicMillis(0),
            due: MonotonicMillis(0),
            is_retry: false,
        }
    }

    /// What this watch adds to its user's [`renewals`](User::renewals).
    fn cost(&self) -> u64 {
        self.permits.weigh(renewals(self.ttl))
    }

    /// Whether the lease may have expired because this renewal is late: an earlier attempt was refused, or the renewal
    /// has been due for at least two thirds of the TTL.
    pub fn is_overdue(&self, now: MonotonicMillis) -> bool {
        self.is_retry || now.0.saturating_sub(self.due.0) >= 2 * period_ms(self.ttl)
    }

    /// Returns the new deadline, `Ok(None)` if the lease needs no extension, or `Err` if the hold is lost. `state` must
    /// have been read for the watch's owner.
    pub fn renew(&self, state: &LockState<'_>, now: UnixMillis) -> Result<Option<Deadline>, Lost> {
        let own = state
            .own(self.owner.as_owner())
            .filter(|own| own.is_by(Some(self.token)))
            .ok_or(Lost)?;
        let renewed = lease(state.is_shared(), self.ttl, now);
        Ok(own
            .deadline
            .is_some_and(|deadline| deadline < renewed)
            .then_some(renewed))
    }
}

/// The watched hold no longer exists. The watchdog never reacquires it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lost;

/// When the next renewal is due: a third of the TTL after `now`.
fn next_due(ttl: Ttl, now: MonotonicMillis) -> MonotonicMillis {
    MonotonicMillis(now.0.saturating_add(period_ms(ttl)))
}

fn period_ms(ttl: Ttl) -> u64 {
    (ttl.millis() / 3).max(1)
}

/// How many times per 1,000 seconds the watchdog renews a lease with this TTL. An integer rate per second would be too
/// coarse for long leases.
fn renewals(ttl: Ttl) -> u64 {
    1_000_000_u64.div_ceil(period_ms(ttl))
}

/// The range of `WatchKey`s that covers all watches on one hold.
fn all_of(lock: Lock<'_>, token: Token) -> RangeInclusive<WatchKey> {
    let name = LockName::from(lock);
    (name.clone(), token, ClientId(0))..=(name, token, ClientId(u64::MAX))
}

/// The maximum number of connections that may watch one hold. A release removes all of their watches in one step, so
/// this limit bounds its work.
const MAX_WATCHERS: usize = 100;

/// The action for a watch that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Renew the lease.
    Renewal,
    /// The watch was removed because it reached `lock.watchdog-max-hold`.
    End,
    /// The watch was removed because its connection closed or the server was demoted.
    Gone,
}

/// Limits on watches.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchLimits {
    /// The maximum number of watches per connection.
    pub per_client: u64,
    /// The maximum number of watches per ACL user.
    pub per_user: u64,
    /// The maximum number of renewals per second for one ACL user. A renewal of several permits counts as several.
    pub renewals_per_user: u64,
    /// The minimum TTL of a `WATCHDOG` request (`lock.watchdog-min-ttl`). The shorter a lease, the more often it has to
    /// be renewed.
    pub min_ttl_ms: u64,
    /// How long a watch lasts (`lock.watchdog-max-hold`). The time restarts if the connection asks for `WATCHDOG` on
    /// the same hold again.
    pub max_hold_ms: u64,
}

/// All watches of this server.
#[derive(Debug, Default)]
pub struct WatchTable {
    pub limits: WatchLimits,
    watches: BTreeMap<WatchKey, Watch>,
    due: BTreeSet<(MonotonicMillis, WatchKey)>,
    clients: HashMap<ClientId, BTreeSet<(LockName, Token)>>,
    /// Watches that have stopped because their connection closed or the server was demoted. `forget_gone` removes them
    /// in batches.
    gone: Vec<(ClientId, BTreeSet<(LockName, Token)>)>,
    /// Connections that are yet to be closed because this server became a replica.
    abandoned: Vec<ClientId>,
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

    /// Fails if watching `locks` would take the connection or its user over the [`WatchLimits`]. Locks that the
    /// connection already watches are not counted twice. A share also needs [`check_share`](Self::check_share).
    pub fn check_room(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        locks: &[Lock<'_>],
    ) -> Result<(), Refusal> {
        let (mut more, mut replaced) = (0, 0);
        for lock in locks {
            match self.latest(client, *lock) {
                Some(watch) if watch.user.name() == user.name() => replaced += watch.cost(),
                Some(_) => {}
                None => more += 1,
            }
        }
        self.check_counts(client, user, ttl, more)?;
        self.check_rate(
            user,
            (renewals(ttl) * locks.len() as u64).saturating_sub(replaced),
        )
    }

    /// Fails if watching a share would take the user over `lock.max-renewals-per-user`. `token` is that of the share,
    /// if it exists already. The connection's watches on other shares of the lock go on, and so make no room.
    pub fn check_share(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        permits: Permits,
        lock: Lock<'_>,
        token: Option<Token>,
    ) -> Result<(), Refusal> {
        let replaced = token
            .and_then(|token| self.watches.get(&(lock.into(), token, client)))
            .filter(|watch| watch.user.name() == user.name())
            .map_or(0, Watch::cost);
        self.check_rate(user, permits.weigh(renewals(ttl)).saturating_sub(replaced))
    }

    /// Fails if adding `more` watches with this TTL and these permits would violate the [`WatchLimits`].
    pub fn check_limits(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        permits: Permits,
        more: usize,
    ) -> Result<(), Refusal> {
        self.check_counts(client, user, ttl, more)?;
        self.check_rate(user, permits.weigh(renewals(ttl)) * more as u64)
    }

    /// The connection's watch on `lock`. If it has several, returns the one with the highest token.
    fn latest(&self, client: ClientId, lock: Lock<'_>) -> Option<&Watch> {
        let watched = self.clients.get(&client)?;
        let name = LockName::from(lock);
        let holds = (name.clone(), Token::MIN)..=(name.clone(), Token::new(Token::MAX)?);
        let (_, token) = watched.range(holds).next_back()?;
        self.watches.get(&(name, *token, client))
    }

    fn check_rate(&self, user: &User, more: u64) -> Result<(), Refusal> {
        if more > 0 && user.renewals.get() + more > self.limits.renewals_per_user * 1_000 {
            return Err(Refusal::TooManyWatches("lock.max-renewals-per-user"));
        }
        Ok(())
    }

    fn check_counts(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        more: usize,
    ) -> Result<(), Refusal> {
        let own = self.clients.get(&client).map_or(0, BTreeSet::len);
        let is_over = |used: usize, limit| more > 0 && (used + more) as u64 > limit;
        if ttl.millis() < self.limits.min_ttl_ms {
            Err(Refusal::WatchTooShort(self.limits.min_ttl_ms))
        } else if is_over(own, self.limits.per_client) {
            Err(Refusal::TooManyWatches("lock.max-watches-per-client"))
        } else if is_over(user.watches.get(), self.limits.per_user) {
            Err(Refusal::TooManyWatches("lock.max-watches-per-user"))
        } else {
            Ok(())
        }
    }

    /// Fails if `MAX_WATCHERS` connections other than `client` already watch this hold.
    pub fn check_watchers(
        &self,
        lock: Lock<'_>,
        token: Token,
        client: ClientId,
    ) -> Result<(), Refusal> {
        let watchers = self.watches.range(all_of(lock, token)).take(MAX_WATCHERS);
        let others = watchers.filter(|((_, _, watcher), _)| *watcher != client);
        if others.count() == MAX_WATCHERS {
            Err(Refusal::TooManyWatchers)
        } else {
            Ok(())
        }
    }

    /// Starts a watch, and replaces one that the connection already has on this hold.
    pub fn watch(&mut self, lock: LockName, client: ClientId, watch: Watch, now: MonotonicMillis) {
        let watch = Watch {
            until: MonotonicMillis(now.0.saturating_add(self.limits.max_hold_ms)),
            due: next_due(watch.ttl, now),
            ..watch
        };
        let key = (lock, watch.token, client);
        self.end(key.clone());
        self.clients
            .entry(client)
            .or_default()
            .insert((key.0.clone(), watch.token));
        watch.user.watches.update(|watches| watches + 1);
        watch.user.renewals.update(|sum| sum + watch.cost());
        self.due.insert((watch.due, key.clone()));
        self.watches.insert(key, watch);
    }

    /// Brings a hold's next renewals forward if needed, so that they are due within a third of `left_ms`, the time left
    /// on the lease. Call it after the lease has changed.
    pub fn note_lease(&mut self, lock: Lock<'_>, token: Token, left_ms: u64, now: MonotonicMillis) {
        let soon = MonotonicMillis(now.0.saturating_add((left_ms / 3).max(1)));
        self.renew_by(lock, token, soon, false);
    }

    /// Schedules a retry within `in_ms`, after the server refused a renewal.
    pub fn retry(&mut self, lock: Lock<'_>, token: Token, in_ms: u64, now: MonotonicMillis) {
        let soon = MonotonicMillis(now.0.saturating_add(in_ms.max(1)));
        self.renew_by(lock, token, soon, true);
    }

    fn renew_by(&mut self, lock: Lock<'_>, token: Token, soon: MonotonicMillis, is_retry: bool) {
        for (key, watch) in self.watches.range_mut(all_of(lock, token)) {
            watch.is_retry |= is_retry;
            if soon < watch.due {
                self.due.remove(&(watch.due, key.clone()));
                watch.due = soon;
                self.due.insert((soon, key.clone()));
            }
        }
    }

    /// Ends all watches on a hold that was released or lost.
    pub fn end_hold(&mut self, lock: Lock<'_>, token: Option<Token>) {
        let Some(token) = token.filter(|_| !self.watches.is_empty()) else {
            return;
        };
        let keys: Vec<WatchKey> = self
            .watches
            .range(all_of(lock, token))
            .map(|(key, _)| key.clone())
            .collect();
        for key in keys {
            self.end(key);
        }
    }

    /// Stops renewing the leases of a closed connection. Removes up to `steps` stopped watches now, and leaves the rest
    /// to [`forget_gone`](Self::forget_gone).
    pub fn client_gone(&mut self, client: ClientId, steps: usize) {
        self.gone.extend(self.clients.remove_entry(&client));
        self.forget_gone(steps);
    }

    /// Whether clean-up is pending: watches to remove, or connections to close.
    pub fn has_gone(&self) -> bool {
        !self.gone.is_empty() || !self.abandoned.is_empty()
    }

    /// Removes up to `steps` watches that have stopped because their connection closed or the server was demoted.
    pub fn forget_gone(&mut self, mut steps: usize) {
        while steps > 0
            && let Some((client, holds)) = self.gone.last_mut()
        {
            let client = *client;
            if let Some((lock, token)) = holds.pop_first() {
                steps -= 1;
                self.end((lock, token, client));
            } else {
                self.gone.pop();
            }
        }
    }

    /// Stops all renewals after a demotion to replica, and schedules every connection that has a watch to be closed.
    pub fn abandon_all(&mut self) {
        self.abandoned.extend(self.clients.keys());
        self.gone.extend(self.clients.drain());
    }

    /// The next connection to close after [`abandon_all`](Self::abandon_all).
    pub fn take_abandoned(&mut self) -> Option<ClientId> {
        self.abandoned.pop()
    }

    /// The open connections that watch a hold.
    pub fn watchers(&self, lock: Lock<'_>, token: Token) -> Vec<ClientId> {
        let watches = self.watches.range(all_of(lock, token));
        watches
            .map(|((_, _, client), _)| *client)
            .filter(|client| self.clients.contains_key(client))
            .collect()
    }

    /// Ends one watch.
    fn end(&mut self, key: WatchKey) {
        let Some(watch) = self.watches.remove(&key) else {
            return;
        };
        watch.user.watches.update(|watches| watches - 1);
        watch.user.renewals.update(|sum| sum - watch.cost());
        let (lock, token, client) = key.clone();
        if let Some(holds) = self.clients.get_mut(&client) {
            holds.remove(&(lock, token));
            if holds.is_empty() {
                self.clients.remove(&client);
            }
        }
        self.due.remove(&(watch.due, key));
    }

    /// When the next renewal is due, or `None` if there are no watches.
    pub fn next_due(&self) -> Option<MonotonicMillis> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Returns one watch that is due at `now`. Removes the watch if it has ended. Otherwise caps its TTL at `max_ttl`,
    /// and schedules its next renewal.
    pub fn take_due(
        &mut self,
        now: MonotonicMillis,
        max_ttl: MaxTtl,
    ) -> Option<(LockName, Watch, Due)> {
        let (due, key) = self.due.first()?;
        if *due > now {
            return None;
        }
        let key = key.clone();
        let watch = self.watches.get_mut(&key)?;
        let end = if !self.clients.contains_key(&key.2) {
            Some(Due::Gone)
        } else if watch.until <= now {
            Some(Due::End)
        } else {
            None
        };
        if let Some(end) = end {
            let watch = watch.clone();
            self.end(key.clone());
            return Some((key.0, watch, end));
        }
        self.due.remove(&(watch.due, key.clone()));
        let before = watch.cost();
        watch.ttl = max_ttl.clamp(watch.ttl);
        watch
            .user
            .renewals
            .update(|sum| sum + watch.cost() - before);
        let as_due = watch.clone();
        watch.due = next_due(watch.ttl, now);
        watch.is_retry = false;
        self.due.insert((watch.due, key.clone()));
        Some((key.0, as_due, Due::Renewal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Owner;
    use crate::rules::{Hold, Share, Shares};
    use crate::users::Users;
    use proptest::prelude::*;

    fn lock(number: u8) -> LockName {
        LockName {
            db: 0,
            key: [number].as_slice().into(),
        }
    }

    fn token() -> Token {
        Token::new(1).expect("in range")
    }

    fn watch(ttl: i64) -> Watch {
        let owner = Owner::new(b"o").expect("in range");
        let ttl = Ttl::from_millis(ttl).expect("in range");
        Watch::new(
            owner.into(),
            token(),
            ttl,
            Permits::ONE,
            Users::default().named(b"u"),
        )
    }

    fn table(max_hold_ms: u64) -> WatchTable {
        WatchTable {
            limits: WatchLimits {
                per_client: 2,
                per_user: 3,
                renewals_per_user: 100_000,
                min_ttl_ms: 10,
                max_hold_ms,
            },
            ..WatchTable::default()
        }
    }

    fn hold(owner: &[u8], token: u64, deadline: Option<i64>) -> Hold<'_> {
        let mut hold = Hold::of_string(owner, deadline.map(Deadline));
        hold.layout = crate::rules::Layout::Module {
            token: Token::new(token).expect("in range"),
            request: None,
        };
        hold
    }

    #[test]
    fn renew_extends_a_hold_only_if_owner_and_token_match() {
        let watch = watch(30);
        let now = UnixMillis(100);
        let outcome = |hold: Option<Hold<'_>>| {
            watch.renew(&hold.map_or(LockState::Free, LockState::Exclusive), now)
        };
        assert_eq!(
            outcome(Some(hold(b"o", 1, Some(110)))),
            Ok(Some(Deadline(130)))
        );
        assert_eq!(outcome(Some(hold(b"o", 1, Some(130)))), Ok(None));
        assert_eq!(outcome(Some(hold(b"o", 1, Some(500)))), Ok(None));
        assert_eq!(outcome(Some(hold(b"o", 1, None))), Ok(None));
        assert_eq!(outcome(Some(hold(b"o", 2, Some(110)))), Err(Lost));
        assert_eq!(outcome(Some(hold(b"p", 1, Some(110)))), Err(Lost));
        assert_eq!(
            outcome(Some(Hold::of_string(b"o", Some(Deadline(110))))),
            Err(Lost)
        );
        assert_eq!(outcome(None), Err(Lost));
    }

    #[test]
    fn renew_extends_a_share_only_if_the_token_matches() {
        let watch = watch(30);
        let outcome = |token: u64, deadline: i64| {
            let state = LockState::Shared(Shares {
                own: Some(Share {
                    permits: Permits::ONE,
                    token: Token::new(token),
                    deadline: Deadline(deadline),
                    is_repeated: false,
                }),
                count: None,
                next_expiry: Deadline(deadline),
                highest: None,
            });
            watch.renew(&state, UnixMillis(100))
        };
        assert_eq!(outcome(1, 110), Ok(Some(Deadline(130))));
        assert_eq!(outcome(1, 130), Ok(None));
        assert_eq!(outcome(2, 110), Err(Lost));
        assert_eq!(outcome(0, 110), Err(Lost));
    }

    #[test]
    fn watch_ends_after_max_hold_ms() {
        let mut table = table(25);
        table.watch(lock(1), ClientId(1), watch(30), MonotonicMillis(0));
        let mut at = |now| {
            let due = table
                .take_due(MonotonicMillis(now), MaxTtl::default())
                .map(|(_, _, due)| due);
            assert!(
                table
                    .take_due(MonotonicMillis(now), MaxTtl::default())
                    .is_none()
            );
            due
        };
        assert_eq!(at(9), None);
        assert_eq!(at(10), Some(Due::Renewal));
        assert_eq!(at(20), Some(Due::Renewal));
        assert_eq!(at(30), Some(Due::End));
        assert!(table.is_empty());
        assert_eq!(table.next_due(), None);
    }

    #[test]
    fn check_room_enforces_max_watches_per_client_and_per_user() {
        let mut table = table(1_000);
        let user = Users::default().named(b"u");
        let ttl = |ms| Ttl::from_millis(ms).expect("in range");
        let add = |table: &mut WatchTable, number, client| {
            let watch = Watch {
                user: Rc::clone(&user),
                ..watch(30)
            };
            table.watch(lock(number), ClientId(client), watch, MonotonicMillis(0));
        };
        add(&mut table, 1, 1);
        let others = [lock(8), lock(9)];
        let others = [others[0].as_lock(), others[1].as_lock()];
        let room = |table: &WatchTable, client, ms, more| {
            table.check_room(ClientId(client), &user, ttl(ms), &others[..more])
        };
        assert_eq!(room(&table, 1, 9, 1), Err(Refusal::WatchTooShort(10)));
        assert_eq!(room(&table, 1, 10, 1), Ok(()));
        let full = |of| Err(Refusal::TooManyWatches(of));
        assert_eq!(room(&table, 1, 10, 2), full("lock.max-watches-per-client"));
        assert_eq!(room(&table, 2, 10, 2), Ok(()));
        add(&mut table, 2, 2);
        assert_eq!(room(&table, 3, 10, 2), full("lock.max-watches-per-user"));
        table.client_gone(ClientId(1), 1);
        assert_eq!(room(&table, 3, 10, 2), Ok(()));
        add(&mut table, 3, 3);
        assert_eq!(room(&table, 4, 10, 2), full("lock.max-watches-per-user"));
        table.abandon_all();
        table.forget_gone(10);
        assert_eq!(room(&table, 4, 10, 2), Ok(()));
    }

    #[test]
    fn renewal_limit_admits_500_leases_with_1000_permits_each_and_is_freed_on_disconnect() {
        let mut table = table(10_000);
        let (user, client) = (Users::default().named(b"u"), ClientId(1));
        let permits = Permits::new(1_000).expect("in range");
        let share = |token| Watch {
            token: Token::new(token).expect("in range"),
            permits,
            user: Rc::clone(&user),
            ..watch(3_000)
        };
        let check = |table: &WatchTable, token| {
            table.check_share(
                client,
                &user,
                Ttl::clamped(3_000),
                permits,
                lock(1).as_lock(),
                token,
            )
        };
        for token in 1..=500 {
            assert_eq!(check(&table, None), Ok(()), "{token}");
            table.watch(lock(1), client, share(token), MonotonicMillis(0));
        }
        assert!(check(&table, None).is_err());
        assert_eq!(check(&table, Token::new(7)), Ok(()));

        let before = user.renewals.get();
        let mut max_ttl = MaxTtl::default();
        max_ttl.set(1_500, MonotonicMillis(0));
        while table.take_due(MonotonicMillis(1_000), max_ttl).is_some() {}
        assert_eq!(user.renewals.get(), 2 * before);
        table.client_gone(client, 500);
        assert_eq!(user.renewals.get(), 0);
    }

    #[test]
    fn watches_of_a_closed_connection_are_removed_in_batches() {
        let mut table = table(1_000);
        for number in 0..5 {
            table.watch(lock(number), ClientId(1), watch(30), MonotonicMillis(0));
        }
        table.client_gone(ClientId(1), 2);
        assert_eq!((table.len(), table.has_gone()), (3, true));
        table.forget_gone(4);
        assert_eq!((table.len(), table.has_gone()), (0, false));
    }

    #[test]
    fn in_db_lists_the_watches_of_one_database_sorted_by_key() {
        let mut table = WatchTable::default();
        let mut begin = |db, key: &[u8], client| {
            let lock = LockName {
                db,
                key: key.into(),
            };
            table.watch(lock, ClientId(client), watch(30), MonotonicMillis(0));
        };
        begin(0, b"b", 1);
        begin(0, b"", 2);
        begin(0, b"b", 0);
        begin(1, b"", 3);
        begin(-1, b"z", 4);
        let shown = |db| -> Vec<_> {
            let watches = table.in_db(db);
            watches
                .map(|(key, client, _)| (key.to_vec(), client.0))
                .collect()
        };
        assert_eq!(
            shown(0),
            [(b"".to_vec(), 2), (b"b".to_vec(), 0), (b"b".to_vec(), 1)]
        );
        assert_eq!(shown(1), [(b"".to_vec(), 3)]);
        assert_eq!(shown(2), []);
    }

    #[test]
    fn a_shorter_lease_is_renewed_sooner() {
        let mut table = table(10_000);
        table.watch(lock(1), ClientId(1), watch(3_000), MonotonicMillis(0));
        table.watch(lock(2), ClientId(1), watch(3_000), MonotonicMillis(0));
        table.note_lease(lock(1).as_lock(), token(), 300, MonotonicMillis(50));
        assert_eq!(table.next_due(), Some(MonotonicMillis(150)));
        table.note_lease(lock(1).as_lock(), token(), 9_000, MonotonicMillis(50));
        assert_eq!(table.next_due(), Some(MonotonicMillis(150)));
        let due = table.take_due(MonotonicMillis(150), MaxTtl::default());
        assert_eq!(due.map(|(found, ..)| found), Some(lock(1)));
        assert!(
            table
                .take_due(MonotonicMillis(150), MaxTtl::default())
                .is_none()
        );
    }

    proptest! {
        #[test]
        fn renewal_is_due_after_a_third_of_the_ttl(ttl in 1..100_000i64, now in 0..1_000_000u64) {
            let ttl_ms = Ttl::from_millis(ttl).expect("in range");
            let due = next_due(ttl_ms, MonotonicMillis(now)).0;
            let third = (ttl.unsigned_abs() / 3).max(1);
            prop_assert_eq!(due, now + third);
        }

        /// Compares the table with a plain list of `(lock, connection, next renewal, TTL)`.
        #[test]
        fn watch_table_matches_a_plain_list_on_random_operations(
            ops in prop::collection::vec((0..5u8, 0..4u8, 0..4u64, 1..60i64), 1..60),
        ) {
            let mut table = table(1_000_000);
            let mut list: Vec<(u8, u64, u64, i64)> = Vec::new();
            let mut now = 0;
            for (op, number, client, ttl) in ops {
                match op {
                    0 | 1 => {
                        let now = MonotonicMillis(now);
                        table.watch(lock(number), ClientId(client), watch(ttl), now);
                        list.retain(|entry| (entry.0, entry.1) != (number, client));
                        let ttl_ms = Ttl::from_millis(ttl).expect("in range");
                        list.push((number, client, next_due(ttl_ms, now).0, ttl));
                    }
                    2 => {
                        table.end_hold(lock(number).as_lock(), Some(token()));
                        list.retain(|entry| entry.0 != number);
                    }
                    3 => {
                        table.client_gone(ClientId(client), 1_000);
                        list.retain(|entry| entry.1 != client);
                    }
                    _ => now += ttl.unsigned_abs(),
                }
                let mut taken: Vec<u8> = Vec::new();
                while let Some((lock, ..)) = table.take_due(MonotonicMillis(now), MaxTtl::default()) {
                    taken.push(lock.key[0]);
                }
                let mut expected = Vec::new();
                for entry in list.iter_mut().filter(|entry| entry.2 <= now) {
                    expected.push(entry.0);
                    let ttl_ms = Ttl::from_millis(entry.3).expect("in range");
                    entry.2 = next_due(ttl_ms, MonotonicMillis(now)).0;
                }
                taken.sort_unstable();
                expected.sort_unstable();
                prop_assert_eq!(taken, expected);
                prop_assert_eq!(table.len(), list.len());
                prop_assert_eq!(
                    table.next_due(),
                    list.iter().map(|entry| MonotonicMillis(entry.2)).min()
                );
            }
            for client in 0..4 {
                table.client_gone(ClientId(client), 1_000);
            }
            prop_assert!(table.watches.is_empty() && table.due.is_empty() && table.clients.is_empty());
        }
    }
}
