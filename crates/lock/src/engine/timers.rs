//! What is due because time has passed, or because somebody else changed a key.

use super::{Engine, SLICE};
use crate::delivery::Answer;
use crate::keyspace::{Keyspace, LockEvent};
use crate::name::LockName;
use crate::queue::{Client, TimedOut};
use crate::rules::Asker;
use crate::time::{Now, SteadyMillis};
use crate::wakeup::Wakeup;
use crate::watchdog::{Due, Lost, Watch};

impl<C: Client> Engine<C> {
    /// When something is to be done next.
    pub fn next_wakeup(&self) -> Wakeup {
        let waits = self.waits.next_wakeup();
        let renewal = self.watches.next_due().map(SteadyMillis::as_micros);
        let grants = self.quiet.until().filter(|_| !self.waits.is_empty());
        let wakeup = waits
            .and_at(renewal)
            .and_at(grants.map(SteadyMillis::as_micros));
        Wakeup {
            at_once: waits.at_once || self.watches.has_gone() || !self.undelivered.is_empty(),
            ..wakeup
        }
    }

    /// Whether another slice would find something to do. A lease that has expired does not count, because the server's
    /// own clock can stand still.
    pub fn is_behind(&self, now: Now) -> bool {
        let wakeup = self.next_wakeup();
        wakeup.at_once || wakeup.steady.is_some_and(|at| at <= now.steady)
    }

    /// Answers those whose time is over.
    pub fn time_out(&mut self, now: Now) {
        let mut steps = SLICE;
        while steps > 0
            && let Some(timed_out) = self.waits.take_timed_out(now.steady.as_millis())
        {
            steps -= 1;
            match timed_out {
                TimedOut::Poll(client) => client.answer(Answer::Queued),
                TimedOut::Waiter(waiter) => {
                    steps = steps.saturating_sub(waiter.places - 1);
                    self.stats.timeouts += 1;
                    if let Some(client) = waiter.patience.into_client() {
                        client.answer(Answer::InVain);
                    }
                }
            }
        }
    }

    /// Ends the quiet time: those who wait are granted what is free, in order.
    pub fn end_quiet(&mut self) {
        if self.quiet.end() {
            self.waits.mark_all();
        }
    }

    /// Looks at the locks that may be free, and renews leases. False if the server accepts no writes now: then
    /// it is to be asked again soon.
    pub fn run_timers(&mut self, keys: &mut impl Keyspace, now: Now) -> bool {
        if self.quiet.until().is_some() && self.quiet.left(now) == 0 {
            self.end_quiet();
        }
        self.steps = SLICE;
        if let Some(hold) = self.undelivered.last() {
            if !keys.accepts_writes(hold.lock.as_lock()) {
                return false;
            }
            self.return_undelivered(keys, None, now);
        }
        // Each of them once: the server's own clock stands still meanwhile, so a lease that has expired
        // by ours may not have by its own, and is looked at again when the timer goes off next.
        self.steps = SLICE;
        let mut due = self.waits.take_due(now.wall.as_millis(), SLICE).into_iter();
        while let Some(name) = due.next() {
            if !keys.accepts_writes(name.as_lock()) {
                self.waits.look_again(name);
                due.for_each(|name| self.waits.look_again(name));
                return false;
            }
            self.offer(keys, &name, now);
        }
        self.renew_watched(keys, now);
        true
    }

    /// Renews the leases that are due. A hold that is gone is not taken back: its watch ends.
    fn renew_watched(&mut self, keys: &mut impl Keyspace, now: Now) {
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
    /// next attempt comes after a third of what is left of it.
    fn renew_one(&mut self, keys: &mut impl Keyspace, name: &LockName, watch: &Watch, now: Now) {
        let lock = name.as_lock();
        let owner = watch.owner.as_owner();
        let wall = now.wall.as_millis();
        let accepts_writes = keys.accepts_writes(lock);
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
                self.lease_changed(keys, lock, Some(watch.token), deadline, now);
            }
            Ok(Some(deadline)) => {
                self.stats.watchdog_renewals += 1;
                keys.renew(lock, owner, deadline);
                self.lease_changed(keys, lock, None, Some(deadline), now);
            }
            Err(Lost) => {
                self.stats.lost += 1;
                keys.watch_ended(lock, owner, LockEvent::Lost);
                self.watches.end_hold(lock, Some(watch.token));
            }
        }
    }
}
