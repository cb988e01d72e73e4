//! The files that a server keeps next to its append-only file (AOF), so that after a restart it knows whether the AOF
//! has every lock.

use super::io_threads;
use super::settings::syncs_every_write;
use super::state::{AofContents, AofSync};
use crate::clock::clocks;
use crate::locks::Locks;
use crate::marker::{MarkerFile, path_beside_aof};
use crate::token_ceiling::TokenCeiling;
use lock::failover::trusts_own_aof;
use lock::quiet::QuietTime;
use lock::time::MonotonicMillis;
use module_api::Context;

impl Locks {
    /// Reads the files that the previous run left: the markers that flag an incomplete AOF, and the upper bound on
    /// voted tokens. Then records whether the AOF can be trusted to have all locks and votes.
    pub(super) fn read_startup_files(&mut self, ctx: Context<'_>) {
        let quiet = &mut self.quiet;
        quiet.locks_marker = MarkerFile::from_disk(path_beside_aof(ctx, "quiet-locks"));
        quiet.votes_marker = MarkerFile::from_disk(path_beside_aof(ctx, "quiet-votes"));
        let (ceiling, highest) = TokenCeiling::read(ctx, path_beside_aof(ctx, "tokens"));
        quiet.token_ceiling = ceiling;
        self.engine
            .token_generator
            .raise_vote_floor(highest.unwrap_or(0));
        quiet.aof_sync = read_aof_sync(ctx);
        quiet.startup_aof = quiet.aof_sync.is_durable().then_some(AofContents {
            has_all_locks: !quiet.locks_marker.is_on_disk()
                && trusts_own_aof(quiet.needed_replicas, ctx.is_in_cluster()),
            has_all_votes: !quiet.votes_marker.is_on_disk() && highest.is_some(),
        });
    }

    /// Writes the marker files that flag the AOF as incomplete, if it may lack locks. An AOF that is disabled or not
    /// synced before every reply is flagged too, since the server may restart with settings under which it would trust
    /// that file.
    pub(crate) fn write_markers_if_aof_untrusted(&mut self, ctx: Context<'_>) {
        self.quiet.aof_sync = read_aof_sync(ctx);
        self.write_missing_markers(ctx);
    }

    /// Recreates marker files that were deleted. With `preload-file`, the server replaces the AOF folder after the
    /// module has written its markers there.
    pub(super) fn restore_markers(&mut self, ctx: Context<'_>) {
        for (marker, _) in self.markers() {
            marker.recheck_is_on_disk();
        }
        self.write_missing_markers(ctx);
    }

    fn write_missing_markers(&mut self, ctx: Context<'_>) {
        let is_durable = self.quiet.aof_sync.is_durable();
        for (marker, quiet) in self.markers() {
            let has_file = is_durable || ctx.has_aof() || marker.has_aof_folder();
            if has_file && aof_may_lack_locks(ctx, is_durable, quiet) {
                marker.write_if_missing(ctx);
            }
        }
    }

    /// Removes the marker files that flag the AOF as incomplete, once the AOF has every lock.
    pub(crate) fn remove_unneeded_markers(&mut self, ctx: Context<'_>) {
        let is_durable = self.quiet.aof_sync.is_durable();
        for (marker, quiet) in self.markers() {
            if marker.is_on_disk()
                && !aof_may_lack_locks(ctx, is_durable, quiet)
                && !aof_may_be_outdated(ctx)
            {
                marker.remove(ctx);
            }
        }
    }

    /// When to try removing `locks_marker`, the file that flags the AOF as incomplete. This is when the pause in
    /// granting (the quiet time) ends, so that a restart just afterwards need not cause another pause. `None` if there
    /// is no marker, or no pause with a known end.
    pub(crate) fn marker_removal_time(&self) -> Option<MonotonicMillis> {
        let until = self.engine.quiet.until();
        until.filter(|_| self.quiet.locks_marker.is_on_disk())
    }

    /// Saves an upper bound on the tokens that this node has voted for, if the AOF is synced on every write. Must be
    /// called before the reply to a vote is sent.
    ///
    /// The bound is also saved if I/O threads keep the AOF from being trusted, since the pause in voting does not
    /// protect a token from a coordinator whose clock is far ahead.
    pub(crate) fn store_token_ceiling(&mut self, ctx: Context<'_>) {
        if self.quiet.aof_sync != AofSync::NotAlways {
            let highest = self.engine.token_generator.highest_voted();
            self.quiet.token_ceiling.raise_above(ctx, highest);
        }
    }

    fn markers(&mut self) -> [(&mut MarkerFile, QuietTime); 2] {
        [
            (&mut self.quiet.locks_marker, self.engine.quiet),
            (&mut self.quiet.votes_marker, self.quiet.vote_pause),
        ]
    }
}

fn read_aof_sync(ctx: Context<'_>) -> AofSync {
    if !syncs_every_write(ctx) {
        AofSync::NotAlways
    } else if io_threads::reply_before_sync(ctx) {
        AofSync::MaybeAfterReply
    } else {
        AofSync::BeforeReply
    }
}

fn aof_may_lack_locks(ctx: Context<'_>, is_durable: bool, quiet: QuietTime) -> bool {
    !is_durable || ctx.is_replica() || quiet.left_ms(clocks()) > 0
}

/// Whether the AOF may be outdated. After a full sync, or after being enabled, it is outdated until a rewrite succeeds.
/// `INFO` does not distinguish that rewrite from a routine one, so any pending or failed rewrite counts.
fn aof_may_be_outdated(ctx: Context<'_>) -> bool {
    let is = |field, value| {
        ctx.info(c"persistence", field)
            .is_some_and(|text| text == value)
    };
    !ctx.has_aof()
        || is(c"aof_rewrite_in_progress", "1")
        || is(c"aof_rewrite_scheduled", "1")
        || is(c"aof_last_bgrewrite_status", "err")
}
