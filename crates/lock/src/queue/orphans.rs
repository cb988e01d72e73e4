//! Orphans: `QUEUE` waiters whose connection has closed.
//!
//! The client may have crashed, or only lost a connection. So it is prompted over Pub/Sub to retry, and the orphan is
//! dropped unless the retry arrives within a grace period, normally one second. While an orphan is first in its queue,
//! the lock is not handed over.
//!
//! All orphans of a connection share that grace period. A live client may need longer to retry thousands of requests,
//! so the period restarts whenever an orphan with the same `NOTIFY` channel is retried.
//!
//! Only waiters that opted in to [grant messages](crate::announcements) become orphans. Other waiters, such as those of
//! a script that reconnects for each request, stay queued for the duration given with `QUEUE`.

use super::Ticket;
use crate::time::MonotonicMillis;
use crate::watchdog::ClientId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// How long after a connection closes its waiters are prompted to retry. Without a delay, a client that closes its
/// connection after each request would retry in a busy loop.
const NOTIFY_AFTER_MS: u64 = 200;

/// How long a client has to retry after it was prompted to, before its waiters are dropped.
const GRACE_MS: u64 = 1_000;

/// The grace period that follows a write pause, such as `CLIENT PAUSE`. It is longer than `GRACE_MS`, because clients
/// may still be waiting out a timeout or back-off.
const GRACE_AFTER_PAUSE_MS: u64 = 3_000;

/// One step of work on closed connections.
pub(crate) enum OrphanStep {
    Notify(Ticket),
    /// The waiter must leave its queue, unless [`Orphans::postpone_drop`] extends its grace period.
    Drop(Ticket),
    /// A closed connection has no more waiters to notify, or no more to drop. The caller has nothing to do for this
    /// step.
    Advanced,
}

/// Tracks `QUEUE` waiters by connection, to drop those whose client has died.
#[derive(Debug, Default)]
pub struct Orphans {
    /// The waiters that become orphans if their connection closes.
    pub(super) tracked_tickets_by_client: BTreeSet<(ClientId, Ticket)>,
    closed_clients: BTreeSet<ClientId>,
    /// Closed connections in order of their notification time, each with the next ticket to notify.
    closed_clients_to_notify: VecDeque<(MonotonicMillis, ClientId, Ticket)>,
    closed_clients_to_drop: BTreeSet<(MonotonicMillis, ClientId)>,
    /// The `NOTIFY` channels of clients that have recently reconnected and retried a request. Each maps to the time
    /// until which that client's other waiters are kept.
    reconnected_channels: BTreeMap<Rc<[u8]>, MonotonicMillis>,
    /// The size of `reconnected_channels` after its expired entries were last removed. The next clean-up is due when
    /// the map has grown to more than twice this size.
    channel_count_after_cleanup: usize,
    /// No grace period ends before this time. `extend_grace_for_pause` sets it, since clients cannot retry while writes
    /// are paused.
    grace_until: MonotonicMillis,
}

impl Orphans {
    /// Whether any waiter is an [orphan](Orphans), or would become one if its connection closed.
    pub fn has_tracked_waiters(&self) -> bool {
        !self.tracked_tickets_by_client.is_empty()
    }

    /// Called when a connection closes. If that leaves [orphans](Orphans), schedules the messages that prompt their
    /// client to retry.
    pub fn connection_closed(&mut self, client: ClientId, now: MonotonicMillis) {
        if self.next_ticket_of_client(client, Ticket::FIRST).is_some()
            && self.closed_clients.insert(client)
        {
            let due = MonotonicMillis(now.0 + NOTIFY_AFTER_MS);
            self.closed_clients_to_notify
                .push_back((due, client, Ticket::FIRST));
        }
    }

    /// Extends the grace period of closed connections to at least `GRACE_AFTER_PAUSE_MS` from `now`, because their
    /// clients cannot retry while the server pauses writes.
    pub fn extend_grace_for_pause(&mut self, now: MonotonicMillis) {
        self.grace_until = MonotonicMillis(now.0 + GRACE_AFTER_PAUSE_MS);
    }

    /// Records that a client has retried a request after its connection closed. The client is evidently alive, so its
    /// other waiters on `channel` get another `GRACE_MS` to be retried.
    pub(crate) fn record_reconnect(&mut self, channel: Rc<[u8]>, now: MonotonicMillis) {
        if self.reconnected_channels.len() > 2 * self.channel_count_after_cleanup {
            self.reconnected_channels.retain(|_, until| *until > now);
            self.channel_count_after_cleanup = self.reconnected_channels.len();
        }
        self.reconnected_channels
            .insert(channel, MonotonicMillis(now.0 + GRACE_MS));
    }

    /// Postpones dropping the waiters of the first connection in `closed_clients_to_drop`, if their client has recently
    /// retried another request with the same `channel`. Returns whether the drop was postponed.
    pub(crate) fn postpone_drop(&mut self, channel: &[u8], now: MonotonicMillis) -> bool {
        if let Some(&until) = self.reconnected_channels.get(channel)
            && until > now
            && let Some((_, client)) = self.closed_clients_to_drop.pop_first()
        {
            self.closed_clients_to_drop.insert((until, client));
            return true;
        }
        false
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.closed_clients.is_empty()
    }

    pub(crate) fn is_connection_closed(&self, client: ClientId) -> bool {
        self.closed_clients.contains(&client)
    }

    pub(super) fn next_due(&self) -> Option<MonotonicMillis> {
        let notify = self.closed_clients_to_notify.front().map(|(due, ..)| *due);
        let drop = self
            .closed_clients_to_drop
            .first()
            .map(|(due, _)| self.grace_until.max(*due));
        notify.into_iter().chain(drop).min()
    }

    /// Returns the next action that is due for the waiters of closed connections, or `None` if nothing is due at `now`.
    pub(crate) fn next_step(&mut self, now: MonotonicMillis) -> Option<OrphanStep> {
        if let Some(&(due, client, from)) = self.closed_clients_to_notify.front()
            && due <= now
        {
            self.closed_clients_to_notify.pop_front();
            if let Some(ticket) = self.next_ticket_of_client(client, from) {
                self.closed_clients_to_notify
                    .push_front((due, client, Ticket(ticket.0 + 1)));
                return Some(OrphanStep::Notify(ticket));
            }
            self.closed_clients_to_drop
                .insert((MonotonicMillis(now.0 + GRACE_MS), client));
            return Some(OrphanStep::Advanced);
        }
        let &(due, client) = self.closed_clients_to_drop.first()?;
        if self.grace_until.max(due) > now {
            return None;
        }
        if let Some(ticket) = self.next_ticket_of_client(client, Ticket::FIRST) {
            return Some(OrphanStep::Drop(ticket));
        }
        self.closed_clients_to_drop.pop_first();
        self.closed_clients.remove(&client);
        Some(OrphanStep::Advanced)
    }

    fn next_ticket_of_client(&self, client: ClientId, from: Ticket) -> Option<Ticket> {
        let mut places = self
            .tracked_tickets_by_client
            .range((client, from)..=(client, Ticket::LAST));
        places.next().map(|(_, ticket)| *ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs all due steps. Returns the notified tickets and the dropped tickets.
    fn run(orphans: &mut Orphans, now: u64) -> [Vec<u64>; 2] {
        let (mut notified, mut dropped) = (Vec::new(), Vec::new());
        while let Some(step) = orphans.next_step(MonotonicMillis(now)) {
            match step {
                OrphanStep::Notify(ticket) => notified.push(ticket.0),
                OrphanStep::Drop(ticket) => {
                    orphans
                        .tracked_tickets_by_client
                        .retain(|(_, other)| *other != ticket);
                    dropped.push(ticket.0);
                }
                OrphanStep::Advanced => {}
            }
        }
        [notified, dropped]
    }

    #[test]
    fn reconnecting_client_does_not_delay_dropping_the_waiters_of_another() {
        let mut orphans = Orphans::default();
        for number in [1, 2] {
            orphans
                .tracked_tickets_by_client
                .insert((ClientId(number), Ticket(number)));
            orphans.connection_closed(ClientId(number), MonotonicMillis(0));
        }
        run(&mut orphans, 200);
        orphans.record_reconnect(Rc::from(&b"slow"[..]), MonotonicMillis(900));
        assert!(orphans.postpone_drop(b"slow", MonotonicMillis(1_200)));
        assert!(!orphans.postpone_drop(b"dead", MonotonicMillis(1_200)));
        assert_eq!(run(&mut orphans, 1_200), [vec![], vec![2]]);
        assert_eq!(orphans.next_due(), Some(MonotonicMillis(1_900)));
        assert!(!orphans.postpone_drop(b"slow", MonotonicMillis(1_900)));
        assert_eq!(run(&mut orphans, 1_900), [vec![], vec![1]]);
    }

    #[test]
    fn waiters_of_closed_connections_are_dropped_after_a_second_or_later_if_writes_pause() {
        for (pause, end) in [(None, 1_200), (Some(1_100), 4_100)] {
            let mut orphans = Orphans::default();
            for (client, ticket) in [(1, 0), (1, 3), (2, 1), (3, 2)] {
                orphans
                    .tracked_tickets_by_client
                    .insert((ClientId(client), Ticket(ticket)));
            }
            for client in [1, 2, 4] {
                orphans.connection_closed(ClientId(client), MonotonicMillis(0));
            }
            assert!(run(&mut orphans, 199).concat().is_empty());
            assert_eq!(run(&mut orphans, 200), [vec![0, 3, 1], vec![]]);
            if let Some(pause) = pause {
                orphans.extend_grace_for_pause(MonotonicMillis(pause));
            }
            assert_eq!(orphans.next_due(), Some(MonotonicMillis(end)));
            assert!(run(&mut orphans, end - 1).concat().is_empty());
            assert_eq!(run(&mut orphans, end), [vec![], vec![0, 3, 1]]);
            assert!(orphans.is_empty() && orphans.next_due().is_none());
        }
    }
}
