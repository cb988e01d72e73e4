//! Grants to `QUEUE` waiters that their clients have not yet claimed by retrying.
//!
//! The client must retry within its keep time, which is the argument of `QUEUE`. Until then the grant has a provisional
//! lease: the remaining keep time, capped at `lock.max-ttl`. The first retry normally replaces that lease with the
//! requested TTL.
//!
//! The retry may thereby shorten the lease, which is safe only while no client relies on it. So a renewal, a re-entry
//! or a release removes the grant from this table. A grant that is [sent by Pub/Sub](crate::announcements) has the
//! requested TTL from the start, and a retry never shortens it.
//!
//! A lease that is shorter than the keep time can expire before the client retries. The waiter's [`Rank`] is therefore
//! kept here until the keep time ends, so that the retry gets its queue position back.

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
    /// The waiter's arrival number, by which the queue is ordered.
    pub(crate) number: u64,
    pub(crate) since: MonotonicMillis,
}

/// Identifies a `QUEUE` request by a hash of its lock, owner and request id. A collision could change the order of a
/// queue, but cannot give a lock two holders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PlaceId(u64);

/// A grant to a `QUEUE` waiter whose client has not yet retried to collect it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Provisional {
    /// The deadline of the provisional lease, which the client's retry replaces. `None` if a Pub/Sub message promised
    /// the client its full TTL.
    pub(crate) lease: Option<Deadline>,
    /// The time by which the client must retry. The entry expires then.
    pub(crate) until: MonotonicMillis,
    /// The request and its former queue position, which a retry gets back if the lease has already expired. Set only if
    /// the lease ends before `until`.
    pub(crate) capped: Option<(PlaceId, Rank)>,
}

/// The [`Provisional`] entries, indexed by token, request and expiry. A grant has an entry only if its client's retry
/// may shorten the lease, or may need its queue position back.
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
        // The periodic clean-up may fall behind under load, so each insert also removes up to two expired entries.
        self.expire(now, 2);
        self.remove(token);
        self.ends.insert((grant.until, token));
        self.ranks
            .extend(grant.capped.map(|(place, _)| (place, token)));
        self.grants.insert(token, grant);
    }

    /// Removes a grant's entry, so that a retry can no longer shorten the lease or get its queue position back.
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

    /// Removes a grant's entry because its client has retried. Returns whether the retry may shorten the lease. It may
    /// if the entry has not expired, and the lock's current deadline `lease` is still the provisional one.
    pub(crate) fn claim(
        &mut self,
        token: Token,
        lease: Option<Deadline>,
        now: MonotonicMillis,
    ) -> bool {
        self.remove(token)
            .is_some_and(|grant| now < grant.until && lease.is_some() && grant.lease == lease)
    }

    /// Takes the saved queue position of a request. Returns `None` if there is none, or if the client has retried too
    /// late.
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

    /// Removes up to `count` entries whose clients did not retry in time.
    pub(crate) fn expire(&mut self, now: MonotonicMillis, count: usize) {
        for _ in 0..count {
            match self.ends.first() {
                Some(&(until, token)) if until <= now => self.remove(token),
                _ => return,
            };
        }
    }
}
