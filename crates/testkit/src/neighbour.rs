//! Small C modules that tests load alongside the lock module.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::{Flavour, Server, preload};

static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let dir = &crate::paths::scratch();
    preload::build(dir, "neighbour", include_str!("neighbour.c"))
});

static INDEXER: LazyLock<PathBuf> = LazyLock::new(|| {
    let dir = &crate::paths::scratch();
    preload::build(dir, "indexer", include_str!("indexer.c"))
});

/// The lines that load the test modules of every server with `REDIS_LOCK_NEIGHBOUR`.
pub(super) fn config_lines(flavour: Flavour) -> Vec<String> {
    let mut lines = vec![format!("loadmodule \"{}\"", LIBRARY.display())];
    if flavour.at_least("valkey-8.1.1") {
        lines.push(format!("loadmodule {} only-calls", Server::indexer_path()));
    }
    lines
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

    /// Loads a module whose command filter leaves `errno` set.
    pub fn load_auditor(&self) {
        self.load_source("auditor", include_str!("auditor.c"));
    }

    /// Loads a module that does nothing, under the name of valkey-search and of Redis' search module.
    pub fn load_search(&self) {
        self.load_source("search", include_str!("search.c"));
    }

    /// Compiles a module from its C source, and loads it.
    pub fn load_source(&self, name: &str, source: &str) {
        let library = preload::build(self.dir(), name, source);
        let path = library.to_str().expect("a path of text");
        assert_eq!(self.call(("MODULE", "LOAD", path)), "OK");
    }

    /// Loads a test module that subscribes to keyspace events. Its handler reads the event's key, and deletes the key
    /// if its name begins with `prey`. With `REDIS_LOCK_NEIGHBOUR`, the module may already be loaded.
    pub fn load_neighbour(&self) {
        self.load_unless_in_mode(&LIBRARY);
    }

    /// Loads a test module that blocks the client in each keyspace event, which only Valkey allows. With
    /// `REDIS_LOCK_NEIGHBOUR`, the module may already be loaded.
    pub fn load_indexer(&self) {
        self.load_unless_in_mode(&INDEXER);
    }

    /// The file that [`Server::load_indexer`] loads, quoted for a configuration file.
    pub fn indexer_path() -> String {
        format!("\"{}\"", INDEXER.display())
    }

    fn load_unless_in_mode(&self, library: &Path) {
        let path = library.to_str().expect("a path of text");
        let loaded = self.call(("MODULE", "LOAD", path));
        assert!(loaded == "OK" || env::var_os("REDIS_LOCK_NEIGHBOUR").is_some());
    }
}
