//! A file that tells the next start of this server that its append-only file may lack locks.
//!
//! The marker is a file of its own because module data in an RDB would stop a server without the module from loading
//! it. It lies beside the append-only file, so that a copy of that folder includes it.

use module_api::Context;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::mem;
use std::path::PathBuf;

/// See the [module](self).
#[derive(Default)]
pub(crate) struct Marker {
    /// Relative to the server's `dir`, which is the working directory.
    path: PathBuf,
    is_on_disk: bool,
}

impl Marker {
    /// Looks for the marker with this file extension. One that cannot be looked for counts as present.
    pub(crate) fn find(ctx: Context<'_>, extension: &str) -> Self {
        let name = format!("{}.{extension}", ctx.setting("appendfilename"));
        let path = PathBuf::from(ctx.setting("appenddirname")).join(name);
        let is_on_disk = path.try_exists().unwrap_or(true);
        Self { path, is_on_disk }
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.is_on_disk
    }

    /// Creates and syncs the file. Only for servers with `appendfsync always`, whose main thread syncs each write too.
    pub(crate) fn write(&mut self, ctx: Context<'_>) {
        if !mem::replace(&mut self.is_on_disk, true)
            && let Err(error) = self.create()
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

    fn create(&self) -> io::Result<()> {
        let folder = self.path.parent().ok_or(ErrorKind::NotFound)?;
        fs::create_dir_all(folder)?;
        File::create(&self.path)?.sync_all()?;
        File::open(folder)?.sync_all()
    }
}
