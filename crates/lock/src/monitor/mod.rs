//! The slow log and the histograms of completed holds and waits. They are for monitoring only, and never affect a lock.

mod histogram;
mod patterns;
mod slowlog;

pub use histogram::{BOUNDS_MS, Histogram};
pub use patterns::KeyPatterns;
pub use slowlog::{Entry, Event, SlowLog};

use crate::holders::CachedHolder;
use crate::name::Lock;
use crate::queue::{Obstacle, Waiter};
use crate::record::{Owner, OwnerBuf};
use crate::time::Now;
use crate::token::Token;

/// Records completed holds and waits.
#[derive(Debug, Default)]
pub struct Monitor {
    pub slow_log: SlowLog,
    /// The shortest hold that is logged.
    pub slow_hold_threshold_ms: u64,
    /// The shortest wait that is logged.
    pub slow_wait_threshold_ms: u64,
    /// Keys that are held for a long time on purpose, such as leader locks. They are excluded from the histograms,
    /// which they would dominate. Slow waits for them are not logged either, but slow holds are.
    pub long_held_keys: KeyPatterns,
    pub hold_times: Histogram,
    pub wait_times: Histogram,
    /// The number of waits that timed out or were given up after at least `slow_wait_threshold_ms`. Waits for
    /// `long_held_keys` keys are not counted.
    pub slow_timeouts: u64,
}

impl Monitor {
    /// Records how long a lock was held, when its owner releases the last hold. The token approximates the time of the
    /// grant, so the start time need not be stored.
    pub fn record_release(&mut self, lock: Lock<'_>, owner: Owner<'_>, token: Token, now: Now) {
        let held_ms = age_ms(token, now);
        if !self.long_held_keys.matches(lock.key) {
            self.hold_times.record(held_ms);
        }
        if held_ms >= self.slow_hold_threshold_ms
            && let Some(entry) = self.slow_log.add(Event::Hold, lock, now)
        {
            entry.owner = Some(owner.into());
            entry.token = Some(token);
            entry.duration_ms = Some(held_ms);
        }
    }

    /// Records the end of a wait, with the token if the request was granted.
    pub(crate) fn record_wait_end<C>(
        &mut self,
        waiter: &Waiter<C>,
        token: Option<Token>,
        now: Now,
    ) {
        let lock = waiter.obstacle_on_arrival.lock.as_lock();
        if self.long_held_keys.matches(lock.key) {
            return;
        }
        let waited_ms = now.monotonic.as_millis().0.saturating_sub(waiter.since.0);
        self.wait_times.record(waited_ms);
        if waited_ms < self.slow_wait_threshold_ms {
            return;
        }
        self.slow_timeouts += u64::from(token.is_none());
        let event = token.map_or(Event::Timeout, |_| Event::Wait);
        if let Some(entry) = self.slow_log.add(event, lock, now) {
            entry.owner = Some(waiter.owner.clone());
            entry.token = token;
            entry.duration_ms = Some(waited_ms);
            entry
                .holder_at_request
                .clone_from(&waiter.obstacle_on_arrival.holder);
        }
    }

    /// Records that a lock passes to a waiter because the lease of its holder expired.
    pub(crate) fn record_hand_over_after_expiry(
        &mut self,
        lock: Lock<'_>,
        holder: &CachedHolder,
        now: Now,
    ) {
        if let Some(entry) = self.slow_log.add(Event::Expired, lock, now)
            && let CachedHolder::Exclusive(owner, token) = holder
        {
            entry.owner = Some(owner.clone());
            entry.token = *token;
            entry.duration_ms = token.map(|token| age_ms(token, now));
        }
    }

    /// Records that a request was refused with `DEADLOCK`.
    pub(crate) fn record_deadlock(&mut self, owner: &OwnerBuf, obstacle: &Obstacle, now: Now) {
        if let Some(entry) = self
            .slow_log
            .add(Event::Deadlock, obstacle.lock.as_lock(), now)
        {
            entry.owner = Some(owner.clone());
            entry.holder_at_request.clone_from(&obstacle.holder);
        }
    }
}

fn age_ms(token: Token, now: Now) -> u64 {
    token.age_ms(now.wall.as_millis()).unsigned_abs()
}
