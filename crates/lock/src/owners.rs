//! An index of waiters by owner.

use super::name::LockName;
use super::queue::Ticket;
use super::record::OwnerBuf;
use std::collections::BTreeSet;
use std::rc::Rc;

/// An index of waiters, sorted by owner. A waiter has one entry for each lock that it waits for.
#[derive(Debug, Default)]
pub(super) struct WaitersByOwner(BTreeSet<(OwnerBuf, LockName, Ticket)>);

impl WaitersByOwner {
    pub(super) fn insert(&mut self, owner: &OwnerBuf, lock: &LockName, ticket: Ticket) {
        self.0.insert((owner.clone(), lock.clone(), ticket));
    }

    pub(super) fn remove(&mut self, owner: &OwnerBuf, lock: &LockName, ticket: Ticket) {
        self.0.remove(&(owner.clone(), lock.clone(), ticket));
    }

    pub(super) fn queue_entry_count(&self) -> usize {
        self.0.len()
    }

    /// The locks that `owner` waits for, each with the waiter's ticket.
    pub(super) fn waits_of(&self, owner: &OwnerBuf) -> impl Iterator<Item = (&LockName, Ticket)> {
        let first_lock = LockName {
            db: 0,
            key: Rc::from([]),
        };
        self.0
            .range((owner.clone(), first_lock, Ticket::FIRST)..)
            .take_while(move |(other, ..)| other == owner)
            .map(|(_, lock, ticket)| (lock, *ticket))
    }

    /// The tickets of `owner`'s waiters for `lock`, in order of arrival.
    pub(super) fn tickets_of(&self, owner: &OwnerBuf, lock: &LockName) -> Vec<Ticket> {
        let place = |ticket| (owner.clone(), lock.clone(), ticket);
        let places = self.0.range(place(Ticket::FIRST)..=place(Ticket::LAST));
        places.map(|(.., ticket)| *ticket).collect()
    }
}
