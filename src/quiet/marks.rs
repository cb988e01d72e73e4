//! Carries a primary's [`Mark`] to its replicas, and ends the pause after a promotion by the server's own `FAILOVER`,
//! which needs no client to carry a proof.
//!
//! In a `FAILOVER`, the old primary steps down, and then sends `PSYNC ... FAILOVER`. That one command promotes its replica
//! and, only if no write is missing there, puts the old primary online as a replica. No other command does both. The
//! mark tells whether the old primary was paused itself.

use super::state::PrimaryLink;
use crate::clock::clocks;
use crate::locks::Locks;
use lock::gate::Mark;
use module_api::Context;

impl Locks {
    /// Passes the primary's mark to the gate, and returns it if the link is up. Called on each cron tick, since a link
    /// that breaks has lost its name by the time of the event.
    pub(super) fn read_primarys_mark(&mut self, ctx: Context<'_>) -> Option<Mark> {
        let link = &mut self.quiet.marks.link;
        if !self.engine.gate.settings().pauses_by_ttl() {
            return None;
        }
        if *link == PrimaryLink::New {
            *link = (ctx.primary_link_id()).map_or(PrimaryLink::Down, PrimaryLink::Up);
        }
        let PrimaryLink::Up(id) = *link else {
            return None;
        };
        let mark =
            (ctx.client_name(id)).map_or(Mark::Nothing, |name| Mark::parse(name.as_str().bytes()));
        self.engine.gate.on_mark(mark);
        Some(mark)
    }

    /// A promotion reports the end of the link while its connection still exists.
    pub(crate) fn on_primary_link_down(&mut self, ctx: Context<'_>) {
        // A promotion reports it a second time, when the server is no replica any more.
        if !ctx.is_replica() {
            return;
        }
        // Looking the link up again tells one without a name from one that is gone.
        self.quiet.marks.link = PrimaryLink::New;
        let mark = self.read_primarys_mark(ctx);
        self.quiet.marks.link = PrimaryLink::Down;
        self.quiet.marks.left_primary_in = mark
            .filter(|mark| !ctx.is_in_cluster() && mark.vouches_for_successor(clocks()))
            .and_then(|_| command_number(ctx));
        self.quiet.report.on_primary_link_down(clocks());
    }

    /// Runs `promote`, and notes the command that has caused it. The module's own commands count too, so the number is
    /// read anew afterwards.
    pub(crate) fn note_promoting_command(
        &mut self,
        ctx: Context<'_>,
        promote: impl FnOnce(&mut Self),
    ) {
        let left_in = self.quiet.marks.left_primary_in.take();
        let was_linked = left_in.is_some() && left_in == command_number(ctx);
        promote(self);
        self.quiet.marks.promoted_in = was_linked.then(|| command_number(ctx)).flatten();
    }

    /// Handles a replica that has come online. Call it before the module runs any command of its own.
    pub(crate) fn on_replica_online(&mut self, ctx: Context<'_>) {
        let promoted_in = self.quiet.marks.promoted_in.take();
        if promoted_in.is_some() && promoted_in == command_number(ctx) {
            self.engine.gate.on_lossless_promotion();
        }
        self.quiet.marks.has_new_replica = true;
    }

    /// Whether the timer should call [`mark_replicas`](Self::mark_replicas) now, before a client can send `FAILOVER` or
    /// take many more locks.
    pub(crate) fn must_mark_replicas(&self, ctx: Context<'_>) -> bool {
        (self.quiet.marks.has_new_replica || self.engine.gate.has_news()) && can_mark(ctx)
    }

    /// Gives new replicas the mark, and all replicas a new one. It must not be called from an event within a command of
    /// the server, such as `PSYNC`, which would then count as a write and be replicated itself.
    pub(crate) fn mark_replicas(&mut self, ctx: Context<'_>) {
        if !can_mark(ctx) {
            return;
        }
        let (marks, mark) = (&mut self.quiet.marks, self.engine.gate.mark(clocks()));
        if mark.replaces(marks.sent) || marks.has_new_replica && mark != Mark::Nothing {
            ctx.name_replica_links(&mark.to_string());
            marks.sent = mark;
        }
        marks.has_new_replica = false;
        self.engine.gate.on_replicas_marked();
    }
}

/// A write pause needs a fixed replication offset.
fn can_mark(ctx: Context<'_>) -> bool {
    !ctx.is_replica() && !ctx.is_paused()
}

/// How many commands the server has finished.
fn command_number(ctx: Context<'_>) -> Option<u64> {
    ctx.info(c"stats", c"total_commands_processed")?
        .parse()
        .ok()
}
