//! The module's state for the journal, and the life of its writer.

use super::file::JournalFile;
use journal::{Disk, Outlook, Snapshots, Store, Sweep, Table};
use lock::time::{MonotonicMillis, UnixMicros};
use module_api::{Context, Thread, system_clock};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

pub(crate) type Holds = Store<JournalFile>;

/// The values are those of `lock_journal_state` in `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JournalState {
    #[default]
    Off = 0,
    On = 1,
    AofHasLocks = 2,
    Replica = 3,
    Failing = 4,
}

/// What the file is to have. Without the locks, it exists only while the next start needs its header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Contents {
    #[default]
    Locks,
    HeaderBesideAof,
    HeaderOnReplica,
}

/// The offset in the file up to which the holds are back in their keys.
pub(super) struct Restoring(pub(super) usize);

/// The holds of the previous run on a server that has started as a replica. Some operators start every server so, and then
/// promote one. Until its first sync, the file is its newest knowledge.
pub(super) struct Dormant {
    /// When the pause that the file asks for would have ended.
    pub(super) pause_ends: MonotonicMillis,
}

/// A store and its writer. Dropping it deletes the file, which nobody would keep up to date.
pub(crate) struct Running {
    pub(crate) holds: Arc<Holds>,
    writer: Option<Thread>,
    pub(super) keeps_file: bool,
}

impl Running {
    pub(super) fn start(file: JournalFile, table: Table, outlook: Outlook) -> io::Result<Self> {
        let holds = Arc::new(Store::new(file, table, outlook));
        if let (None, Err(error)) = (holds.disk().size(), holds.disk().check_folder()) {
            holds.set_error(error);
        }
        let shared = Arc::clone(&holds);
        let begin_turn = || {
            Thread::park_if_crashing();
            UnixMicros(system_clock()).as_millis()
        };
        let writer = Thread::start(move || shared.run_writer(begin_turn))?;
        Ok(Self {
            holds,
            writer: Some(writer),
            keeps_file: false,
        })
    }

    pub(super) fn join_writer(&mut self) {
        self.holds.stop_writer();
        self.writer = None;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.keeps_file {
            self.holds.abandon();
            // A file that stays has only leases that were granted, and they expire.
            let _ = self.holds.disk().delete();
        }
    }
}

#[derive(Default)]
pub(crate) struct Journal {
    /// `lock.journal`.
    pub(crate) is_enabled: bool,
    /// Shared with each `ServerKeyspace`, without the cost of an atomic count.
    pub(super) running: Option<Rc<Running>>,
    /// The writer of the last journal. It is joined later, since it first frees that journal's memory and file.
    stopped_writer: Option<Thread>,
    pub(super) contents: Contents,
    /// Why the writer could not start. The next `CONFIG SET` tries again.
    pub(super) start_error: Option<String>,
    pub(super) restoring: Option<Restoring>,
    pub(super) dormant: Option<Dormant>,
    pub(super) restored: u64,
    pub(super) sweep: Sweep,
    pub(crate) snapshots: Snapshots,
    /// Until when leases may run that were granted before this journal began.
    pub(super) unknown_leases_until: Option<MonotonicMillis>,
    pub(super) logged: Option<JournalState>,
}

pub(super) fn random_salt() -> u64 {
    RandomState::new().hash_one(0)
}

impl Journal {
    /// Where changes of locks must be recorded, if anywhere.
    pub(crate) fn running(&self) -> Option<Rc<Running>> {
        (self.running.clone()).filter(|_| self.contents == Contents::Locks)
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.restoring.is_some()
    }

    /// Whether the journal has something that even a complete AOF lacks: holds that are not back yet, or their flags.
    pub(crate) fn has_more_than_aof(&self) -> bool {
        self.running()
            .is_some_and(|running| self.is_restoring() || running.holds.has_any_lacking_data())
    }

    pub(crate) fn watch_writer(&self, now: MonotonicMillis) {
        if let Some(holds) = self.holds() {
            holds.watch_writer(now);
        }
    }

    pub(super) fn holds(&self) -> Option<&Holds> {
        self.running.as_ref().map(|running| &*running.holds)
    }

    pub(super) fn stop(&mut self) {
        (self.start_error, self.dormant) = (None, None);
        if let Some(mut running) = self.running.take().and_then(Rc::into_inner) {
            self.stopped_writer = running.writer.take();
        }
    }

    pub(super) fn set_running(&mut self, started: io::Result<Running>) {
        self.start_error = started.as_ref().err().map(io::Error::to_string);
        self.running = started.ok().map(Rc::new);
    }

    /// Takes the operator's word that no lock is missing.
    pub(crate) fn assume_no_unknown_leases(&mut self) {
        self.unknown_leases_until = None;
    }

    /// Forgets the holds of a flushed database. A flush that a start replays from the AOF is older than they are.
    pub(crate) fn on_flush(&self, ctx: Context<'_>, db: Option<i32>) {
        if let Some(holds) = self.holds().filter(|_| !ctx.is_loading()) {
            holds.forget_database(db);
        }
    }
}
