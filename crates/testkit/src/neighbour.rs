//! Small C modules that tests load alongside the lock module.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::{Server, preload};

static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let dir = &crate::paths::scratch();
    preload::build(dir, "neighbour", include_str!("neighbour.c"))
});

/// Returns the path of the test module that [`Server::load_neighbour`] loads, compiling it on first use.
pub(super) fn library() -> &'static Path {
    &LIBRARY
}

impl Server {
    /// Loads a test module whose command `RELAY command [arg ...]` runs another command through the module API.
    pub fn load_relay(&self) {
        self.load_source("relay", include_str!("relay.c"));
    }

    /// Loads a module with the commands `WORK.*`, some of which block without declaring the `blocking` flag.
    pub fn load_worker(&self) {
        self.load_source("worker", include_str!("worker.c"));
    }

    /// Loads an authentication module with the command `LOGIN`.
    pub fn load_directory(&self) {
        self.load_source("directory", include_str!("directory.c"));
    }

    fn load_source(&self, name: &str, source: &str) {
        let library = preload::build(self.dir(), name, source);
        let path = library.to_str().expect("a path of text");
        assert_eq!(self.call(("MODULE", "LOAD", path)), "OK");
    }

    /// Loads a test module that subscribes to keyspace events. Its handler reads the event's key, and deletes the key
    /// if its name begins with `prey`. With `REDIS_LOCK_NEIGHBOUR`, the module may already be loaded.
    pub fn load_neighbour(&self) {
        let path = library().to_str().expect("a path of text");
        let loaded = self.call(("MODULE", "LOAD", path));
        assert!(loaded == "OK" || env::var_os("REDIS_LOCK_NEIGHBOUR").is_some());
    }
}
