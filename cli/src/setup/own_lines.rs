//! Recognises the lines of a configuration that belong to our modules, or that `setup` has written.

use super::instance::Running;
use super::settings::{KEEPALIVE, MAX_LAG, MAX_TTL, MIGRATION, MIN_REPLICAS};
use crate::config::Directive;

/// The comment that `setup` writes above the lines that it appends.
pub(super) const HEADING: &str = "# Added by redis-lock setup";

/// The settings for which `setup` may append a line, each with the server's default value.
pub(super) const STOCK: [(&str, &str); 5] = [
    (MAX_TTL, "0"),
    (MIN_REPLICAS, "0"),
    (MAX_LAG, "10"),
    (MIGRATION, "yes"),
    (KEEPALIVE, "300"),
];

pub(super) const MODULES: [&str; 2] = ["lock", "quorum"];

/// Whether `line` is the `loadmodule` line of our module `name`. If the module's file has been renamed, the line is
/// recognised only while the running server has that module loaded.
pub(super) fn loads_module(line: &Directive, name: &str, running: Option<&Running>) -> bool {
    let file = line
        .values
        .first()
        .filter(|_| line.name == "loadmodule")
        .and_then(|word| word.path().file_name());
    let mut loaded = running.iter().flat_map(|running| &running.modules);
    file.is_some_and(|file| {
        file.to_string_lossy().contains(&format!("libredis_{name}"))
            || loaded.any(|(module, path)| module == name && path.file_name() == Some(file))
    })
}
