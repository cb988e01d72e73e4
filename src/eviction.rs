//! Warnings about eviction, which can delete a held lock and so let a second client acquire it.

use super::clock::monotonic_clock;
use lock::time::MonotonicMillis;
use module_api::Context;
use std::mem;

/// Tracks whether `maxmemory-policy` can evict locks, and rate-limits the log.
#[derive(Default)]
pub(crate) struct EvictionMonitor {
    can_evict_locks: bool,
    last_logged: Option<MonotonicMillis>,
}

/// The minimum interval between warnings about evicted locks.
const LOG_EVERY_MS: u64 = 60_000;

impl EvictionMonitor {
    /// Reads the eviction policy, and warns if it has become unsafe.
    pub(crate) fn reload_policy(&mut self, ctx: Context<'_>) {
        let was_possible = mem::replace(&mut self.can_evict_locks, ctx.may_evict());
        if was_possible || !self.can_evict_locks {
            return;
        }
        ctx.warn(
            "redis-lock: maxmemory-policy can evict locks that are still held; set it to noeviction",
        );
    }

    /// Whether locks can be evicted. If so, the module subscribes to key removals to count the evicted locks.
    pub(crate) fn can_evict_locks(&self) -> bool {
        self.can_evict_locks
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
