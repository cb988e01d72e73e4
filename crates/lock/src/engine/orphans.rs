//! Handles [`QUEUE` waiters whose connection has closed](crate::queue::Orphans), called orphans. Only a waiter that has
//! opted in to [grant messages](crate::announcements) can become an orphan.

use super::deliver::prompt_retry;
use super::{Caller, Engine, SLICE};
use crate::keyspace::Keyspace;
use crate::name::Lock;
use crate::queue::{Client, OrphanStep, Ticket};
use crate::rules::Acquire;
use crate::time::{MonotonicMillis, Now};

impl<C: Client> Engine<C> {
    /// If this request retries an [orphaned](crate::queue::Orphans) `QUEUE` waiter, attaches that waiter to the
    /// caller's connection and schedules a recheck. The lock may have become free while the waiter had no connection.
    #[cold]
    pub(super) fn reattach_orphan(
        &mut self,
        lock: Lock<'_>,
        asked: &Acquire<'_>,
        caller: &impl Caller,
        now: MonotonicMillis,
    ) {
        if let Some(ticket) = self.find_kept_place_ticket(lock, asked)
            && let Some(waiter) = self.waits.waiter(ticket)
            && self.waits.is_orphan(waiter)
            && let Some(channel) = waiter.wait_state.opted_in_grant_channel().cloned()
        {
            self.waits.orphans.record_reconnect(channel, now);
            self.waits.move_to_client(ticket, caller.client_id());
            self.waits
                .schedule_immediate_recheck(self.waits.owned_name(lock));
        }
    }

    /// Handles one batch of `QUEUE` waiters whose connection has closed. Each is first prompted to retry, and may be
    /// dropped later if no retry arrives.
    pub(super) fn prompt_or_drop_orphans(&mut self, keys: &mut impl Keyspace, now: Now) {
        for _ in 0..SLICE {
            match self.waits.orphans.next_step(now.monotonic.as_millis()) {
                Some(OrphanStep::Notify(ticket)) => {
                    if let Some(waiter) = self.waits.waiter(ticket) {
                        prompt_retry(keys, waiter);
                    }
                }
                Some(OrphanStep::Drop(ticket)) => self.drop_orphan(ticket, now),
                Some(OrphanStep::Advanced) => {}
                None => return,
            }
        }
    }

    fn drop_orphan(&mut self, ticket: Ticket, now: Now) {
        if let Some(waiter) = self.waits.waiter(ticket)
            && let Some(channel) = waiter.wait_state.opted_in_grant_channel().cloned()
            && self
                .waits
                .orphans
                .postpone_drop(&channel, now.monotonic.as_millis())
        {
            return;
        }
        self.stats.timeouts += 1;
        if let Some(waiter) = self.waits.remove_and_schedule_rechecks(ticket) {
            self.monitor.record_wait_end(&waiter, None, now);
        }
    }
}
