//! Puts the locks of the previous run back into their keys.

use super::state::{Journal, Restoring};
use crate::clock::wall_clock;
use crate::eviction::EvictionMonitor;
use crate::keys::{OwnSlots, ServerKeyspace};
use lock::keyspace::Keyspace;
use module_api::Context;

/// How many holds one run of the timer, or one early lock command, restores.
const RESTORED_AT_ONCE: usize = 5_000;

impl Journal {
    /// Restores a batch of holds. Returns false if the server does not accept writes yet.
    ///
    /// `LOADING` would end a transaction or script between its writes, so those restore all holds. In a cluster they may
    /// not touch other slots. There the timer restores all, while the node that has just started still refuses clients.
    pub(crate) fn restore_locks(&mut self, ctx: Context<'_>, eviction: &EvictionMonitor) -> bool {
        if !self.is_restoring() {
            return true;
        }
        let slots = ctx.is_in_cluster().then(|| OwnSlots::read(ctx));
        let must_finish = slots.is_some() || ctx.is_in_transaction() || ctx.is_in_script();
        let mut keys = ServerKeyspace::new(ctx, self, eviction);
        let (Some(running), Some(Restoring(at))) = (&self.running, &mut self.restoring) else {
            self.restoring = None;
            return true;
        };
        let (mut buffer, now) = (Vec::new(), wall_clock().as_millis());
        for _ in 0..if must_finish {
            usize::MAX
        } else {
            RESTORED_AT_ONCE
        } {
            let Some((hold, next)) = running.holds.next_hold(*at, &mut buffer) else {
                if let count @ 1.. = self.restored {
                    ctx.log(&format!(
                        "redis-lock: holds restored from the journal: {count}"
                    ));
                }
                self.restoring = None;
                break;
            };
            if ctx.is_paused() || slots.is_none() && !keys.accepts_writes(hold.lock) {
                return false;
            }
            self.restored += u64::from(keys.restore(&hold, slots.as_ref(), now));
            *at = next;
        }
        // The flags must be in the file before the AOF has these holds. After another crash, they would look whole.
        running.holds.write_changes();
        true
    }
}
