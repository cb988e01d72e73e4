//! Name servers that do not answer until a test lets them.

use std::fs::File;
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

    /// Lets a process that is about to start ask this resolver.
    pub(super) fn give_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", self.0.path().join("silent_resolver.so"));
        command.env("SILENT_UNTIL", self.0.path().join("answer"));
    }
}
