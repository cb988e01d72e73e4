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
        let file = File::create_new(dir.path().join("ahead")).expect("a file for a clock");
        file.set_len(24).expect("room for a clock");
        Self {
            dir: Arc::new(dir),
            file: Arc::new(file),
        }
    }

    /// Sets the offset in milliseconds. A negative value puts the clock behind.
    pub fn set_ahead(&self, ms: i64) {
        let nanos = ms * 1_000_000;
        let written = self.file.write_all_at(&nanos.to_ne_bytes(), 0);
        written.expect("a clock to set");
    }

    /// Sets the offset of a running server's own monotonic clock, in milliseconds. The system's is not affected.
    pub fn set_server_monotonic_ahead(&self, ms: i64) {
        let mut is_wrapped = [0; 8];
        let read = self.file.read_exact_at(&mut is_wrapped, 16);
        read.expect("a clock to read");
        assert_ne!(is_wrapped, [0; 8], "no server exports getMonotonicUs");
        let nanos = ms * 1_000_000;
        let written = self.file.write_all_at(&nanos.to_ne_bytes(), 8);
        written.expect("a clock to set");
    }

    /// Makes a running server's own monotonic clock start again at zero.
    pub fn reset_server_monotonic(&self) {
        self.set_server_monotonic_ahead(i64::MIN / 1_000_000);
    }

    /// Makes `command` use this clock.
    pub(super) fn give_to(&self, command: &mut Command) {
        let path = |name: &str| -> PathBuf { self.dir.path().join(name) };
        command.env("LD_PRELOAD", path("set_clock.so"));
        command.env("SET_CLOCK", path("ahead"));
    }
}
