//! Goes through the held keys again and again, since their marks age like those of any other key.

use super::EvictionMonitor;
use crate::clock::wall_clock;
use crate::journal::Journal;
use crate::keys::ServerKeyspace;
use module_api::Context;

impl EvictionMonitor {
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
}
