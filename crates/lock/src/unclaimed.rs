//! Grants to kept places whose clients have not asked again yet.
//!
//! Such a grant has a provisional lease: what is left of the place's keep time, capped by the longest ttl. The first
//! claim replaces it by the ttl of the request. That may shorten it, which is safe only while no client was told of
//! the lease. So a renewal, a re-entry or a release removes the entry. An [announced](crate::announcements) lease is
//! the ttl of its request from the start, and is never shortened.
//!
//! A capped lease can expire before a polling client asks again. Its place then keeps its [`Rank`] here, outside of
//! the queue, until the keep time ends.

use crate::fence::Token;
use crate::lease::Deadline;
use crate::name::Lock;
use crate::record::{Owner, RequestId};
use crate::time::SteadyMillis;
use foldhash::quality::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

/// Where a request stands among all that wait.
#[derive(Clone, Copy, Debug)]
pub struct Rank {
    /// The number of its ticket.
    pub(crate) number: u64,
    pub(crate) since: SteadyMillis,
}

/// A hash of a lock, an owner and a request id. A collision could change the order of a queue, but grants nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PlaceId(u64);

/// One unclaimed grant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Provisional {
    /// `None` if it was announced.
    pub(crate) lease: Option<Deadline>,
    /// When the keep time ends.
    pub(crate) until: SteadyMillis,
    /// Set if the lease ends before that.
    pub(crate) capped: Option<(PlaceId, Rank)>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Unclaimed {
    hasher: RandomState,
    grants: BTreeMap<Token, Provisional>,
    ranks: BTreeMap<PlaceId, Token>,
    ends: BTreeSet<(SteadyMillis, Token)>,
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

    pub(crate) fn insert(&mut self, token: Token, grant: Provisional, now: SteadyMillis) {
        // More entries go than come, so the table cannot outgrow the periodic clean-up.
        self.expire(now, 2);
        self.remove(token);
        self.ends.insert((grant.until, token));
        self.ranks
            .extend(grant.capped.map(|(place, _)| (place, token)));
        self.grants.insert(token, grant);
    }

    /// Removes the entry of a grant that its owner has used.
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

    /// Claims a grant whose lease ends at `lease`. True if that is still the provisional one.
    pub(crate) fn claim(
        &mut self,
        token: Token,
        lease: Option<Deadline>,
        now: SteadyMillis,
    ) -> bool {
        self.remove(token)
            .is_some_and(|grant| now < grant.until && lease.is_some() && grant.lease == lease)
    }

    /// Returns the rank that a place kept, once.
    pub(crate) fn take_rank(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
        now: SteadyMillis,
    ) -> Option<Rank> {
        if self.ranks.is_empty() {
            return None;
        }
        let token = self.ranks.remove(&self.place_id(lock, owner, request))?;
        let grant = self.grants.get(&token).filter(|grant| now < grant.until)?;
        grant.capped.map(|(_, rank)| rank)
    }

    /// Removes up to `count` entries whose keep time is over.
    pub(crate) fn expire(&mut self, now: SteadyMillis, count: usize) {
        for _ in 0..count {
            match self.ends.first() {
                Some(&(until, token)) if until <= now => self.remove(token),
                _ => return,
            };
        }
    }
}
