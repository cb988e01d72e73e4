//! Programs, configurations and data of earlier releases keep working.
//!
//! `released/` has a folder for each earlier release, named by its version and recorded from a build of it on
//! Redis 7.0. Add one with each release, and never change an existing one. Each folder contains:
//!
//! - `surface.txt`: the release's commands, options, settings and fields, and some calls with the type of their reply.
//! - `dump.rdb` and `appendonlydir`: the same locks in both kinds of file, with leases of a hundred years.
//! - `holds.json`: key, owner and token of each hold in those files.

mod doctor_words;
mod names;
mod node_commands;
mod settings;
mod stored_data;
mod upgrade;
mod words;

use std::env;
use std::fs;
use std::path::PathBuf;

use testkit::{Flavour, Server, ServerBuilder, root};

/// An ACL user for coordinators, with the commands that the example in the docs of 0.1.0 allows.
const OLD_ACL: &str = "coordinator on >secret ~* +lock.qvote +lock.qsettle +lock.qunvote +lock.qextend \
                       +lock.qrelock +lock.qend +lock.info";

/// The folders in `released/`, one for each earlier release.
fn releases() -> Vec<PathBuf> {
    let folder = root().join("tests/server/compatibility/released");
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let releases: Vec<PathBuf> = paths.filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty());
    releases
}

/// Configures a server with the module of 0.1.0. It has an append-only file with `appendfsync always`, so that it can
/// vote as a quorum node right after it starts.
fn first_release(flavour: Flavour) -> ServerBuilder {
    let module = format!("\"{}\"", first_release_path());
    Server::build(flavour)
        .aof()
        .without_module()
        .config("loadmodule", &module)
}

fn first_release_path() -> String {
    env::var("REDIS_LOCK_MODULE_FIRST")
        .expect("the module of 4eb956f, which make test-upgrade builds")
}
