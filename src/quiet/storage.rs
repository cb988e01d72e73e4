//! Decides where the next start finds the locks, and what it must know about them: in the append-only file (AOF), unless
//! a marker file flags that as incomplete, and in the journal.

use super::io_threads;
use super::settings::syncs_every_write;
use super::state::{AofContents, AofSync};
use crate::clock::monotonic_clock;
use crate::journal::Contents;
use crate::locks::Locks;
use crate::marker::{MarkerFile, path_beside_aof};
use crate::token_ceiling::TokenCeiling;
use journal::Outlook;
use lock::failover::trusts_own_aof;
use lock::gate::Gate;
use lock::time::MonotonicMillis;
use module_api::Context;
use std::mem;

impl Locks {
    /// Reads the files that the previous run left: the markers that flag an incomplete AOF, and the upper bound on
    /// voted tokens. Then records whether the AOF can be trusted to have all locks and votes.
    pub(super) fn read_startup_files(&mut self, ctx: Context<'_>) {
        self.quiet.locks_marker = MarkerFile::from_disk(path_beside_aof(ctx, "quiet-locks"));
        self.quiet.votes_marker = MarkerFile::from_disk(path_beside_aof(ctx, "quiet-votes"));
        self.read_aof_settings(ctx);
        let quiet = &mut self.quiet;
        let (ceiling, highest) = TokenCeiling::read(ctx, path_beside_aof(ctx, "tokens"));
        quiet.token_ceiling = ceiling;
        self.engine
            .token_generator
            .raise_vote_floor(highest.unwrap_or(0));
        quiet.startup_aof = quiet.aof_sync.is_durable().then_some(AofContents {
            has_all_locks: !quiet.locks_marker.is_on_disk()
                && trusts_own_aof(quiet.needed_replicas, ctx.is_in_cluster()),
            has_all_votes: !quiet.votes_marker.is_on_disk() && highest.is_some(),
        });
    }

    /// Opens the journal of the previous run, and tells the gate what it says.
    pub(super) fn open_journal(&mut self, ctx: Context<'_>) {
        let (contents, gate) = (self.journal_contents(ctx), &mut self.engine.gate);
        self.journal.open(ctx, contents, |restart| {
            let now = monotonic_clock().as_millis();
            gate.on_restart(restart.standing, now);
            gate.on_lost_leases(restart.pause_ms, now);
            outlook(gate)
        });
        self.update_storage(ctx);
    }

    /// If the server is starting from an AOF that is known to have all locks, ends the pause in granting (the quiet
    /// time). Likewise ends the pause in voting if the AOF is known to have all votes.
    pub(crate) fn on_loading(&mut self, ctx: Context<'_>, begins_aof: bool) {
        self.has_unsettled_flush = false;
        if begins_aof && let Some(file) = self.quiet.startup_aof.take() {
            if file.has_all_locks {
                self.engine.gate.on_complete_aof();
            }
            if file.has_all_votes {
                self.end_vote_pause();
            }
            self.update_storage(ctx);
        }
    }

    /// `FLUSHALL` gives up every lock, and so also those that a crash has lost. A reload flushes too, but then loads them
    /// within the same command, so call this only after that command.
    pub(crate) fn settle_flush(&mut self) {
        if mem::take(&mut self.has_unsettled_flush) {
            self.engine.gate.on_lost_leases_given_up();
            self.journal.empty_file(outlook(&self.engine.gate));
        }
    }

    /// Follows a change of `lock.journal`, `dir`, `port` or the AOF's settings.
    pub(crate) fn apply_storage_settings(&mut self, ctx: Context<'_>) {
        self.read_aof_settings(ctx);
        self.journal.stop_if_moved(ctx);
        if !self.journal.is_enabled {
            self.engine.gate.on_lost_leases_given_up();
        }
        self.update_storage(ctx);
    }

    /// Notices marker files that were deleted. With `preload-file`, the server replaces the AOF folder after the module
    /// has written its markers there.
    pub(super) fn recheck_markers(&mut self, ctx: Context<'_>) {
        self.quiet.locks_marker.recheck_is_on_disk();
        self.quiet.votes_marker.recheck_is_on_disk();
        self.quiet.may_have_aof |= ctx.has_aof() || self.quiet.locks_marker.has_aof_folder();
    }

    /// Brings the markers and the journal up to date. It touches the disk only if one of them has to change.
    ///
    /// An AOF that is disabled or not synced before every reply is marked too, since the server may restart with settings
    /// under which it would trust that file.
    pub(crate) fn update_storage(&mut self, ctx: Context<'_>) {
        let (gate, quiet, now) = (
            &self.engine.gate,
            &mut self.quiet,
            monotonic_clock().as_millis(),
        );
        let is_untrusted = !quiet.aof_sync.is_durable() || ctx.is_replica();
        for (marker, is_paused) in [
            (&mut quiet.locks_marker, gate.may_lack_locks(now)),
            (&mut quiet.votes_marker, gate.votes_left_ms(now) > 0),
        ] {
            if is_untrusted || is_paused {
                if quiet.may_have_aof {
                    marker.write_if_missing(ctx);
                }
            } else if marker.is_on_disk() && !aof_may_be_outdated(ctx) {
                marker.remove(ctx);
            }
        }
        let contents = self.journal_contents(ctx);
        self.journal.keep(ctx, contents, outlook(gate));
    }

    /// The journal has the locks only on a primary whose AOF does not have them all anyway.
    fn journal_contents(&self, ctx: Context<'_>) -> Contents {
        // An AOF that has just become durable does not have the earlier locks yet. A server's first AOF has no marker.
        let is_still_needed = || {
            self.journal.has_more_than_aof()
                || self.journal.running().is_some()
                    && (self.quiet.locks_marker.is_on_disk() || aof_may_be_outdated(ctx))
        };
        if ctx.is_replica() {
            Contents::HeaderOnReplica
        } else if self.quiet.aof_sync.is_durable() && !is_still_needed() {
            Contents::HeaderBesideAof
        } else {
            Contents::Locks
        }
    }

    /// Completes the journal at a clean stop.
    pub(crate) fn close_journal(&mut self, ctx: Context<'_>) {
        self.settle_flush();
        self.journal
            .close(ctx, &self.eviction, outlook(&self.engine.gate));
    }

    /// When to try removing `locks_marker`, the file that flags the AOF as incomplete. This is when the pause in
    /// granting (the quiet time) ends, so that a restart just afterwards need not cause another pause. `None` if there
    /// is no marker, or no pause with a known end.
    pub(crate) fn marker_removal_time(&self) -> Option<MonotonicMillis> {
        let is_marked = self.quiet.locks_marker.is_on_disk();
        is_marked.then(|| self.engine.gate.until(None)).flatten()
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

    fn read_aof_settings(&mut self, ctx: Context<'_>) {
        let quiet = &mut self.quiet;
        quiet.aof_sync = if !syncs_every_write(ctx) {
            AofSync::NotAlways
        } else if io_threads::reply_before_sync(ctx) {
            AofSync::MaybeAfterReply
        } else {
            AofSync::BeforeReply
        };
        quiet.may_have_aof =
            quiet.aof_sync.is_durable() || ctx.has_aof() || quiet.locks_marker.has_aof_folder();
    }
}

fn outlook(gate: &Gate) -> Outlook {
    Outlook {
        unknown_leases_ms: gate.unknown_leases_ms(monotonic_clock().as_millis()),
        standing: gate.standing(),
    }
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
