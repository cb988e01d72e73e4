//! Renewals by the watchdog, and closing the connections for which it cannot renew.

use super::{Engine, SLICE};
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::{Lock, LockName};
use crate::queue::Client;
use crate::rules::Asker;
use crate::time::Now;
use crate::watchdog::{Due, Lost, Watch};
use std::iter;

const WRITES_REFUSED: &str = "the server refuses writes";

impl<C: Client> Engine<C> {
    /// Renews the leases that are due. A hold that is gone is not taken back: its watch ends.
    pub(super) fn renew_watched(&mut self, keys: &mut impl Keyspace, now: Now) {
        for client in iter::from_fn(|| self.watches.take_abandoned()).take(SLICE) {
            keys.disconnect(client, "this server is a replica now");
        }
        // Those who have left many watches behind take no time from those who are there.
        self.watches.forget_gone(SLICE);
        for _ in 0..SLICE {
            let steady = now.steady.as_millis();
            let Some((name, watch, due)) = self.watches.take_due(steady, self.max_ttl) else {
                break;
            };
            match due {
                Due::Renewal => self.renew_one(keys, &name, &watch, now),
                Due::End => {
                    keys.watch_ended(name.as_lock(), watch.owner.as_owner(), LockEvent::Unwatched);
                }
                Due::Gone => {}
            }
        }
    }

    /// Renews one lease, or finds that it is lost. While the server refuses writes the lease runs on, and the
    /// next attempt comes after a third of what is left of it. The last third of the ttl is the holder's, to stop in.
    fn renew_one(&mut self, keys: &mut impl Keyspace, name: &LockName, watch: &Watch, now: Now) {
        let lock = name.as_lock();
        let owner = watch.owner.as_owner();
        let wall = now.wall.as_millis();
        let accepts_writes = keys.accepts_writes(lock) && !self.quiet.is_unconfirmed(now);
        // What is no lock any more is a lost lock too.
        let (renewal, deadline) = match keys.state(lock, Asker::of(owner), wall) {
            Ok(state) => (
                watch.renew(&state, wall),
                state.own(owner).and_then(|own| own.deadline),
            ),
            Err(_) => (Err(Lost), None),
        };
        match renewal {
            Ok(None) => {}
            Ok(Some(_)) if !accepts_writes => {
                let left = deadline.map_or(0, |end| end.left(wall).unsigned_abs());
                if left > watch.ttl.millis() / 3 {
                    self.lease_changed(keys, lock, Some(watch.token), deadline, now);
                    return;
                }
                self.disconnect_watchers(keys, lock, watch, WRITES_REFUSED);
                self.lose(keys, lock, watch);
            }
            Ok(Some(deadline)) => {
                self.stats.watchdog_renewals += 1;
                keys.renew(lock, owner, deadline);
                self.lease_changed(keys, lock, None, Some(deadline), now);
            }
            Err(Lost) => {
                if !accepts_writes {
                    self.disconnect_watchers(keys, lock, watch, WRITES_REFUSED);
                } else if watch.is_overdue(now.steady.as_millis()) {
                    self.disconnect_watchers(keys, lock, watch, "a renewal came too late");
                } else if keys.redirection(lock).is_some() {
                    self.disconnect_watchers(keys, lock, watch, "a lock moved to another node");
                }
                self.lose(keys, lock, watch);
            }
        }
    }

    fn lose(&mut self, keys: &mut impl Keyspace, lock: Lock<'_>, watch: &Watch) {
        self.stats.lost += 1;
        keys.watch_ended(lock, watch.owner.as_owner(), LockEvent::Lost);
        self.watches.end_hold(lock, Some(watch.token));
    }

    fn disconnect_watchers(
        &mut self,
        keys: &mut impl Keyspace,
        lock: Lock<'_>,
        watch: &Watch,
        reason: &str,
    ) {
        for client in self.watches.watchers(lock, watch.token) {
            keys.disconnect(client, reason);
            self.watches.client_gone(client, 0);
        }
    }
}
