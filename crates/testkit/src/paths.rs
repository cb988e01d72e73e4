//! Paths of the repository and of temporary files.

use std::path::{Path, PathBuf};
use std::{env, fs};

use tempfile::TempDir;

/// The root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the root of the repository")
}

/// The path of a file in a directory, as text.
pub fn path(dir: &TempDir, name: &str) -> String {
    dir.path().join(name).display().to_string()
}

/// A new folder that outlives all tests of this process. Runs that overlap must not overwrite each other's files.
///
/// `scripts/test` provides a parent outside the checkout, whose path may have spaces, and removes it afterwards.
pub(super) fn scratch() -> PathBuf {
    let tests = env::current_exe().expect("the path of the tests");
    let target = tests.ancestors().nth(3).expect("the target folder");
    let parent =
        env::var_os("REDIS_LOCK_SCRATCH").map_or_else(|| target.join("tmp"), PathBuf::from);
    fs::create_dir_all(&parent).expect("a temporary directory");
    tempfile::tempdir_in(parent)
        .expect("a temporary directory")
        .keep()
}
