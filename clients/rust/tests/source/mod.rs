//! Lists the source files under a path, for the tests that examine the crate's code.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| files(&entry.unwrap().path()))
            .collect(),
        Err(_) => vec![path.to_owned()],
    }
}
