//! Compiles C libraries for `LD_PRELOAD` and `MODULE LOAD`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds `<name>.so` in `dir` from the source of a library.
pub(super) fn build(dir: &Path, name: &str, source: &str) -> PathBuf {
    let file = dir.join(name).with_extension("c");
    let library = file.with_extension("so");
    fs::write(&file, source).expect("a file for a library's source");
    let status = Command::new("cc")
        .args(["-O2", "-shared", "-fPIC", "-o"])
        .args([&library, &file])
        .arg("-ldl")
        .status()
        .expect("cc, which `scripts/install-deps` installs");
    assert!(status.success(), "cc: {status}");
    library
}
