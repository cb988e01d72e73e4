//! Tells [`journal::Snapshots`] what the server saves and loads.

use super::state::Journal;
use crate::clock::wall_clock;
use lock::token::TokenGenerator;
use module_api::{Context, info_numbers};

fn last_save_s() -> u64 {
    let [seconds] = info_numbers(c"persistence", [c"rdb_last_save_time"]);
    seconds
}

impl Journal {
    pub(crate) fn on_loading(&mut self, tokens: &TokenGenerator) {
        self.snapshots.on_loading(tokens.highest(), wall_clock());
    }

    pub(crate) fn on_snapshot_begins(&mut self, tokens: &TokenGenerator) {
        (self.snapshots).on_begun(tokens.highest(), last_save_s(), wall_clock());
    }

    /// The server's own event for the end of a snapshot runs in the child.
    pub(crate) fn look_for_end_of_snapshot(&mut self, ctx: Context<'_>) {
        if self.snapshots.has_begun() && !ctx.has_child() {
            self.snapshots.on_ended(last_save_s());
        }
    }
}
