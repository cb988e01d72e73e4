//! Warns if a restart would drop the lock module or the coordinator module, as it does after `MODULE LOAD`.
//!
//! A wrong warning is worse than a missing one, because a server does not start with two `loadmodule` lines for one
//! module. So a module counts as dropped only if every such line is known to load another module.

use super::advice::NOTE;
use crate::startup::StartupConfig;
use module_api::{Context, Value, call};
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};

/// The names of our modules. Their released files are called `libredis_NAME`.
const OWN_MODULES: [&str; 2] = ["lock", "quorum"];

/// An entry of `MODULE LIST`.
struct LoadedModule {
    name: String,
    /// The path as it was given to `loadmodule` or `MODULE LOAD`.
    path: PathBuf,
    /// The load arguments. Those of our modules are names and numbers, and so hold no secret.
    arguments: Vec<String>,
}

/// Returns a note for each of our modules that is loaded, and that the startup configuration would not load.
pub(super) fn unconfigured_module_notes(ctx: Context<'_>, startup: &StartupConfig) -> Vec<String> {
    if !startup.unreadable_sources.is_empty() || startup.has_relative_include {
        return Vec::new();
    }
    let loaded = loaded_modules(ctx);
    let is_dropped = |module: &&LoadedModule| {
        let lines = startup.directives.iter();
        lines
            .filter(|line| line.name == "loadmodule")
            .filter_map(|line| line.values.first())
            .all(|path| {
                module_name_at(Path::new(path), &loaded).is_some_and(|name| name != module.name)
            })
    };
    loaded
        .iter()
        .filter(|module| OWN_MODULES.contains(&module.name.as_str()))
        .filter(is_dropped)
        .map(|module| unconfigured_module_note(module, startup))
        .collect()
}

/// The reply to `MODULE LIST`. Empty if that command is disabled or renamed.
fn loaded_modules(ctx: Context<'_>) -> Vec<LoadedModule> {
    let reply = call(ctx, c"MODULE", c"", &[b"LIST"]);
    let text = |value: &Value| String::from_utf8_lossy(value.text()).into_owned();
    // Each entry alternates field names and values, for `name`, `ver`, `path` and `args`.
    let entries = reply.items().iter();
    entries
        .map(|entry| LoadedModule {
            name: text(entry.item(1)),
            path: OsStr::from_bytes(entry.item(5).text()).into(),
            arguments: entry.item(7).items().iter().map(text).collect(),
        })
        .collect()
}

/// The name of the module in the file at `path`. `None` if the file is unknown: it could then be a renamed copy of one
/// of our modules, or another release of it.
fn module_name_at<'m>(path: &Path, loaded: &'m [LoadedModule]) -> Option<&'m str> {
    if let Some(module) = loaded.iter().find(|module| same_file(&module.path, path)) {
        return Some(&module.name);
    }
    let stem = path.file_stem()?.to_str()?.strip_prefix("libredis_")?;
    OWN_MODULES.into_iter().find(|name| *name == stem)
}

/// Whether both paths lead to one file. If a path does not exist, the two are compared as text.
///
/// `fs::canonicalize` would crash Debian's Valkey. `realpath` allocates its result with the server's jemalloc, but Valkey
/// loads modules with `RTLD_DEEPBIND`, so the module would pass that result to libc's `free`.
fn same_file(one: &Path, other: &Path) -> bool {
    let inode = |path| fs::metadata(path).map(|file| (file.dev(), file.ino()));
    match (inode(one), inode(other)) {
        (Ok(one), Ok(other)) => one == other,
        _ => one == other,
    }
}

/// The note must not contain "the loadmodule line of". Released versions of `redis-lock setup` look for those words to
/// find a module that is loaded on the command line, and then add no line for it.
fn unconfigured_module_note(module: &LoadedModule, startup: &StartupConfig) -> String {
    let path = quoted(&path_for_startup(&module.path));
    let words = [&[path], module.arguments.as_slice()].concat().join(" ");
    let remedy = match &startup.main_file {
        Some(file) => format!("Add this line to {file}: loadmodule {words}"),
        None => format!("Add this to the command line: --loadmodule {words}"),
    };
    format!(
        "{NOTE}A restart will drop the {} module, since neither the configuration files nor the command line load it. \
         {remedy}",
        module.name
    )
}

/// Makes `path` absolute, since the next start may have another working directory. A bare file name is kept, because
/// the dynamic linker searches its own directories for it.
fn path_for_startup(path: &Path) -> PathBuf {
    if path.parent() == Some(Path::new("")) {
        return path.to_owned();
    }
    path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Formats `path` as one word of a configuration file.
fn quoted(path: &Path) -> String {
    let escaped = path.as_os_str().as_bytes().escape_ascii().to_string();
    if escaped.contains([' ', '\\']) {
        format!("\"{escaped}\"")
    } else {
        escaped
    }
}
