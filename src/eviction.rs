//! Eviction: a server that may drop keys to free memory may drop locks, and with that let others in.
//!
//! The module says so in the log when a policy that can do this is in force, and counts the locks
//! that are dropped.

use super::clock::steady_clock;
use lock::time::SteadyMillis;
use module_api::Context;
use std::mem;

/// Whether the policy in force can drop locks.
#[derive(Default)]
pub(crate) struct Eviction {
    is_possible: bool,
    last_logged: Option<SteadyMillis>,
}

/// At least this long passes from one line about dropped locks to the next.
const LOG_EVERY_MS: u64 = 60_000;

impl Eviction {
    /// Looks at the policy: when the module is loaded, and when the configuration changes.
    pub(crate) fn check(&mut self, ctx: Context<'_>) {
        let was_possible = mem::replace(&mut self.is_possible, ctx.may_evict());
        if was_possible || !self.is_possible {
            return;
        }
        ctx.warn(
            "redis-lock: maxmemory-policy can evict locks that are still held; set it to noeviction",
        );
    }

    /// Whether locks can be evicted, so that the module has to be told what happens to keys.
    pub(crate) fn is_possible(&self) -> bool {
        self.is_possible
    }

    /// Says now and then how many locks were evicted.
    pub(crate) fn log(&mut self, ctx: Context<'_>, evicted: u64) {
        let now = steady_clock().as_millis();
        let is_recent = |last: SteadyMillis| now.0.saturating_sub(last.0) < LOG_EVERY_MS;
        if self.last_logged.is_some_and(is_recent) {
            return;
        }
        self.last_logged = Some(now);
        ctx.warn(&format!(
            "redis-lock: a lock was evicted to free memory, {evicted} since the module was loaded"
        ));
    }
}
