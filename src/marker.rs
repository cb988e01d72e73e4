//! A marker file that tells the server, at its next start, that its append-only file (AOF) may lack locks.
//!
//! The marker is a separate file rather than module data in the RDB, because a server without the module could not load
//! such an RDB. The marker is stored in the AOF's folder, so that a copy of the folder includes it.

use module_api::Context;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::mem;
use std::path::{Path, PathBuf};

/// A marker file's path, and whether it is believed to exist.
#[derive(Default)]
pub(crate) struct MarkerFile {
    path: PathBuf,
    is_on_disk: bool,
}

impl MarkerFile {
    /// Checks whether the marker exists. To be safe, an I/O error counts as present.
    pub(crate) fn from_disk(path: PathBuf) -> Self {
        let is_on_disk = path.try_exists().unwrap_or(true);
        Self { path, is_on_disk }
    }

    /// Updates the cached state in case the file was deleted externally.
    pub(crate) fn recheck_is_on_disk(&mut self) {
        self.is_on_disk &= self.path.try_exists().unwrap_or(true);
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.is_on_disk
    }

    /// Whether the AOF folder exists, possibly from a time when the AOF was enabled.
    pub(crate) fn has_aof_folder(&self) -> bool {
        self.path.parent().is_some_and(Path::is_dir)
    }

    /// Creates and syncs the marker file, unless it is believed to exist. This blocks the main thread, but happens only
    /// at startup, or when the server's role or settings change.
    pub(crate) fn write_if_missing(&mut self, ctx: Context<'_>) {
        if !mem::replace(&mut self.is_on_disk, true)
            && let Err(error) = write_synced(&self.path, b"")
        {
            ctx.warn(&format!(
                "redis-lock: cannot write {}: {error}. A restart would end the quiet time too early",
                self.path.display()
            ));
        }
    }

    /// Removes the marker file. No sync is needed: if the file reappears after a crash, it causes at worst an
    /// unnecessary pause in granting or voting.
    pub(crate) fn remove(&mut self, ctx: Context<'_>) {
        if mem::take(&mut self.is_on_disk)
            && let Err(error) = fs::remove_file(&self.path)
            && error.kind() != ErrorKind::NotFound
        {
            ctx.warn(&format!(
                "redis-lock: cannot remove {}: {error}. The next start will have a quiet time",
                self.path.display()
            ));
        }
    }
}

/// The path of a file next to the AOF, with this extension. It is relative to the server's working directory, `dir`.
pub(crate) fn path_beside_aof(ctx: Context<'_>, extension: &str) -> PathBuf {
    let setting = |name, default: &str| {
        let value = Some(ctx.setting(name)).filter(|value| !value.is_empty());
        value.unwrap_or_else(|| default.to_owned())
    };
    let name = format!(
        "{}.{extension}",
        setting("appendfilename", "appendonly.aof")
    );
    PathBuf::from(setting("appenddirname", "appendonlydir")).join(name)
}

/// Overwrites the start of a file and syncs it. The file is not truncated, so a crash cannot leave an existing file
/// empty.
pub(crate) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let folder = path.parent().ok_or(ErrorKind::NotFound)?;
    let is_new = !path.exists();
    fs::create_dir_all(folder)?;
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    if is_new {
        File::open(folder)?.sync_all()?;
    }
    Ok(())
}
