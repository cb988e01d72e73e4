//! A fake wall clock for servers, since tests cannot change the machine's clock.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use tempfile::TempDir;

use super::preload;

/// A clock with an adjustable offset from the machine's. Several servers can share one.
#[derive(Clone)]
pub struct SetClock {
    dir: Arc<TempDir>,
    file: Arc<File>,
}

impl SetClock {
    /// Creates a clock with offset 0, and compiles its preload library.
    pub fn new() -> Self {
        let dir = TempDir::with_prefix("redis-lock-").expect("a temporary directory");
        preload::build(dir.path(), "set_clock", include_str!("set_clock.c"));
        let file = File::create(dir.path().join("ahead")).expect("a file for a clock");
        let clock = Self {
            dir: Arc::new(dir),
            file: Arc::new(file),
        };
        clock.set_ahead(0);
        clock.set_server_monotonic_ahead(0);
        clock
    }

    /// Sets the offset in milliseconds. A negative value puts the clock behind.
    pub fn set_ahead(&self, ms: i64) {
        let nanos = ms * 1_000_000;
        let written = self.file.write_all_at(&nanos.to_ne_bytes(), 0);
        written.expect("a clock to set");
    }

    /// Sets the offset of the server's own monotonic clock, in milliseconds. Modules that ask the system are not
    /// affected. Nor is a server that counts processor ticks, such as Valkey 9.1.
    pub fn set_server_monotonic_ahead(&self, ms: i64) {
        let nanos = ms * 1_000_000;
        let written = self.file.write_all_at(&nanos.to_ne_bytes(), 8);
        written.expect("a clock to set");
    }

    /// Makes `command` use this clock.
    pub(super) fn give_to(&self, command: &mut Command) {
        let path = |name: &str| -> PathBuf { self.dir.path().join(name) };
        command.env("LD_PRELOAD", path("set_clock.so"));
        command.env("SET_CLOCK", path("ahead"));
    }
}
