//! Eviction can delete a held lock, and so let a second client acquire it. This keeps it from held locks under LRU and
//! LFU, and warns of it.

mod held_keys;
mod sweep;

pub(crate) use held_keys::HeldKeys;

use crate::clock::monotonic_clock;
use lock::time::MonotonicMillis;
use module_api::Context;
use std::cell::{LazyCell, RefCell};
use std::mem;
use std::rc::Rc;

/// Tracks whether `maxmemory-policy` can evict locks, and rate-limits the log.
#[derive(Default)]
pub(crate) struct EvictionMonitor {
    can_evict_locks: bool,
    /// Whether the server can evict keys, and chooses them by LRU or LFU.
    evicts_by_use: bool,
    /// Shared with each `ServerKeyspace`. Lazy, because the default state must own no memory.
    held_keys: LazyCell<Rc<RefCell<HeldKeys>>>,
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
