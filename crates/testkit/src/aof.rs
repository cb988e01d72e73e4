//! Parses a server's append-only file into commands.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

use super::reply::Reply;
use super::words::Words;

/// All commands in the append-only files of the server in `dir`, oldest first.
///
/// Since Redis 7.0, a manifest lists several files in order. This function cannot parse an RDB preamble, so
/// [`super::ServerBuilder::aof`] disables the preamble.
pub(super) fn commands(dir: &Path) -> Vec<Words> {
    let folder = dir.join("appendonlydir");
    let manifest =
        fs::read_to_string(folder.join("appendonly.aof.manifest")).expect("an AOF manifest");
    let mut commands = Vec::new();
    for line in manifest.lines() {
        // The format is `file <name> seq <number> type <b, i or h>`. Type `h` marks obsolete files.
        let fields: Vec<&str> = line.split(' ').collect();
        let ["file", name, "seq", _, "type", kind, ..] = fields[..] else {
            panic!("not a line of an AOF manifest: {line}");
        };
        if kind != "h" {
            let mut file = BufReader::new(File::open(folder.join(name)).expect("an AOF file"));
            while !file.fill_buf().expect("a readable AOF file").is_empty() {
                let command =
                    Reply::read(&mut file).unwrap_or_else(|error| panic!("{name}: {error}"));
                commands.push(command.to_words());
            }
        }
    }
    commands
}
