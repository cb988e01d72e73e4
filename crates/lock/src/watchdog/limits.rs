//! Limits on watches, which bound the memory and the time that clients can make the watchdog use.

use super::{ClientId, Watch, WatchTable, renewals_per_1000_s, watch_keys_of_hold};
use crate::lease::Ttl;
use crate::name::{Lock, LockName};
use crate::permits::Permits;
use crate::refusal::Refusal;
use crate::token::Token;
use crate::users::User;
use std::collections::BTreeSet;

/// The maximum number of connections that may watch one hold. A release removes all of their watches in one step, so
/// this limit bounds its work.
const MAX_WATCHERS: usize = 100;

/// Limits on watches.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchLimits {
    /// The maximum number of watches per connection.
    pub per_client: u64,
    /// The maximum number of watches per ACL user.
    pub per_user: u64,
    /// The maximum number of renewals per second for one ACL user. A renewal of several permits counts as several.
    pub user_renewals_per_second: u64,
    /// The minimum TTL of a `WATCHDOG` request (`lock.watchdog-min-ttl`). The shorter a lease, the more often it has to
    /// be renewed.
    pub min_ttl_ms: u64,
    /// How long a watch lasts (`lock.watchdog-max-hold`). The time restarts if the connection asks for `WATCHDOG` on
    /// the same hold again.
    pub max_hold_ms: u64,
}

impl WatchTable {
    /// Fails if watching `locks` would take the connection or its user over the [`WatchLimits`]. Locks that the
    /// connection already watches are not counted twice. A share also needs
    /// [`check_rate_for_share`](Self::check_rate_for_share).
    pub fn check_limits_for_locks(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        locks: &[Lock<'_>],
    ) -> Result<(), Refusal> {
        let (mut more, mut replaced) = (0, 0);
        for lock in locks {
            match self.latest_watch(client, *lock) {
                Some(watch) if watch.user.name() == user.name() => {
                    replaced += watch.weighted_renewals_per_1000_s();
                }
                Some(_) => {}
                None => more += 1,
            }
        }
        self.check_ttl_and_watch_counts(client, user, ttl, more)?;
        self.check_renewal_rate(
            user,
            (renewals_per_1000_s(ttl) * locks.len() as u64).saturating_sub(replaced),
        )
    }

    /// Fails if watching a share would take the user over `lock.max-renewals-per-user`. `token` is that of the share,
    /// if it exists already. The connection's watches on other shares of the lock go on, and so make no room.
    pub fn check_rate_for_share(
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
            .map_or(0, Watch::weighted_renewals_per_1000_s);
        self.check_renewal_rate(
            user,
            permits
                .equivalent_single_permit_renewals(renewals_per_1000_s(ttl))
                .saturating_sub(replaced),
        )
    }

    /// Fails if adding `more` watches with this TTL and these permits would violate the [`WatchLimits`].
    pub fn check_limits_for_new_watches(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        permits: Permits,
        more: usize,
    ) -> Result<(), Refusal> {
        self.check_ttl_and_watch_counts(client, user, ttl, more)?;
        self.check_renewal_rate(
            user,
            permits.equivalent_single_permit_renewals(renewals_per_1000_s(ttl)) * more as u64,
        )
    }

    /// The connection's watch on `lock`. If it has several, returns the one with the highest token.
    fn latest_watch(&self, client: ClientId, lock: Lock<'_>) -> Option<&Watch> {
        let watched = self.by_client.get(&client)?;
        let name = LockName::from(lock);
        let holds = (name.clone(), Token::MIN)..=(name.clone(), Token::new(Token::MAX)?);
        let (_, token) = watched.range(holds).next_back()?;
        self.watches.get(&(name, *token, client))
    }

    fn check_renewal_rate(&self, user: &User, more: u64) -> Result<(), Refusal> {
        if more > 0
            && user.weighted_renewals_per_1000_s.get() + more
                > self.limits.user_renewals_per_second * 1_000
        {
            return Err(Refusal::TooManyWatches("lock.max-renewals-per-user"));
        }
        Ok(())
    }

    fn check_ttl_and_watch_counts(
        &self,
        client: ClientId,
        user: &User,
        ttl: Ttl,
        more: usize,
    ) -> Result<(), Refusal> {
        let own = self.by_client.get(&client).map_or(0, BTreeSet::len);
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
    pub fn check_watchers_per_hold(
        &self,
        lock: Lock<'_>,
        token: Token,
        client: ClientId,
    ) -> Result<(), Refusal> {
        let watchers = self
            .watches
            .range(watch_keys_of_hold(lock, token))
            .take(MAX_WATCHERS);
        let others = watchers.filter(|((_, _, watcher), _)| *watcher != client);
        if others.count() == MAX_WATCHERS {
            Err(Refusal::TooManyWatchers)
        } else {
            Ok(())
        }
    }
}
