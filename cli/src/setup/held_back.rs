//! Finds a `replica-priority 0` that the module set while it held a replica back, and that a rewrite has saved.
//!
//! The module corrects the file at once. If the server is killed before that, the module does so at the next start,
//! from a note in `dir`. Without the module, the 0 would stay.

use crate::config::{Config, Directive, Origin};
use std::fs;

/// Returns the operator's priority, if `line` has the module's 0 in its place.
pub(super) fn real_priority(config: &Config, line: &Directive) -> Option<u32> {
    let is_zero = line.values.first().is_some_and(|word| word.bytes == b"0");
    if line.name != "replica-priority" || line.origin != Origin::MainFile || !is_zero {
        return None;
    }
    let port = Some(config.value_or("port", "6379")).filter(|port| port != "0");
    let port = port.unwrap_or_else(|| config.value_or("tls-port", "0"));
    let note = fs::read_to_string(config.dir.join(format!("redis-lock-{port}.held-back"))).ok()?;
    let priority = note.lines().find_map(|one| one.strip_prefix("priority "))?;
    priority.parse().ok().filter(|priority| *priority > 0)
}
