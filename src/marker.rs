//! A file that tells the next start of this server that its append-only file may lack locks.
//!
//! The marker is a file of its own because module data in an RDB would stop a server without the module from loading
//! it. It lies beside the append-only file, so that a copy of that folder includes it.

use module_api::Context;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::mem;
use std::path::{Path, PathBuf};

/// See the [module](self).
#[derive(Default)]
pub(crate) struct Marker {
    path: PathBuf,
    is_on_disk: bool,
}

impl Marker {
    /// Looks for the marker. One that cannot be looked for counts as present.
    pub(crate) fn find(path: PathBuf) -> Self {
        let is_on_disk = path.try_exists().unwrap_or(true);
        Self { path, is_on_disk }
    }

    /// Notices if somebody else has deleted the file.
    pub(crate) fn look_again(&mut self) {
        self.is_on_disk &= self.path.try_exists().unwrap_or(true);
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.is_on_disk
    }

    /// Whether there is a folder for append-only files, which may be left from when the server wrote one.
    pub(crate) fn has_folder(&self) -> bool {
        self.path.parent().is_some_and(Path::is_dir)
    }

    /// Creates and syncs the file. The main thread waits for that once, at a start or a change of role or settings.
    pub(crate) fn write(&mut self, ctx: Context<'_>) {
        if !mem::replace(&mut self.is_on_disk, true)
            && let Err(error) = write_synced(&self.path, b"")
        {
            ctx.warn(&format!(
                "redis-lock: cannot write {}: {error}. A restart would end the quiet time too early",
                self.path.display()
            ));
        }
    }

    /// Removes the file. No sync is needed: a marker that survives costs only a quiet time.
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

/// The file with this extension beside the append-only file. Relative to the server's `dir`, the working directory.
pub(crate) fn beside_aof(ctx: Context<'_>, extension: &str) -> PathBuf {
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

/// Writes over the beginning of a file, so that a crash leaves the old bytes or the new ones, and never none.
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
