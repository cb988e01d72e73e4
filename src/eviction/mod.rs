//! Eviction can delete a held lock, and so let a second client acquire it. This keeps it from held locks under LRU and
//! LFU, and warns of it.

mod held_keys;

pub(crate) use held_keys::HeldKeys;

use crate::clock::{monotonic_clock, wall_clock};
use crate::journal::Journal;
use crate::keys::ServerKeyspace;
use lock::time::MonotonicMillis;
use module_api::Context;
use std::cell::RefCell;
use std::mem;
use std::rc::Rc;

/// Tracks whether `maxmemory-policy` can evict locks, and rate-limits the log.
#[derive(Default)]
pub(crate) struct EvictionMonitor {
    can_evict_locks: bool,
    /// Whether the server can evict keys, and chooses them by LRU or LFU.
    evicts_by_use: bool,
    /// Shared with each `ServerKeyspace`.
    held_keys: Rc<RefCell<HeldKeys>>,
    last_logged: Option<MonotonicMillis>,
}

/// The minimum interval between warnings about evicted locks.
const LOG_EVERY_MS: u64 = 60_000;

impl EvictionMonitor {
    /// Reads the eviction policy, and warns if it has become unsafe.
    pub(crate) fn reload_policy(&mut self, ctx: Context<'_>) {
        let was_possible = mem::replace(&mut self.can_evict_locks, ctx.may_evict());
        let is_by_use = |policy: String| policy.ends_with("-lru") || policy.ends_with("-lfu");
        self.evicts_by_use = self.can_evict_locks
            && ctx
                .info(c"memory", c"maxmemory_policy")
                .is_some_and(is_by_use);
        if was_possible || !self.can_evict_locks {
            return;
        }
        let remedy = if self.evicts_by_use {
            "other keys go first, and only noeviction rules it out"
        } else {
            "set it to noeviction"
        };
        ctx.warn(&format!(
            "redis-lock: maxmemory-policy can evict locks that are still held; {remedy}"
        ));
    }

    /// Whether locks can be evicted. If so, the module subscribes to key removals to count the evicted locks.
    pub(crate) fn can_evict_locks(&self) -> bool {
        self.can_evict_locks
    }

    /// Where grants must be noted, if anywhere.
    pub(crate) fn held_keys(&self) -> Option<Rc<RefCell<HeldKeys>>> {
        self.evicts_by_use.then(|| Rc::clone(&self.held_keys))
    }

    /// Whether the timer must [`sweep`](Self::sweep), since the cron would not keep up.
    pub(crate) fn is_sweep_due(&self) -> bool {
        self.evicts_by_use && self.held_keys.borrow().is_sweep_due()
    }

    /// Marks some held keys as just used. After a change of policy it forgets them instead, also in bounded steps.
    pub(crate) fn sweep(&self, ctx: Context<'_>, journal: &Journal, is_cron: bool) {
        if self.is_sweep_due() || is_cron && !self.held_keys.borrow().is_empty() {
            let (mut keys, now) = (
                ServerKeyspace::read_only(ctx, journal, self),
                wall_clock().as_millis(),
            );
            (self.held_keys.borrow_mut()).sweep(is_cron, |lock| {
                self.evicts_by_use && keys.mark_hot_if_held(lock, now)
            });
        }
    }

    /// Logs the number of evicted locks, at most once per `LOG_EVERY_MS`.
    pub(crate) fn log_evictions(&mut self, ctx: Context<'_>, evicted: u64) {
        let now = monotonic_clock().as_millis();
        let is_recent = |last: MonotonicMillis| now.0.saturating_sub(last.0) < LOG_EVERY_MS;
        if self.last_logged.is_some_and(is_recent) {
            return;
        }
        self.last_logged = Some(now);
        ctx.warn(&format!(
            "redis-lock: a lock was evicted to free memory, {evicted} since the module was loaded"
        ));
    }
}
