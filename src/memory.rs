//! Whether a full server refuses a request.
//!
//! The server never cuts a transaction or a script in half: it refuses a transaction as a whole, and a script only
//! before its first write. It does that by a command's flag `deny-oom`, which the commands that decide for themselves
//! lack. So these have to do the same.

use crate::keys::is_out_of_memory;
use module_api::{Context, info_numbers};

/// How many changes the server had made at a moment outside of any script, while it was full.
#[derive(Default)]
pub(crate) struct Changes(Option<[u64; 2]>);

impl Changes {
    /// To be called now and then, between commands.
    pub(crate) fn note(&mut self, ctx: Context<'_>) {
        self.0 = ctx.is_out_of_memory().then(count_changes);
    }

    /// Whether to refuse a request that needs memory.
    pub(crate) fn refuses(&self, ctx: Context<'_>, key: &[u8]) -> bool {
        is_out_of_memory(ctx, key) && !self.must_finish(ctx)
    }

    /// Whether the request is part of something that has to run to its end. The server does not tell whether a script
    /// has written, so any change since the last [note](Self::note) may be the script's.
    pub(crate) fn must_finish(&self, ctx: Context<'_>) -> bool {
        ctx.is_in_transaction()
            || ctx.is_in_script() && self.0.is_none_or(|noted| noted != count_changes())
    }
}

/// A snapshot resets the first number, and raises the second.
fn count_changes() -> [u64; 2] {
    info_numbers(
        c"persistence",
        [c"rdb_changes_since_last_save", c"rdb_saves"],
    )
}
