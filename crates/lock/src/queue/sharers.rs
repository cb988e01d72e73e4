//! What the search for deadlocks has learnt about the holders of a shared lock.
//!
//! Only holders that wait themselves can be part of a cycle. Without this note, every request that joins the queue would
//! go through all holders or all waiters to find them.

use super::{Client, Ticket, WaitTable};
use crate::fence::Token;
use crate::name::LockName;
use crate::record::OwnerBuf;

/// The owners that hold a share of a lock and wait for some lock, as far as they have been looked for.
#[derive(Debug)]
pub(crate) struct WaitingSharers {
    /// Some may have released their shares since, or have stopped waiting.
    pub(crate) owners: Vec<OwnerBuf>,
    /// The first request that was not looked at.
    pub(crate) next: Ticket,
}

/// [`WaitingSharers`], and what must not have changed for it to be complete.
#[derive(Debug)]
pub(super) struct Note {
    sharers: WaitingSharers,
    /// A new holder has a higher token.
    highest: Option<Token>,
    /// A place that returns to its rank has an old ticket.
    returns: u64,
}

impl<C: Client> WaitTable<C> {
    /// Takes what is known of a lock whose highest token is this.
    pub(crate) fn take_sharers(&self, name: &LockName, highest: Option<Token>) -> WaitingSharers {
        let note = self
            .queue(name.as_lock())
            .and_then(|queue| queue.sharers.take());
        match note {
            Some(note) if note.highest == highest && note.returns == self.returns => note.sharers,
            _ => WaitingSharers {
                owners: Vec::new(),
                next: Ticket::FIRST,
            },
        }
    }

    /// Keeps it for as long as somebody waits for the lock.
    pub(crate) fn note_sharers(
        &self,
        name: &LockName,
        highest: Option<Token>,
        sharers: WaitingSharers,
    ) {
        if let Some(queue) = self.queue(name.as_lock()) {
            queue.sharers.replace(Some(Box::new(Note {
                sharers,
                highest,
                returns: self.returns,
            })));
        }
    }

    /// The ticket of the next request.
    pub(crate) fn end(&self) -> Ticket {
        Ticket(self.next_ticket)
    }

    /// At most how many requests wait from a ticket on.
    pub(crate) fn len_from(&self, first: Ticket) -> usize {
        usize::try_from(self.next_ticket - first.0).map_or(self.len(), |len| len.min(self.len()))
    }

    /// The owners of the requests from a ticket on.
    pub(crate) fn owners_from(&self, first: Ticket) -> impl Iterator<Item = (Ticket, &OwnerBuf)> {
        let waiters = self.waiters.range(first..);
        waiters.map(|(ticket, entry)| (*ticket, &entry.waiter.owner))
    }
}
