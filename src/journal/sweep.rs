//! Compares the journal's holds with their keys, which can expire or be changed by plain commands.

use super::state::{Holds, Journal};
use crate::clock::wall_clock;
use crate::eviction::EvictionMonitor;
use crate::keys::ServerKeyspace;
use module_api::Context;

impl Journal {
    /// Whether the timer must [`sweep`](Self::sweep), since the cron would not keep up.
    pub(crate) fn is_sweep_due(&self) -> bool {
        self.holds().is_some_and(Holds::is_sweep_due)
    }

    pub(crate) fn sweep(&mut self, ctx: Context<'_>, eviction: &EvictionMonitor, is_cron: bool) {
        let is_wanted = (is_cron || self.is_sweep_due()) && !self.is_restoring();
        if let Some(running) = self.running().filter(|_| is_wanted) {
            let (mut keys, now) = (
                ServerKeyspace::read_only(ctx, self, eviction),
                wall_clock().as_millis(),
            );
            (running.holds).sweep(&mut self.sweep, is_cron, now, |hold| {
                if hold.is_released() && !self.snapshots.needs(hold) {
                    running.holds.correct(hold, None, now);
                    return false;
                }
                keys.correct_journal(hold)
            });
        }
    }
}
