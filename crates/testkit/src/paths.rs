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

/// Creates a directory that outlives all tests of this process. Its name is unique, so that concurrent runs do not
/// overwrite each other's files.
///
/// `scripts/test` sets `REDIS_LOCK_SCRATCH` to a parent directory outside the checkout, because the checkout's path may
/// contain spaces. It removes that directory afterwards.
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
