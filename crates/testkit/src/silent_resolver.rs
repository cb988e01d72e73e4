//! Name servers that do not answer until a test lets them, and a name that a test can move.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;

use tempfile::TempDir;

use super::preload;

/// For hosts whose names begin with `silent` there is no answer before [`SilentResolver::answer`].
#[derive(Clone)]
pub struct SilentResolver(Arc<TempDir>);

impl SilentResolver {
    /// One that says nothing yet.
    pub fn new() -> Self {
        let dir = TempDir::with_prefix("redis-lock-").expect("a temporary directory");
        preload::build(
            dir.path(),
            "silent_resolver",
            include_str!("silent_resolver.c"),
        );
        Self(Arc::new(dir))
    }

    /// Says that no name can be looked up.
    pub fn answer(&self) {
        File::create(self.0.path().join("answer")).expect("a file");
    }

    /// Lets the host `moving` stand for this address, or for two with a space between them. With none, it cannot be looked up.
    pub fn point_at(&self, address: &str) {
        fs::write(self.0.path().join("address"), address).expect("a file");
        // There is none before the first look-up.
        let _ = fs::remove_file(self.0.path().join("asked"));
    }

    /// Whether that host was looked up since then.
    pub fn was_asked(&self) -> bool {
        self.0.path().join("asked").exists()
    }

    /// Lets a process that is about to start ask this resolver.
    pub(super) fn give_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", self.0.path().join("silent_resolver.so"));
        command.env("SILENT_UNTIL", self.0.path().join("answer"));
        command.env("MOVING_TO", self.0.path().join("address"));
        command.env("MOVING_ASKED", self.0.path().join("asked"));
    }
}
