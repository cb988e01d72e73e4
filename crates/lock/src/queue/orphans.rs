//! Kept places whose connection has closed.
//!
//! The process may have died, or only lost a connection. So its places are notified, and dropped unless they ask again
//! within a second. Meanwhile they are granted nothing and nobody overtakes them. All places of a dead process share
//! that second. A live one may need longer for thousands of places, so the second starts anew whenever a place with
//! the same channel comes back.
//!
//! This is only for clients that [listen for grants](crate::announcements). A script that connects anew for each
//! request relies on its keep time.

use super::Ticket;
use crate::time::SteadyMillis;
use crate::watchdog::ClientId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// The delay before the notification. Without it, a client that closes its connection after each request would spin.
const NOTIFY_AFTER_MS: u64 = 200;

/// The time to ask again after the notification.
const GRACE_MS: u64 = 1_000;

/// The same after a write pause, which leaves clients in their timeouts and back-offs.
const GRACE_AFTER_PAUSE_MS: u64 = 3_000;

/// One step of work on closed connections.
pub(crate) enum OrphanStep {
    Notify(Ticket),
    /// The place has to leave its queue, unless it is [spared](Orphans::spare).
    Drop(Ticket),
    /// A connection has no more places for this phase.
    Advanced,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Orphans {
    /// The places that depend on a connection.
    pub(super) places: BTreeSet<(ClientId, Ticket)>,
    closed: BTreeSet<ClientId>,
    /// Closed connections in the order in which they are due, with the first ticket that was not notified yet.
    to_notify: VecDeque<(SteadyMillis, ClientId, Ticket)>,
    to_drop: BTreeSet<(SteadyMillis, ClientId)>,
    /// The channels of places that came back, and until when that spares their other places.
    returning: BTreeMap<Rc<[u8]>, SteadyMillis>,
    /// How many of them were left by the last clean-up.
    returning_kept: usize,
    /// Nothing is dropped before this.
    reprieve: SteadyMillis,
}

impl Orphans {
    /// Whether the end of a connection can matter.
    pub fn are_possible(&self) -> bool {
        !self.places.is_empty()
    }

    /// Notes the end of a connection.
    pub fn connection_closed(&mut self, client: ClientId, now: SteadyMillis) {
        if self.next_place(client, Ticket::FIRST).is_some() && self.closed.insert(client) {
            let due = SteadyMillis(now.0 + NOTIFY_AFTER_MS);
            self.to_notify.push_back((due, client, Ticket::FIRST));
        }
    }

    /// Notes that the server holds back writes now, so that nobody can ask again.
    pub fn writes_paused(&mut self, now: SteadyMillis) {
        self.reprieve = SteadyMillis(now.0 + GRACE_AFTER_PAUSE_MS);
    }

    /// Notes that a place of a closed connection was asked for again.
    pub(crate) fn came_back(&mut self, channel: Rc<[u8]>, now: SteadyMillis) {
        if self.returning.len() > 2 * self.returning_kept {
            self.returning.retain(|_, until| *until > now);
            self.returning_kept = self.returning.len();
        }
        self.returning
            .insert(channel, SteadyMillis(now.0 + GRACE_MS));
    }

    /// Puts off the connection whose places are being dropped, if places with this channel are still coming back.
    pub(crate) fn spare(&mut self, channel: &[u8], now: SteadyMillis) -> bool {
        if let Some(&until) = self.returning.get(channel)
            && until > now
            && let Some((_, client)) = self.to_drop.pop_first()
        {
            self.to_drop.insert((until, client));
            return true;
        }
        false
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.closed.is_empty()
    }

    pub(crate) fn is_closed(&self, client: ClientId) -> bool {
        self.closed.contains(&client)
    }

    pub(super) fn next_due(&self) -> Option<SteadyMillis> {
        let notify = self.to_notify.front().map(|(due, ..)| *due);
        let drop = self.to_drop.first().map(|(due, _)| self.reprieve.max(*due));
        notify.into_iter().chain(drop).min()
    }

    /// The next step that is due.
    pub(crate) fn step(&mut self, now: SteadyMillis) -> Option<OrphanStep> {
        if let Some(&(due, client, from)) = self.to_notify.front()
            && due <= now
        {
            self.to_notify.pop_front();
            if let Some(ticket) = self.next_place(client, from) {
                self.to_notify
                    .push_front((due, client, Ticket(ticket.0 + 1)));
                return Some(OrphanStep::Notify(ticket));
            }
            self.to_drop
                .insert((SteadyMillis(now.0 + GRACE_MS), client));
            return Some(OrphanStep::Advanced);
        }
        let &(due, client) = self.to_drop.first()?;
        if self.reprieve.max(due) > now {
            return None;
        }
        if let Some(ticket) = self.next_place(client, Ticket::FIRST) {
            return Some(OrphanStep::Drop(ticket));
        }
        self.to_drop.pop_first();
        self.closed.remove(&client);
        Some(OrphanStep::Advanced)
    }

    fn next_place(&self, client: ClientId, from: Ticket) -> Option<Ticket> {
        let mut places = self.places.range((client, from)..=(client, Ticket::LAST));
        places.next().map(|(_, ticket)| *ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Does what is due. Returns the tickets that were notified, and those that were dropped.
    fn run(orphans: &mut Orphans, now: u64) -> [Vec<u64>; 2] {
        let (mut notified, mut dropped) = (Vec::new(), Vec::new());
        while let Some(step) = orphans.step(SteadyMillis(now)) {
            match step {
                OrphanStep::Notify(ticket) => notified.push(ticket.0),
                OrphanStep::Drop(ticket) => {
                    orphans.places.retain(|(_, other)| *other != ticket);
                    dropped.push(ticket.0);
                }
                OrphanStep::Advanced => {}
            }
        }
        [notified, dropped]
    }

    #[test]
    fn a_process_that_is_coming_back_delays_no_other() {
        let mut orphans = Orphans::default();
        for number in [1, 2] {
            orphans.places.insert((ClientId(number), Ticket(number)));
            orphans.connection_closed(ClientId(number), SteadyMillis(0));
        }
        run(&mut orphans, 200);
        orphans.came_back(Rc::from(&b"slow"[..]), SteadyMillis(900));
        assert!(orphans.spare(b"slow", SteadyMillis(1_200)));
        assert!(!orphans.spare(b"dead", SteadyMillis(1_200)));
        assert_eq!(run(&mut orphans, 1_200), [vec![], vec![2]]);
        assert_eq!(orphans.next_due(), Some(SteadyMillis(1_900)));
        assert!(!orphans.spare(b"slow", SteadyMillis(1_900)));
        assert_eq!(run(&mut orphans, 1_900), [vec![], vec![1]]);
    }

    #[test]
    fn all_places_of_closed_connections_share_one_second_outside_of_pauses() {
        for (pause, end) in [(None, 1_200), (Some(1_100), 4_100)] {
            let mut orphans = Orphans::default();
            for (client, ticket) in [(1, 0), (1, 3), (2, 1), (3, 2)] {
                orphans.places.insert((ClientId(client), Ticket(ticket)));
            }
            for client in [1, 2, 4] {
                orphans.connection_closed(ClientId(client), SteadyMillis(0));
            }
            assert!(run(&mut orphans, 199).concat().is_empty());
            assert_eq!(run(&mut orphans, 200), [vec![0, 3, 1], vec![]]);
            if let Some(pause) = pause {
                orphans.writes_paused(SteadyMillis(pause));
            }
            assert_eq!(orphans.next_due(), Some(SteadyMillis(end)));
            assert!(run(&mut orphans, end - 1).concat().is_empty());
            assert_eq!(run(&mut orphans, end), [vec![], vec![0, 3, 1]]);
            assert!(orphans.is_empty() && orphans.next_due().is_none());
        }
    }
}
