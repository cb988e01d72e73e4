//! Detects a temporary `replica-priority 0` that `CONFIG REWRITE` has saved to the configuration file. The module sets
//! that priority while it holds a stale replica back from promotion.
//!
//! The module normally corrects the file at once. If the server is killed first, the module corrects it at the next
//! start, using the real priority that it recorded in a file in `dir`. If the module is removed before that start, the
//! 0 would stay for good.

use crate::config::{Config, Directive, Origin};
use std::fs;

/// Returns the priority that the operator had configured, if `line` is a `replica-priority 0` that came from the
/// module.
pub(super) fn real_priority(config: &Config, line: &Directive) -> Option<u32> {
    let is_zero = line.values.first().is_some_and(|word| word.bytes == b"0");
    if line.name != "replica-priority" || line.origin != Origin::MainFile || !is_zero {
        return None;
    }
    let port = config.port().unwrap_or_else(|| "0".to_owned());
    let note = fs::read_to_string(config.dir.join(format!("redis-lock-{port}.held-back"))).ok()?;
    let priority = note.lines().find_map(|one| one.strip_prefix("priority "))?;
    priority.parse().ok().filter(|priority| *priority > 0)
}
