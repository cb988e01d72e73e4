//! A file with a number that is above every token that this node has voted for.
//!
//! A vote takes its token from the clock of a coordinator, which may be ahead of this one. The append-only file forgets
//! the token with the lock, so a node that restarts without a quiet time would go on below it.

use crate::marker::write_synced;
use module_api::Context;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

/// How far above the highest token the number is put: a second, so that it is written about once in a second.
const HEADROOM: u64 = 1_000_000;

/// See the [module](self).
#[derive(Default)]
pub(crate) struct TokenCeiling {
    path: PathBuf,
    stored: u64,
}

impl TokenCeiling {
    /// Also returns the number: 0 without a file, and `None` if there is one that cannot be read.
    pub(crate) fn read(ctx: Context<'_>, path: PathBuf) -> (Self, Option<u64>) {
        let number = match fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().ok(),
            Err(error) => (error.kind() == ErrorKind::NotFound).then_some(0),
        };
        if number.is_none() {
            ctx.warn(&format!(
                "redis-lock: cannot read a number from {}, so this node waits before it votes",
                path.display()
            ));
        }
        let stored = number.unwrap_or(0);
        (Self { path, stored }, number)
    }

    /// Only for servers with `appendfsync always`, whose main thread syncs each vote too.
    #[inline]
    pub(crate) fn raise_above(&mut self, ctx: Context<'_>, token: u64) {
        if token > self.stored {
            self.store(ctx, token.saturating_add(HEADROOM));
        }
    }

    fn store(&mut self, ctx: Context<'_>, ceiling: u64) {
        self.stored = ceiling;
        if let Err(error) = write_synced(&self.path, format!("{ceiling:020}\n").as_bytes()) {
            ctx.warn(&format!(
                "redis-lock: cannot write {}: {error}. Tokens may fall after a restart",
                self.path.display()
            ));
        }
    }
}
