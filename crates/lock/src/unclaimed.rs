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
//! A lease that is shorter than the keep time can expire before the client retries. The waiter's [`QueueRank`] is
//! therefore kept here until the keep time ends, so that the retry gets its queue position back.

use crate::lease::Deadline;
use crate::name::Lock;
use crate::record::{Owner, RequestId};
use crate::time::MonotonicMillis;
use crate::token::Token;
use foldhash::quality::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

/// A waiter's queue position, saved so that a retry can resume it.
#[derive(Clone, Copy, Debug)]
pub struct QueueRank {
    /// The waiter's arrival number, by which the queue is ordered.
    pub(crate) arrival_number: u64,
    pub(crate) queued_at: MonotonicMillis,
}

/// Identifies a `QUEUE` request by a hash of its lock, owner and request id. A collision could change the order of a
/// queue, but cannot give a lock two holders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestHash(u64);

/// A grant to a `QUEUE` waiter whose client has not yet retried to collect it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnclaimedGrant {
    /// The deadline of the provisional lease, which the client's retry replaces. `None` if a Pub/Sub message promised
    /// the client its full TTL.
    pub(crate) provisional_deadline: Option<Deadline>,
    /// The time by which the client must retry. The entry expires then.
    pub(crate) claim_by: MonotonicMillis,
    /// The request and its former queue position, which a retry gets back if the lease has already expired. Set only if
    /// the lease ends before `claim_by`.
    pub(crate) saved_rank: Option<(RequestHash, QueueRank)>,
}

/// The [`UnclaimedGrant`] entries, indexed by token, request and expiry. A grant has an entry only if its client's
/// retry may shorten the lease, or may need its queue position back.
#[derive(Debug, Default)]
pub(crate) struct UnclaimedGrants {
    hasher: RandomState,
    grants: BTreeMap<Token, UnclaimedGrant>,
    by_request: BTreeMap<RequestHash, Token>,
    by_expiry: BTreeSet<(MonotonicMillis, Token)>,
}

impl UnclaimedGrants {
    pub(crate) fn request_hash(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
    ) -> RequestHash {
        RequestHash(
            self.hasher
                .hash_one((lock.db, lock.key, owner.bytes(), request)),
        )
    }

    pub(crate) fn insert(&mut self, token: Token, grant: UnclaimedGrant, now: MonotonicMillis) {
        // The periodic clean-up may fall behind under load, so each insert also removes up to two expired entries.
        self.expire(now, 2);
        self.remove(token);
        self.by_expiry.insert((grant.claim_by, token));
        self.by_request
            .extend(grant.saved_rank.map(|(place, _)| (place, token)));
        self.grants.insert(token, grant);
    }

    /// Removes a grant's entry, so that a retry can no longer shorten the lease or get its queue position back.
    pub(crate) fn remove(&mut self, token: Token) -> Option<UnclaimedGrant> {
        let grant = self.grants.remove(&token)?;
        self.by_expiry.remove(&(grant.claim_by, token));
        if let Some((place, _)) = grant.saved_rank
            && self.by_request.get(&place) == Some(&token)
        {
            self.by_request.remove(&place);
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
        self.remove(token).is_some_and(|grant| {
            now < grant.claim_by && lease.is_some() && grant.provisional_deadline == lease
        })
    }

    /// Takes the saved queue position of a request. Returns `None` if there is none, or if the client has retried too
    /// late.
    pub(crate) fn take_rank(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
        now: MonotonicMillis,
    ) -> Option<QueueRank> {
        if self.by_request.is_empty() {
            return None;
        }
        let token = self
            .by_request
            .remove(&self.request_hash(lock, owner, request))?;
        let grant = self
            .grants
            .get(&token)
            .filter(|grant| now < grant.claim_by)?;
        grant.saved_rank.map(|(_, rank)| rank)
    }

    /// Removes up to `count` entries whose clients did not retry in time.
    pub(crate) fn expire(&mut self, now: MonotonicMillis, count: usize) {
        for _ in 0..count {
            match self.by_expiry.first() {
                Some(&(until, token)) if until <= now => self.remove(token),
                _ => return,
            };
        }
    }
}
