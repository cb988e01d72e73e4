//! Warns if an old configuration sets `lock.quorum-nodes` without loading the coordinator module.

use super::state::DeprecatedSettings;
use module_api::{Context, Value, call, is_module_loaded};
use std::env::consts::DLL_SUFFIX;
use std::ffi::CStr;
use std::path::PathBuf;

/// The name of the coordinator module.
pub(super) const MODULE: &CStr = c"quorum";

/// The path at which the system packages install this module.
const PACKAGED: &str = "/usr/lib/redis/modules/libredis_lock.so";

impl DeprecatedSettings {
    /// Returns advice with the missing `loadmodule` line, if quorum nodes are configured but the coordinator module is
    /// not loaded.
    pub(crate) fn missing_coordinator_advice(&self, ctx: Context<'_>) -> Option<String> {
        if self.settings.nodes.is_empty() || is_module_loaded(MODULE) {
            return None;
        }
        let own = own_module_path(ctx).unwrap_or_else(|| PACKAGED.into());
        let path = own.with_file_name(format!("libredis_quorum{DLL_SUFFIX}"));
        Some(format!(
            "lock.quorum-nodes is set, but the module that has LOCK.QACQUIRE is not loaded. Add this line to the \
             configuration: loadmodule {}",
            quoted(&path.to_string_lossy())
        ))
    }

    /// Logs the advice of `missing_coordinator_advice` once. Called from the cron, when all modules have been loaded.
    pub(crate) fn warn_of_missing_coordinator(&mut self, ctx: Context<'_>) {
        if !self.has_logged_missing_coordinator
            && let Some(advice) = self.missing_coordinator_advice(ctx)
        {
            self.has_logged_missing_coordinator = true;
            ctx.warn(&format!("redis-lock: {advice}"));
        }
    }
}

/// The file that this module was loaded from, according to `MODULE LIST`.
fn own_module_path(ctx: Context<'_>) -> Option<PathBuf> {
    let modules = call(ctx, c"MODULE", c"", &[b"LIST"]);
    let own = modules
        .items()
        .iter()
        .find(|module| field(module, "name") == Some("lock"))?;
    field(own, "path").map(PathBuf::from)
}

/// Looks up a string in a flat list of name-value pairs.
fn field<'v>(list: &'v Value, name: &str) -> Option<&'v str> {
    list.items().chunks(2).find_map(|pair| match pair {
        [found, value] if found.text() == name.as_bytes() => str::from_utf8(value.text()).ok(),
        _ => None,
    })
}

/// Quotes a path for a configuration file, if necessary.
fn quoted(path: &str) -> String {
    let escaped = path.as_bytes().escape_ascii().to_string();
    if escaped == path && !path.contains(' ') {
        escaped
    } else {
        format!("\"{escaped}\"")
    }
}
