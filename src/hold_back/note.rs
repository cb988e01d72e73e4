//! The file in which a server tells its next run that it is stale, and which priority to restore.

use crate::marker::write_synced;
use module_api::Context;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The content of the file. The default needs no file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HoldBackNote {
    /// Whether the server may lack writes, and has to sync before it can be promoted.
    pub(super) is_stale: bool,
    /// The operator's `replica-priority`, if the configuration file may have the module's 0 in its place. Otherwise 0.
    pub(super) priority_to_restore: u32,
}

impl HoldBackNote {
    /// The text has a fixed length, so it can be overwritten in place, also on a full disk. `redis-lock remove` reads
    /// the second line.
    fn text(self) -> String {
        let Self {
            is_stale,
            priority_to_restore: priority,
        } = self;
        format!("stale {}\npriority {priority:010}\n", u8::from(is_stale))
    }

    fn parse(text: &str) -> Option<Self> {
        let (stale, priority) = text.strip_prefix("stale ")?.split_once("\npriority ")?;
        Some(Self {
            is_stale: stale == "1",
            priority_to_restore: priority.trim_end().parse().ok()?,
        })
    }
}

#[derive(Default)]
pub(super) struct NoteFile {
    path: PathBuf,
    /// The last note that this run has stored. `None` if the file's content is not known.
    last_stored: Option<HoldBackNote>,
}

impl NoteFile {
    /// The file is directly in `dir`, since the AOF's folder may be missing, or be moved away by a restore. Its name has
    /// the port, since servers can share a `dir`.
    pub(super) fn of_this_server(ctx: Context<'_>) -> Self {
        let port = ctx.info(c"server", c"tcp_port").unwrap_or_default();
        Self {
            path: format!("./redis-lock-{port}.held-back").into(),
            last_stored: None,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `None` if there is no file.
    pub(super) fn read(&self) -> io::Result<Option<HoldBackNote>> {
        match fs::read_to_string(&self.path) {
            Ok(text) => HoldBackNote::parse(&text)
                .map(Some)
                .ok_or_else(|| ErrorKind::InvalidData.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes and syncs `note`, unless it is already stored. This blocks the main thread, but happens only a few times
    /// around a restart.
    pub(super) fn store(&mut self, note: HoldBackNote) -> io::Result<()> {
        if self.last_stored.take() != Some(note) {
            if note == HoldBackNote::default() {
                self.remove()?;
            } else {
                write_synced(&self.path, note.text().as_bytes())?;
            }
        }
        self.last_stored = Some(note);
        Ok(())
    }

    fn remove(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_staleness_and_priority_round_trip_through_text_of_fixed_length() {
        for (is_stale, priority) in [(true, 0), (false, 100), (true, i32::MAX.cast_unsigned())] {
            let note = HoldBackNote {
                is_stale,
                priority_to_restore: priority,
            };
            assert_eq!(HoldBackNote::parse(&note.text()), Some(note));
            assert_eq!(note.text().len(), HoldBackNote::default().text().len());
        }
        assert_eq!(HoldBackNote::parse(""), None);
    }
}
