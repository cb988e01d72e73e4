//! Runs watchdog renewals, and handles the leases that cannot be renewed.

use super::{Engine, SLICE};
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::{Lock, LockName};
use crate::queue::Client;
use crate::rules::Requester;
use crate::time::Now;
use crate::watchdog::{DueAction, HoldLost, Watch};
use std::iter;

const WRITES_REFUSED: &str = "the server refuses writes";

/// After the server has stalled, how long the watchdog waits for the replicas to confirm that they still follow this
/// primary. That usually takes up to two ticks of the server's cron. See `retry_delay_ms` for when this limit applies.
const CONFIRMATION_MS: u64 = 500;

/// The interval between renewal attempts while the watchdog waits for the replicas after a stall (see
/// `CONFIRMATION_MS`). It is also a safety margin: the watchdog waits only if the lease outlasts the wait by at least
/// this long.
const RETRY_MS: u64 = 100;

impl<C: Client> Engine<C> {
    /// Renews one batch of the `WATCHDOG` leases that are due. If an owner no longer holds its lock, the watch ends,
    /// and the lock is not reacquired. Also does a batch of the clean-up that follows a disconnect or a demotion.
    pub(super) fn renew_watched(&mut self, keys: &mut impl Keyspace, now: Now) {
        for client in iter::from_fn(|| self.watches.take_client_to_close()).take(SLICE) {
            keys.disconnect(client, "this server is a replica now");
        }
        // Cleaning up closed connections has its own budget, so that it cannot starve renewals.
        self.watches.remove_stopped(SLICE);
        self.steps_left = SLICE;
        while self.steps_left > 0 {
            self.steps_left -= 1;
            let monotonic = now.monotonic.as_millis();
            let Some((name, watch, due)) = self.watches.advance_next_due(monotonic, self.max_ttl)
            else {
                break;
            };
            match due {
                DueAction::Renewal => self.renew_one_watch(keys, &name, &watch, now),
                DueAction::MaxHoldReached => {
                    keys.report_watch_ended(
                        name.as_lock(),
                        watch.owner.as_owner(),
                        LockEvent::Unwatched,
                    );
                }
                DueAction::Stopped => {}
            }
        }
    }

    /// Renews one watched lease. Ends the watch if the owner no longer holds the lock, or if the server refuses writes
    /// and there is no time left to retry.
    fn renew_one_watch(
        &mut self,
        keys: &mut impl Keyspace,
        name: &LockName,
        watch: &Watch,
        now: Now,
    ) {
        let lock = name.as_lock();
        let owner = watch.owner.as_owner();
        let wall = now.wall.as_millis();
        self.gate.on_lease(watch.ttl);
        let accepts_writes =
            keys.accepts_writes(lock) && self.gate.check_renewal(watch.ttl, now).is_ok();
        // A key that was overwritten with another type also counts as a lost lock.
        let (renewal, deadline) =
            match keys.prune_and_read_state(lock, Requester::for_owner(owner), wall) {
                Ok(state) => {
                    self.charge_steps_for_permits(state.own_permits_or_one());
                    let deadline = state.hold_of(owner).and_then(|own| own.deadline);
                    (watch.renewed_deadline(&state, wall), deadline)
                }
                Err(_) => (Err(HoldLost), None),
            };
        match renewal {
            Ok(None) => {}
            Ok(Some(_)) if !accepts_writes => {
                let left = deadline.map_or(0, |end| end.left_ms(wall).unsigned_abs());
                if let Some(ms) = self.retry_delay_ms(watch, left, now) {
                    let monotonic = now.monotonic.as_millis();
                    self.watches
                        .schedule_retry(lock, watch.token, ms, monotonic);
                    self.on_lease_changed(keys, lock, None, deadline, now);
                    return;
                }
                self.disconnect_watchers(keys, lock, watch, WRITES_REFUSED);
                self.end_lost_watch(keys, lock, watch);
            }
            Ok(Some(deadline)) => {
                self.stats.watchdog_renewals += 1;
                keys.set_lease_deadline(lock, owner, deadline);
                self.on_lease_changed(keys, lock, None, Some(deadline), now);
            }
            Err(HoldLost) => {
                if !accepts_writes {
                    self.disconnect_watchers(keys, lock, watch, WRITES_REFUSED);
                } else if watch.lease_may_have_expired(now.monotonic.as_millis()) {
                    self.disconnect_watchers(keys, lock, watch, "a renewal came too late");
                } else if keys.redirection(lock).is_some() {
                    self.disconnect_watchers(keys, lock, watch, "a lock moved to another node");
                }
                self.end_lost_watch(keys, lock, watch);
            }
        }
    }

    /// Returns the delay in milliseconds before retrying a refused renewal, or `None` if the holder must be
    /// disconnected now.
    ///
    /// Retries normally stop when a third of the TTL is left, so that the holder has time to stop its work. If the
    /// server has just woken from a stall with less than that left, the lock can still be saved once the replicas
    /// respond. Retries then continue until `CONFIRMATION_MS` after the stall, provided that the lease lasts at least
    /// `RETRY_MS` longer.
    fn retry_delay_ms(&self, watch: &Watch, left_ms: u64, now: Now) -> Option<u64> {
        if left_ms > watch.ttl.millis() / 3 {
            return Some(left_ms / 3);
        }
        let wait_ms = CONFIRMATION_MS.saturating_sub(self.gate.ms_since_stall(now)?);
        let may_wait = self.gate.is_primary_role_unconfirmed(now) && left_ms >= wait_ms + RETRY_MS;
        (may_wait && wait_ms > 0).then_some(wait_ms.min(RETRY_MS))
    }

    fn end_lost_watch(&mut self, keys: &mut impl Keyspace, lock: Lock<'_>, watch: &Watch) {
        self.stats.lost_watches += 1;
        keys.report_watch_ended(lock, watch.owner.as_owner(), LockEvent::Lost);
        self.watches.end_watches_of_hold(lock, Some(watch.token));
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
            self.watches.stop_for_client(client, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::WaitResult;
    use crate::gate::Doubt;
    use crate::lease::{Deadline, Ttl};
    use crate::memory::MemoryKeyspace;
    use crate::models::gates;
    use crate::permits::Permits;
    use crate::record::Owner;
    use crate::rules::GrantWrite;
    use crate::time::{MonotonicMillis, UnixMicros};
    use crate::token::Token;
    use crate::watchdog::ClientId;

    const TTL: u64 = 6_000;
    const LOCK: Lock<'static> = Lock { db: 0, key: b"k" };

    #[derive(Debug)]
    enum Nobody {}

    impl Client for Nobody {
        type Handle = ();

        fn handle(&self) {}

        fn reply(self, _answer: WaitResult) {}
    }

    #[derive(Debug, PartialEq)]
    enum Fate {
        RenewedAt(u64),
        ClosedAt(u64),
    }
    use Fate::{ClosedAt, RenewedAt};

    fn at(ms: u64) -> Now {
        Now {
            wall: UnixMicros(ms * 1_000),
            monotonic: MonotonicMillis(ms).as_micros(),
        }
    }

    /// An engine with a watched lease that starts at time 0.
    fn watching(ttl_ms: u64) -> (Engine<Nobody>, MemoryKeyspace) {
        let (mut engine, mut keys) = (Engine::<Nobody>::default(), MemoryKeyspace::default());
        let owner = Owner::new(b"o").expect("in range");
        let (ttl, deadline) = (Ttl::clamped(ttl_ms), Deadline(ttl_ms.cast_signed()));
        keys.store_grant(
            LOCK,
            owner,
            None,
            Token::MIN,
            &GrantWrite::Share(deadline, Permits::ONE),
        );
        let user = engine.usage_per_user.get_or_insert(b"u");
        let watch = Watch::new(owner.into(), Token::MIN, ttl, Permits::ONE, user);
        engine.watches.limits.max_hold_ms = u64::MAX;
        (engine.watches).start(LOCK.into(), ClientId(1), watch, MonotonicMillis(0));
        (engine, keys)
    }

    /// Simulates a watched lease that starts at time 0, and returns when it was first renewed or its connection was
    /// closed. The primary runs only at the times in `runs`, in milliseconds. At `confirmed_at`, its replicas confirm
    /// that they still follow it.
    fn fate(runs: impl IntoIterator<Item = u64>, confirmed_at: u64) -> Option<Fate> {
        let (mut engine, mut keys) = watching(TTL);
        gates::strict_turn(&mut engine.gate, at(0));
        runs.into_iter().find_map(|ms| {
            // Renew before the heartbeat, because on a real server the module's timer can fire before the cron.
            engine.renew_watched(&mut keys, at(ms));
            gates::strict_turn(&mut engine.gate, at(ms));
            engine
                .gate
                .set_isolation_doubt((ms < confirmed_at).then_some(Doubt::Unconfirmed));
            let renewed = (engine.stats.watchdog_renewals > 0).then_some(RenewedAt(ms));
            renewed.or(keys.disconnected.first().map(|_| ClosedAt(ms)))
        })
    }

    #[test]
    fn watchdog_waits_for_replicas_after_a_stall_if_enough_lease_is_left() {
        for (wakes_at, confirmed_at, expected) in [
            (5_000, 5_150, RenewedAt(5_200)),
            (5_000, 5_499, RenewedAt(5_500)),
            (5_000, 5_500, ClosedAt(5_500)),
            (5_400, 5_850, RenewedAt(5_900)),
            (5_400, u64::MAX, ClosedAt(5_900)),
            (5_401, 5_402, ClosedAt(5_401)),
            (7_000, 7_001, ClosedAt(7_000)),
            // The server wakes with 3,000 ms of the lease left, which is over a third of the TTL. So the watchdog uses
            // its normal delay, a third of the remaining time, and retries at 4,000 ms.
            (3_000, 3_900, RenewedAt(4_000)),
            (3_000, u64::MAX, ClosedAt(4_000)),
        ] {
            let seen = fate(wakes_at..2 * TTL, confirmed_at);
            assert_eq!(seen, Some(expected), "{wakes_at}, {confirmed_at}");
        }
    }

    #[test]
    fn watchdog_renews_no_lease_above_the_cap_just_after_the_loss_of_a_replica() {
        for (ttl_ms, renewals) in [(60_000, 1), (60_003, 0)] {
            let ((mut engine, mut keys), now) = (watching(ttl_ms), at(ttl_ms / 3));
            gates::lose_replica(&mut engine.gate, now);
            engine.renew_watched(&mut keys, now);
            assert_eq!(
                (engine.stats.watchdog_renewals, keys.disconnected.len()),
                (renewals, 0)
            );
        }
    }

    #[test]
    fn watchdog_that_cannot_renew_disconnects_the_holder_in_the_last_third_of_the_lease() {
        assert_eq!(fate(0..TTL, u64::MAX), Some(ClosedAt(4_222)));
    }

    /// The holder is disconnected if its lease expires while the watchdog waits to retry a renewal.
    ///
    /// The server wakes from a stall at 5,000 ms, and the watchdog schedules a retry for 5,100 ms. The server stops
    /// again from 5,090 to 6,100 ms, too briefly to count as another stall. The lease expires at 6,000 ms, so the late
    /// retry must close the connection.
    #[test]
    fn watchdog_disconnects_the_holder_if_the_lease_expires_before_its_retry() {
        let runs = (5_000..5_090).chain(6_100..2 * TTL);
        assert_eq!(fate(runs, 5_050), Some(ClosedAt(6_100)));
    }
}
