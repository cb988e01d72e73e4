//! Grants to `QUEUE` waiters that their clients have not yet claimed by retrying.
//!
//! Such a grant has a provisional lease: the remaining keep time, capped at `lock.max-ttl`. The first claim replaces it
//! with the requested TTL. That may shorten the lease, which is safe only while no client relies on it. So a renewal, a
//! re-entry or a release removes the entry. An [announced](crate::announcements) lease has the requested TTL from the
//! start, and a claim never shortens it.
//!
//! A capped lease can expire before a polling client retries. The waiter's [`Rank`] is then kept here until the keep
//! time ends, so that the retry resumes its queue position.

use crate::fence::Token;
use crate::lease::Deadline;
use crate::name::Lock;
use crate::record::{Owner, RequestId};
use crate::time::MonotonicMillis;
use foldhash::quality::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

/// A waiter's queue position, saved so that a retry can resume it.
#[derive(Clone, Copy, Debug)]
pub struct Rank {
    /// The waiter's ticket number.
    pub(crate) number: u64,
    pub(crate) since: MonotonicMillis,
}

/// A hash of a lock, an owner and a request id. A collision could change the order of a queue, but grants nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PlaceId(u64);

/// One unclaimed grant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Provisional {
    /// The provisional deadline, or `None` if the grant was announced with its full lease.
    pub(crate) lease: Option<Deadline>,
    /// When the keep time ends.
    pub(crate) until: MonotonicMillis,
    /// The queue position to resume. Set only if the lease ends before the keep time does.
    pub(crate) capped: Option<(PlaceId, Rank)>,
}

/// All unclaimed grants, indexed by token, request and expiry.
#[derive(Debug, Default)]
pub(crate) struct Unclaimed {
    hasher: RandomState,
    grants: BTreeMap<Token, Provisional>,
    ranks: BTreeMap<PlaceId, Token>,
    ends: BTreeSet<(MonotonicMillis, Token)>,
}

impl Unclaimed {
    pub(crate) fn place_id(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
    ) -> PlaceId {
        PlaceId(
            self.hasher
                .hash_one((lock.db, lock.key, owner.bytes(), request)),
        )
    }

    pub(crate) fn insert(&mut self, token: Token, grant: Provisional, now: MonotonicMillis) {
        // Expire up to two entries per insert, so that the table cannot outgrow the periodic clean-up.
        self.expire(now, 2);
        self.remove(token);
        self.ends.insert((grant.until, token));
        self.ranks
            .extend(grant.capped.map(|(place, _)| (place, token)));
        self.grants.insert(token, grant);
    }

    /// Removes a grant's entry, once it is claimed, renewed, released or expired.
    pub(crate) fn remove(&mut self, token: Token) -> Option<Provisional> {
        let grant = self.grants.remove(&token)?;
        self.ends.remove(&(grant.until, token));
        if let Some((place, _)) = grant.capped
            && self.ranks.get(&place) == Some(&token)
        {
            self.ranks.remove(&place);
        }
        Some(grant)
    }

    /// Claims a grant. Returns true if `lease`, its current deadline, is still the provisional one and so may be
    /// shortened.
    pub(crate) fn claim(
        &mut self,
        token: Token,
        lease: Option<Deadline>,
        now: MonotonicMillis,
    ) -> bool {
        self.remove(token)
            .is_some_and(|grant| now < grant.until && lease.is_some() && grant.lease == lease)
    }

    /// Takes the saved queue position of a request, unless its keep time has expired.
    pub(crate) fn take_rank(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
        now: MonotonicMillis,
    ) -> Option<Rank> {
        if self.ranks.is_empty() {
            return None;
        }
        let token = self.ranks.remove(&self.place_id(lock, owner, request))?;
        let grant = self.grants.get(&token).filter(|grant| now < grant.until)?;
        grant.capped.map(|(_, rank)| rank)
    }

    /// Removes up to `count` entries whose keep time is over.
    pub(crate) fn expire(&mut self, now: MonotonicMillis, count: usize) {
        for _ in 0..count {
            match self.ends.first() {
                Some(&(until, token)) if until <= now => self.remove(token),
                _ => return,
            };
        }
    }
}
