//! A cache for the deadlock search: which holders of a shared lock are themselves waiting.
//!
//! The search can continue only through those holders. The cache saves it from scanning all holders or all waiters
//! each time it needs them.

use super::{Client, Ticket, WaitTable};
use crate::name::LockName;
use crate::record::OwnerBuf;
use crate::token::Token;

/// The holders of a shared lock that were found to be waiting for some lock.
#[derive(Debug)]
pub(crate) struct WaitingSharers {
    /// May include owners that have since released their share or stopped waiting.
    pub(crate) owners: Vec<OwnerBuf>,
    /// The first ticket that has not been scanned yet.
    pub(crate) first_unscanned_ticket: Ticket,
}

/// A cache entry, with the values that show whether it is still valid.
#[derive(Debug)]
pub(super) struct CachedWaitingSharers {
    sharers: WaitingSharers,
    /// The lock's highest token when this entry was cached. A new holder raises the token, which invalidates the entry.
    highest_token: Option<Token>,
    /// The value of `WaitTable::rejoin_count`, which counts the waiters that rejoined a queue, when this entry was
    /// cached.
    ///
    /// The entry is normally updated by scanning only the waiters with newer tickets (arrival numbers). A waiter that
    /// rejoins keeps its old ticket, so that scan would miss it. The entry is therefore discarded if the count has
    /// changed.
    rejoin_count: u64,
}

impl<C: Client> WaitTable<C> {
    /// Takes a lock's cache entry, or returns an empty one if it is missing or stale. `highest` is the lock's current
    /// highest token.
    pub(crate) fn take_cached_waiting_sharers(
        &self,
        name: &LockName,
        highest: Option<Token>,
    ) -> WaitingSharers {
        let note = self
            .queue(name.as_lock())
            .and_then(|queue| queue.waiting_sharers_cache.take());
        match note {
            Some(note)
                if note.highest_token == highest && note.rejoin_count == self.rejoin_count =>
            {
                note.sharers
            }
            _ => WaitingSharers {
                owners: Vec::new(),
                first_unscanned_ticket: Ticket::FIRST,
            },
        }
    }

    /// Caches `sharers` for the next deadlock search. Does nothing if the lock has no queue.
    pub(crate) fn cache_waiting_sharers(
        &self,
        name: &LockName,
        highest: Option<Token>,
        sharers: WaitingSharers,
    ) {
        if let Some(queue) = self.queue(name.as_lock()) {
            queue
                .waiting_sharers_cache
                .replace(Some(Box::new(CachedWaitingSharers {
                    sharers,
                    highest_token: highest,
                    rejoin_count: self.rejoin_count,
                })));
        }
    }

    /// The ticket for the next waiter that joins at the end of a queue.
    pub(crate) fn end_ticket(&self) -> Ticket {
        Ticket(self.next_ticket)
    }

    /// An upper bound on the number of waiters with ticket `first` or later.
    pub(crate) fn max_waiters_from_ticket(&self, first: Ticket) -> usize {
        usize::try_from(self.next_ticket - first.0).map_or(self.len(), |len| len.min(self.len()))
    }

    /// The tickets and owners of all waiters, starting at ticket `first`.
    pub(crate) fn waiting_owners_from_ticket(
        &self,
        first: Ticket,
    ) -> impl Iterator<Item = (Ticket, &OwnerBuf)> {
        let waiters = self.waiters.range(first..);
        waiters.map(|(ticket, entry)| (*ticket, &entry.waiter.owner))
    }
}
