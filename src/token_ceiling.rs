//! A file that stores an upper bound on the fencing tokens that this quorum node has voted for. It is updated only
//! while the AOF is synced on every write.
//!
//! A vote's token comes from a coordinator's clock, which may be ahead of this node's. Once the lock is released, a
//! restart no longer recovers its token from the AOF. Without this file, a restarted node could therefore vote for a
//! lower token than before.

use crate::marker::write_synced;
use module_api::Context;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

/// How far the stored upper bound is set above the highest token. Tokens are timestamps in microseconds, so this is one
/// second, and the file is written about once a second while the node votes.
const HEADROOM: u64 = 1_000_000;

/// The file that stores an upper bound on the tokens that this node has voted for.
#[derive(Default)]
pub(crate) struct TokenCeiling {
    path: PathBuf,
    stored_ceiling: u64,
}

impl TokenCeiling {
    /// Reads the file at `path`. The second result is the stored upper bound on tokens: 0 if the file is missing, and
    /// `None` if it cannot be read or parsed.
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
        (
            Self {
                path,
                stored_ceiling: stored,
            },
            number,
        )
    }

    /// If `token` exceeds the stored upper bound, writes a higher bound and syncs the file. This blocks, so use it only
    /// with `appendfsync always`, where each vote waits for a sync anyway.
    #[inline]
    pub(crate) fn raise_above(&mut self, ctx: Context<'_>, token: u64) {
        if token > self.stored_ceiling {
            self.store(ctx, token.saturating_add(HEADROOM));
        }
    }

    fn store(&mut self, ctx: Context<'_>, ceiling: u64) {
        self.stored_ceiling = ceiling;
        if let Err(error) = write_synced(&self.path, format!("{ceiling:020}\n").as_bytes()) {
            ctx.warn(&format!(
                "redis-lock: cannot write {}: {error}. Tokens may fall after a restart",
                self.path.display()
            ));
        }
    }
}
