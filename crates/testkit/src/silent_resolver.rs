//! A fake DNS resolver, with lookups that hang and a host whose address can change.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;

use tempfile::TempDir;

use super::preload;

/// Blocks lookups of names that begin with `silent` until [`SilentResolver::answer`] is called.
#[derive(Clone)]
pub struct SilentResolver(Arc<TempDir>);

impl SilentResolver {
    /// Creates the resolver, and compiles its preload library.
    pub fn new() -> Self {
        let dir = TempDir::with_prefix("redis-lock-").expect("a temporary directory");
        preload::build(
            dir.path(),
            "silent_resolver",
            include_str!("silent_resolver.c"),
        );
        Self(Arc::new(dir))
    }

    /// Makes the blocked lookups return a failure.
    pub fn answer(&self) {
        File::create(self.0.path().join("answer")).expect("a file");
    }

    /// Makes the host name `moving` resolve to `address`, which may be two addresses separated by a space. An empty
    /// string makes the lookup fail.
    pub fn point_at(&self, address: &str) {
        fs::write(self.0.path().join("address"), address).expect("a file");
        // Reset the marker file that `was_asked` checks. Ignore errors, since it does not exist before the first
        // lookup.
        let _ = fs::remove_file(self.0.path().join("asked"));
    }

    /// Whether the host name `moving` was looked up since the last call of [`Self::point_at`].
    pub fn was_asked(&self) -> bool {
        self.0.path().join("asked").exists()
    }

    /// Makes `command` use this resolver.
    pub(super) fn give_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", self.0.path().join("silent_resolver.so"));
        command.env("SILENT_UNTIL", self.0.path().join("answer"));
        command.env("MOVING_TO", self.0.path().join("address"));
        command.env("MOVING_ASKED", self.0.path().join("asked"));
    }
}
