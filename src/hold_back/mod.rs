//! Keeps Sentinel from promoting a restarted replica that has missed writes.
//!
//! The stop hook sends `LOCK.QUIET HOLDBACK ON` if its server leaves while writes go on, and the server [notes](note)
//! that in a file. After the restart it is *held back*: it shows `replica-priority 0` until its link to the primary is
//! up, it is promoted, the operator sets a priority, or [`LIMIT_MS`] has passed.
//!
//! Sentinel sends `CONFIG REWRITE` to every replica that it reconfigures, which would save that 0 for good. So a
//! command filter records the real priority before any such rewrite, and the module corrects the configuration file
//! before the server next sleeps. A 0 in a file that nobody has rewritten is the operator's, and stays.

mod departures;
mod note;

pub(crate) use departures::ReplicasToHoldBack;

use crate::clock::monotonic_clock;
use crate::error::Error;
use crate::startup::StartupConfig;
use lock::time::MonotonicMillis;
use module_api::{Context, Filter, Incoming, Module};
use note::{HoldBackNote, NoteFile};
use std::ffi::CStr;
use std::io;

const PRIORITY: &str = "replica-priority";
/// How long after its start a server is held back at most. Without a limit, Sentinel would promote nobody if the
/// primary never returns and all replicas have restarted.
const LIMIT_MS: u64 = 600_000;
/// How long `HOLDBACK ON` lasts if the server goes on running, as when somebody has run the hook by hand.
const STOP_WITHIN_MS: u64 = 60_000;

#[derive(Default)]
pub(crate) struct HoldBack {
    note_file: NoteFile,
    /// Until when a stop leaves this server stale.
    stale_if_stopped_before: Option<MonotonicMillis>,
    /// When the hold ends at the latest. `None` if the server is not held back.
    held_back_until: Option<MonotonicMillis>,
    /// The operator's `replica-priority`.
    configured_priority: u32,
    zero_priority_in_config: ZeroPriorityInConfig,
    /// Whether a client has sent a `CONFIG REWRITE` that has not saved the 0 yet. In a transaction, it runs only at a
    /// later `EXEC`.
    has_pending_config_rewrite: bool,
    command_filter: Filter,
}

/// Whether the configuration file has the module's 0 in place of the operator's priority.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ZeroPriorityInConfig {
    #[default]
    No,
    Unchecked,
    /// Correcting the file has failed. The note keeps the priority for the next start.
    Stuck,
}

impl HoldBack {
    /// Acts on the note of the previous run, if there is one. Called when the module is loaded.
    pub(crate) fn resume_from_note<M: Module>(&mut self, ctx: Context<'_>) {
        self.note_file = NoteFile::of_this_server(ctx);
        let outcome = match self.note_file.read() {
            Ok(None) => return,
            Ok(Some(note)) => self.apply_note::<M>(ctx, note),
            Err(error) => Err(format!(
                "cannot read {}: {error}",
                self.note_file.path().display()
            )),
        };
        if let Err(cause) = outcome {
            self.held_back_until = None;
            ctx.warn(&format!(
                "redis-lock: Sentinel can promote this server before it has synced: {cause}"
            ));
        }
        self.store_note(ctx);
    }

    fn apply_note<M: Module>(
        &mut self,
        ctx: Context<'_>,
        note: HoldBackNote,
    ) -> Result<(), String> {
        let configured = ctx.setting(PRIORITY).parse().ok();
        self.configured_priority = configured
            .filter(|one| *one > 0)
            .unwrap_or(note.priority_to_restore);
        if note.priority_to_restore > 0 {
            self.zero_priority_in_config = ZeroPriorityInConfig::Unchecked;
        }
        if configured != Some(self.configured_priority) {
            set_priority(ctx, self.configured_priority)?;
        }
        // The link can be up already if the module is loaded into a running server.
        let link = ctx.info(c"replication", c"master_link_status");
        if !note.is_stale || self.configured_priority == 0 || link.as_deref() != Some("down") {
            return Ok(());
        }
        self.held_back_until = Some(deadline_after(LIMIT_MS));
        // Hold nothing back unless the note can be written, since it may have to keep the priority.
        self.try_store_note()
            .map_err(|error| self.note_write_error_text(&error))?;
        set_priority(ctx, 0)?;
        self.command_filter.listen::<M>(ctx);
        ctx.warn(&format!("redis-lock: {}", self.hold_back_explanation()));
        Ok(())
    }

    /// Handles `LOCK.QUIET HOLDBACK ON | OFF`. Neither changes a hold that has begun.
    pub(crate) fn set_held_back_after_restart(
        &mut self,
        ctx: Context<'_>,
        is_on: bool,
    ) -> Result<(), Error> {
        if ctx.is_in_cluster() {
            return Err(Error::CannotHoldBack(
                "a cluster has its own check of stale replicas".to_owned(),
            ));
        }
        self.stale_if_stopped_before = is_on.then(|| deadline_after(STOP_WITHIN_MS));
        self.try_store_note().map_err(|error| {
            self.stale_if_stopped_before = None;
            let cause = self.note_write_error_text(&error);
            ctx.warn(&format!("redis-lock: {cause}"));
            Error::CannotHoldBack(cause)
        })
    }

    pub(crate) fn on_cron(&mut self, ctx: Context<'_>, now: MonotonicMillis) {
        if self
            .stale_if_stopped_before
            .take_if(|end| now >= *end)
            .is_some()
        {
            self.store_note(ctx);
        }
        if self.held_back_until.is_some_and(|end| now >= end) {
            self.end_and_restore_priority(
                ctx,
                "ten minutes have passed, although it has not synced",
            );
        }
    }

    /// Restores the priority. This must happen in the event that ends the hold: Sentinel reads `INFO` every second
    /// while a replica's link is down, but would remember a 0 beside a working link for ten seconds.
    pub(crate) fn end_and_restore_priority(&mut self, ctx: Context<'_>, reason: &str) {
        if self.held_back_until.is_some() {
            self.set_priority_or_warn(ctx, self.configured_priority);
            self.end(ctx, reason);
        }
    }

    /// Lets a `CONFIG SET` of the priority win, also if its value is 0.
    pub(crate) fn on_settings(&mut self, ctx: Context<'_>, names: &[&CStr]) {
        let is_priority =
            |name: &&CStr| matches!(name.to_bytes(), b"replica-priority" | b"slave-priority");
        let is_active = self.held_back_until.is_some()
            || self.zero_priority_in_config != ZeroPriorityInConfig::No;
        if is_active && names.iter().any(is_priority) {
            self.configured_priority = ctx
                .setting(PRIORITY)
                .parse()
                .unwrap_or(self.configured_priority);
            if self.held_back_until.is_some() {
                self.end(ctx, "its priority was set");
            }
            self.store_note(ctx);
        }
    }

    fn end(&mut self, ctx: Context<'_>, reason: &str) {
        self.held_back_until = None;
        self.command_filter.stop(ctx);
        // Check once more, since `CLIENT PAUSE` can delay a rewrite beyond the check that followed the filter.
        if self.has_pending_config_rewrite {
            self.zero_priority_in_config = ZeroPriorityInConfig::Unchecked;
        }
        self.store_note(ctx);
        ctx.log(&format!(
            "redis-lock: this server is no longer held back, and has {PRIORITY} {}: {reason}",
            self.configured_priority
        ));
    }

    /// Records the priority before a command that may save the 0.
    pub(crate) fn on_command(&mut self, command: Incoming<'_>) {
        let is_rewrite = command.is(b"CONFIG") && command.has(1, b"REWRITE");
        if self.held_back_until.is_some()
            && (is_rewrite || self.has_pending_config_rewrite && command.is(b"EXEC"))
        {
            self.has_pending_config_rewrite = true;
            self.zero_priority_in_config = ZeroPriorityInConfig::Unchecked;
            // A filter cannot log. After an error, the check of the file stores the note again, and logs.
            let _ = self.try_store_note();
        }
    }

    /// Checks the configuration file if it may have the module's 0. If it has, sets the real priority and returns true.
    /// The caller must then send `CONFIG REWRITE` and call [`Self::end_config_correction`], before any client is
    /// served.
    pub(crate) fn begin_config_correction(&mut self, ctx: Context<'_>) -> bool {
        if self.zero_priority_in_config != ZeroPriorityInConfig::Unchecked {
            return false;
        }
        if self.configured_priority > 0
            && StartupConfig::read(ctx).main_file_value(PRIORITY) == Some("0")
        {
            self.set_priority_or_warn(ctx, self.configured_priority);
            return true;
        }
        self.zero_priority_in_config = ZeroPriorityInConfig::No;
        self.store_note(ctx);
        false
    }

    pub(crate) fn end_config_correction(&mut self, ctx: Context<'_>, outcome: Result<(), String>) {
        if self.held_back_until.is_some() {
            self.set_priority_or_warn(ctx, 0);
        }
        // A later 0 in the file is the operator's edit, unless another rewrite comes first.
        self.has_pending_config_rewrite = false;
        let priority = self.configured_priority;
        self.zero_priority_in_config = match outcome {
            Ok(()) => {
                ctx.log(&format!(
                    "redis-lock: a rewrite had saved the temporary {PRIORITY} 0, so the configuration file was \
                     rewritten with {priority}"
                ));
                ZeroPriorityInConfig::No
            }
            Err(error) => {
                ctx.warn(&format!(
                    "redis-lock: {} {error}",
                    self.zero_priority_warning()
                ));
                ZeroPriorityInConfig::Stuck
            }
        };
        self.store_note(ctx);
    }

    /// Whether the priority, in memory or in the configuration file, is still to be restored.
    pub(crate) fn has_priority_to_restore(&self) -> bool {
        self.held_back_until.is_some()
            || self.zero_priority_in_config == ZeroPriorityInConfig::Unchecked
    }

    /// The milliseconds until the hold ends at the latest. It is 0 only if the server is not held back.
    pub(crate) fn left_ms(&self) -> u64 {
        let left = |end: MonotonicMillis| end.0.saturating_sub(deadline_after(0).0).max(1);
        self.held_back_until.map_or(0, left)
    }

    /// The notes of `LOCK.DOCTOR`, without their prefix.
    pub(crate) fn advice(&self) -> impl Iterator<Item = String> {
        let hold = self.held_back_until.map(|_| self.hold_back_explanation());
        let file = (self.zero_priority_in_config == ZeroPriorityInConfig::Stuck)
            .then(|| self.zero_priority_warning());
        hold.into_iter().chain(file)
    }

    fn hold_back_explanation(&self) -> String {
        format!(
            "This replica is held back, since it was stopped while writes went on. It shows {PRIORITY} 0, so that \
             Sentinel does not promote it, until it has synced or for another {} s. If no server with newer data will \
             return, send CONFIG SET {PRIORITY} {}.",
            self.left_ms().div_ceil(1_000),
            self.configured_priority
        )
    }

    fn zero_priority_warning(&self) -> String {
        format!(
            "The configuration file has the temporary {PRIORITY} 0 of a held-back replica, and could not be rewritten. \
             Change that line to {PRIORITY} {}.",
            self.configured_priority
        )
    }

    fn set_priority_or_warn(&self, ctx: Context<'_>, priority: u32) {
        if let Err(cause) = set_priority(ctx, priority) {
            let own = self.configured_priority;
            ctx.warn(&format!("redis-lock: {cause}. The real priority is {own}"));
        }
    }

    fn try_store_note(&mut self) -> io::Result<()> {
        self.note_file.store(HoldBackNote {
            is_stale: self
                .stale_if_stopped_before
                .or(self.held_back_until)
                .is_some(),
            priority_to_restore: match self.zero_priority_in_config {
                ZeroPriorityInConfig::No => 0,
                ZeroPriorityInConfig::Unchecked | ZeroPriorityInConfig::Stuck => {
                    self.configured_priority
                }
            },
        })
    }

    fn store_note(&mut self, ctx: Context<'_>) {
        if let Err(error) = self.try_store_note() {
            ctx.warn(&format!(
                "redis-lock: {}",
                self.note_write_error_text(&error)
            ));
        }
    }

    fn note_write_error_text(&self, error: &io::Error) -> String {
        format!("cannot update {}: {error}", self.note_file.path().display())
    }
}

fn deadline_after(ms: u64) -> MonotonicMillis {
    MonotonicMillis(monotonic_clock().as_millis().0.saturating_add(ms))
}

fn set_priority(ctx: Context<'_>, priority: u32) -> Result<(), String> {
    ctx.set_setting(PRIORITY, &priority.to_string())
        .map_err(|error| format!("cannot set {PRIORITY} {priority}: {error}"))
}
