//! Programs and configurations of the last release keep working, and the data of every release loads.
//!
//! `surface.txt` has the last release's commands, options, settings and fields, and some calls with the type of their
//! reply. It leaves out the names that the release's pages call deprecated.
//!
//! `released/` has a folder for each release, named by its version and recorded from a build of it on Redis 7.0. Add
//! one with each release, and never change an existing one. Each folder contains:
//!
//! - `dump.rdb` and `appendonlydir`: the same locks in both kinds of file, with leases of a hundred years.
//! - `holds.json`: key, owner and token of each hold in those files.
//! - `journal`, from 0.2.0 on: a journal with such locks, and its own `holds.json`.

mod doctor_words;
mod names;
mod stored_data;
mod upgrade;
mod words;

use std::fs;
use std::path::PathBuf;

use testkit::{
    Flavour, Server, ServerBuilder, Stopped, coordinator_path, last_release, module_path,
};

/// The paths of this build's two modules.
fn current_modules() -> [PathBuf; 2] {
    [module_path(), coordinator_path()]
}

/// The paths of the last release's two modules.
fn last_modules() -> [PathBuf; 2] {
    let folder = last_release().expect("the last release, which make test-upgrade builds");
    current_modules().map(|path| folder.join(path.file_name().unwrap()))
}

/// Configures a server with the last release's modules. It has an append-only file with `appendfsync always`, so that
/// it can vote as a quorum node right after it starts.
fn with_last_release(flavour: Flavour) -> ServerBuilder {
    let paths = last_modules().map(|path| format!("\"{}\"", path.display()));
    Server::build(flavour)
        .aof()
        .without_module()
        .config("loadmodule", &paths.join("\nloadmodule "))
}

/// Changes the `loadmodule` lines of a stopped server from one release's modules to another's.
fn replace_modules(stopped: &Stopped, from: &[PathBuf; 2], to: &[PathBuf; 2]) {
    let file = stopped.dir().join("server.conf");
    let mut text = fs::read_to_string(&file).unwrap();
    for (from, to) in from.iter().zip(to) {
        let from = from.to_str().unwrap();
        assert!(text.contains(from), "{text}");
        text = text.replace(from, to.to_str().unwrap());
    }
    fs::write(file, text).unwrap();
}
