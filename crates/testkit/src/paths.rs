//! Where files are.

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

/// A new folder under `target/tmp` that outlives all tests of this process. Runs that overlap must not
/// overwrite each other's files.
pub(super) fn scratch() -> PathBuf {
    let tests = env::current_exe().expect("the path of the tests");
    let parent = tests
        .ancestors()
        .nth(3)
        .expect("the target folder")
        .join("tmp");
    fs::create_dir_all(&parent).expect("a temporary directory");
    tempfile::tempdir_in(parent)
        .expect("a temporary directory")
        .keep()
}
