//! What is due because time has passed, or because somebody else changed a key.

use super::{Engine, SLICE};
use crate::delivery::Answer;
use crate::keyspace::Keyspace;
use crate::queue::{Client, TimedOut};
use crate::quiet::Doubt;
use crate::time::{Now, SteadyMillis};
use crate::wakeup::Wakeup;
use std::mem;

impl<C: Client> Engine<C> {
    /// When something is to be done next.
    pub fn next_wakeup(&self) -> Wakeup {
        let waits = self.waits.next_wakeup();
        let renewal = self.watches.next_due().map(SteadyMillis::as_micros);
        let grants = self.quiet.until().filter(|_| !self.waits.is_empty());
        let wakeup = waits
            .and_at(renewal)
            .and_at(grants.map(SteadyMillis::as_micros));
        let may_resume =
            !self.waits.held_back.is_empty() && grants.is_none() && !self.quiet.is_open_ended();
        Wakeup {
            at_once: waits.at_once
                || may_resume
                || self.announcements.has_stored()
                || self.watches.has_gone()
                || !self.undelivered.is_empty()
                || !self.retired.is_empty(),
            ..wakeup
        }
    }

    /// Whether another slice would find something to do. A lease that has expired does not count, because the server's
    /// own clock can stand still.
    pub fn is_behind(&self, now: Now) -> bool {
        let wakeup = self.next_wakeup();
        wakeup.at_once || wakeup.steady.is_some_and(|at| at <= now.steady)
    }

    /// Whether the watchdog has work left, which it does even while the server refuses writes.
    pub fn has_due_watches(&self, now: Now) -> bool {
        let next = self.watches.next_due();
        next.is_some_and(|at| at <= now.steady.as_millis())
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
                    self.monitor.wait_ended(&waiter, None, now);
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

    /// Holds back grants while this primary may have been replaced, or lets them go on.
    pub fn set_doubt(&mut self, doubt: Option<Doubt>) {
        if mem::replace(&mut self.quiet.doubt, doubt).is_some() && doubt.is_none() {
            self.waits.mark_all();
        }
    }

    /// Looks at the locks that may be free, and renews leases. False if the server accepts no writes now: then
    /// it is to be asked again soon.
    pub fn run_timers(&mut self, keys: &mut impl Keyspace, now: Now) -> bool {
        self.has_redirected = false;
        if self.quiet.until().is_some() && self.quiet.left(now) == 0 {
            self.end_quiet();
        }
        self.announcements.send_stored(keys, SLICE, now.steady);
        self.drop_retired(keys);
        self.check_orphans(keys, now);
        let accepts_writes = self.offer_due(keys, now);
        self.renew_watched(keys, now);
        accepts_writes
    }

    /// Passes on the locks that may be free. False if the server accepts no writes now.
    fn offer_due(&mut self, keys: &mut impl Keyspace, now: Now) -> bool {
        self.steps = SLICE;
        if let Some(hold) = self.undelivered.last() {
            if !keys.accepts_writes(hold.lock.as_lock()) {
                return false;
            }
            self.return_undelivered(keys, None, now);
        }
        if !self.resume_held_back(keys, now) {
            return false;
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
        true
    }
}
