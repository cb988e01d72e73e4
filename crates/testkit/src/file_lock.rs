//! Stands in for another process that has a server's file open.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FlockOperation, fcntl_lock};

/// Locks the file as `lockf` does, until this process closes any handle of it.
pub fn lock_file(path: &Path) -> File {
    let file = File::options().write(true).open(path).expect("the file");
    fcntl_lock(&file, FlockOperation::LockExclusive).expect("a lock on the file");
    file
}
