//! When this server grants nothing, because locks may be held that it does not know.
//!
//! A server that starts may have forgotten locks. With `appendfsync always` it has forgotten none, if it finds its
//! file. The settings are looked at while the module is loaded, since a setting that is changed later says nothing
//! about what was on disk before. The file of a replica, of a server that was still quiet, or one that was not kept up
//! to date is not enough: [a marker](files) says so.
//!
//! A server that is promoted has what its primary sent it. That may lack the last grants, and the primary may go on
//! granting for a while. A primary that was without its [replicas], as after any restart, may have been replaced.
//!
//! So plain locks are granted again when all that were granted under `lock.max-ttl` have run out, and votes in a
//! quorum when those under `lock.quorum-max-ttl` have. After a planned failover a [proof] ends the wait sooner.

mod files;
mod proof;
mod replicas;
mod report;
mod settings;
mod state;

pub(crate) use state::{QuietTimes, Replicas};

use super::clock::{clocks, steady_clock};
use super::error::Error;
use super::locks::Locks;
use lock::lease::Ttl;
use module_api::Context;
use settings::{has_needed_replicas, timing};
use std::mem;

impl Locks {
    /// The module is loaded, in most cases while the server starts.
    pub(crate) fn quiet_after_start(&mut self, ctx: Context<'_>) {
        self.find_files(ctx);
        if proof::is_linked(ctx) {
            self.quiet.failover.synced();
        }
        // The server counts from the beginning of one second to that of another, and so can be
        // nearly one second ahead.
        let uptime = ctx.info(c"server", c"uptime_in_seconds");
        let uptime: u64 = uptime.and_then(|text| text.parse().ok()).unwrap_or(0);
        self.begin_quiet(ctx, uptime.saturating_sub(1).saturating_mul(1_000));
    }

    /// Begins the quiet times, of which so much has passed.
    fn begin_quiet(&mut self, ctx: Context<'_>, passed_ms: u64) {
        let now = steady_clock().as_millis();
        let votes = &mut self.quiet.votes;
        votes.begin(self.quorum_max_ttl_ms, passed_ms, now);
        let longest = self.engine.max_ttl.longest(now);
        if longest > 0 && !ctx.is_replica() {
            self.quiet.failover.isolation.begin_as_primary();
            let ms = timing(ctx, longest).quiet_ms;
            if has_needed_replicas(ctx) {
                self.engine.quiet.begin(ms, passed_ms, now);
            } else {
                self.engine.quiet.begin_suspended(ms);
            }
        }
        self.write_markers(ctx);
    }

    /// The server reads its files: it remembers what they have.
    pub(crate) fn on_loading(&mut self, ctx: Context<'_>, begins_aof: bool) {
        if begins_aof && let Some(file) = self.quiet.safe_file.take() {
            if file.has_all_locks {
                self.engine.end_quiet();
            }
            if file.has_all_votes {
                self.end_quiet_of_votes();
            }
            self.remove_markers(ctx);
        }
    }

    /// Keeps the quiet times up to date, with every turn of the server's cron.
    pub(crate) fn review_quiet(&mut self, ctx: Context<'_>) {
        if !mem::replace(&mut self.quiet.is_start_over, true) {
            // A file that is read later proves nothing.
            self.quiet.safe_file = None;
            self.restore_markers(ctx);
        }
        if self.engine.quiet.is_suspended() && has_needed_replicas(ctx) {
            self.engine.quiet.resume(steady_clock().as_millis());
        }
        if self.review_replicas(ctx) {
            ctx.ask_replicas_to_acknowledge();
        }
        if self.quiet.replicas != Replicas::Irrelevant {
            self.note_majority(ctx);
        }
        self.send_proof(ctx);
        self.remove_markers(ctx);
        self.quiet.report.log(ctx, self.engine.quiet);
        self.quiet.report.log_votes(ctx, self.quiet.votes);
    }

    /// The lines of `LOCK.DOCTOR` on quiet times.
    pub(crate) fn quiet_advice(&self) -> impl Iterator<Item = String> {
        let report = &self.quiet.report;
        let advice = report.advice(self.engine.quiet).into_iter();
        advice.chain(report.advice_on_votes(self.quiet.votes))
    }

    /// For how many milliseconds this server does not vote.
    pub(crate) fn votes_left_ms(&self) -> u64 {
        self.quiet.votes.left(clocks())
    }

    fn end_quiet_of_votes(&mut self) {
        if self.quiet.votes.end() {
            self.engine.fence.begin(clocks().wall);
        }
    }

    /// Warns when a quiet time could not protect anybody: a primary that is cut off from its replicas would go on
    /// granting.
    pub(crate) fn check_replicas(&mut self, ctx: Context<'_>) {
        self.quiet.needed_replicas = settings::needed_replicas(ctx);
        let replicas = if self.quiet.needed_replicas > 0 {
            Replicas::Needed
        } else if self.engine.max_ttl.millis() > 0 && ctx.has_replicas() {
            Replicas::Unneeded
        } else {
            Replicas::Irrelevant
        };
        if replicas == Replicas::Unneeded && self.quiet.replicas != replicas {
            ctx.warn(
                "redis-lock: lock.max-ttl is set and min-replicas-to-write is 0, so this server goes on granting \
                 locks when it is cut off and a replica has taken over",
            );
        }
        self.quiet.replicas = replicas;
        self.review_replicas(ctx);
        self.note_majority(ctx);
    }
}

/// Ends all quiet times: somebody knows that this server has forgotten nothing, and that no other one grants.
pub(crate) fn end_quiet(ctx: Context<'_>, locks: &mut Locks) {
    locks.quiet.failover.isolation.reset();
    locks.quiet.failover.isolation.vouched_for();
    locks.review_replicas(ctx);
    locks.engine.end_quiet();
    locks.end_quiet_of_votes();
    locks.remove_markers(ctx);
}

/// Makes sure that the server may vote.
///
/// After a quiet time it begins with its clock as the highest token: it has forgotten the tokens of locks that are
/// gone, and a coordinator's clock can be behind.
pub(crate) fn check_may_vote(locks: &mut Locks) -> Result<(), Error> {
    locks.quiet.report.is_node = true;
    if locks.votes_left_ms() > 0 {
        return Err(Error::MayNotVote);
    }
    locks.end_quiet_of_votes();
    Ok(())
}

/// Makes sure that a ttl is one that a restarted node waits for.
pub(crate) fn check_quorum_ttl(locks: &Locks, ttl: Ttl) -> Result<(), Error> {
    if ttl.millis() > locks.quorum_max_ttl_ms {
        return Err(Error::TtlOverMax(locks.quorum_max_ttl_ms));
    }
    Ok(())
}
