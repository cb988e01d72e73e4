//! Tells the operator of an old configuration that the coordinator is a module of its own.

use super::state::Deprecated;
use module_api::{Context, Value, call, is_module_loaded};
use std::env::consts::DLL_SUFFIX;
use std::ffi::CStr;
use std::path::PathBuf;

/// The name of the coordinator module.
pub(super) const MODULE: &CStr = c"quorum";

/// Where the packages install this module.
const PACKAGED: &str = "/usr/lib/redis/modules/libredis_lock.so";

impl Deprecated {
    /// Names the line to add, if the configuration has quorum nodes and no module that uses them.
    pub(crate) fn missing_coordinator(&self, ctx: Context<'_>) -> Option<String> {
        if self.settings.nodes.is_empty() || is_module_loaded(MODULE) {
            return None;
        }
        let own = own_path(ctx).unwrap_or_else(|| PACKAGED.into());
        let path = own.with_file_name(format!("libredis_quorum{DLL_SUFFIX}"));
        Some(format!(
            "lock.quorum-nodes is set, but the module that has LOCK.QACQUIRE is not loaded. Add this line to the \
             configuration: loadmodule {}",
            quoted(&path.to_string_lossy())
        ))
    }

    /// Logs that advice once. The cron calls this, because only then has the server loaded all modules.
    pub(crate) fn warn_of_missing_coordinator(&mut self, ctx: Context<'_>) {
        if !self.has_warned
            && let Some(advice) = self.missing_coordinator(ctx)
        {
            self.has_warned = true;
            ctx.warn(&format!("redis-lock: {advice}"));
        }
    }
}

/// The file that this module was loaded from. `None` where `MODULE` is disabled.
fn own_path(ctx: Context<'_>) -> Option<PathBuf> {
    let modules = call(ctx, c"MODULE", c"", &[b"LIST"]);
    let own = modules
        .items()
        .iter()
        .find(|module| field(module, "name") == Some("lock"))?;
    field(own, "path").map(PathBuf::from)
}

/// A text in a list of names and values.
fn field<'v>(list: &'v Value, name: &str) -> Option<&'v str> {
    list.items().chunks(2).find_map(|pair| match pair {
        [found, value] if found.text() == name.as_bytes() => str::from_utf8(value.text()).ok(),
        _ => None,
    })
}

/// A path as one word of a configuration file.
fn quoted(path: &str) -> String {
    let escaped = path.as_bytes().escape_ascii().to_string();
    if escaped == path && !path.contains(' ') {
        escaped
    } else {
        format!("\"{escaped}\"")
    }
}
