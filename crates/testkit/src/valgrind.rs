//! Runs servers under Valgrind to find memory errors in the module.
//!
//! Set `REDIS_LOCK_VALGRIND=1` to run each `Server` this way. An error is ignored unless its stack trace includes the
//! module. `valgrind.supp` suppresses known reports from code that the module calls, and gives the reasons.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

const SUPPRESSIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/valgrind.supp");

/// Whether servers run under valgrind.
pub fn is_on() -> bool {
    env::var_os("REDIS_LOCK_VALGRIND").is_some_and(|value| value == "1")
}

/// Returns a command that runs `binary` under Valgrind and writes the report to `dir`. Errors do not affect the exit
/// status, since the server's own leaks must not fail a test.
pub(super) fn command(binary: &Path, dir: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command
        .arg("--leak-check=full")
        .arg("--errors-for-leak-kinds=definite")
        .arg("--show-leak-kinds=definite")
        .arg(format!("--suppressions={SUPPRESSIONS}"))
        // Keep forked children, such as those that write snapshots, from repeating the parent's leaks.
        .arg("--child-silent-after-fork=yes")
        // Keep symbols, so that the module's stack frames have names even after it was unloaded.
        .arg("--keep-debuginfo=yes")
        // Stacks must be deep enough to include the module's frames among the server's.
        .arg("--num-callers=40")
        // Include the process id, so that a restart does not overwrite the report.
        .arg(format!("--log-file={}/valgrind.%p.log", dir.display()))
        .arg(binary);
    command
}

/// Returns the errors that involve the module, from all Valgrind reports in `dir`.
pub(super) fn errors_in(dir: &Path) -> Vec<String> {
    let mut errors = Vec::new();
    for file in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = file.file_name();
        if name.to_string_lossy().starts_with("valgrind.") {
            let report = fs::read(file.path()).unwrap_or_default();
            errors.extend(module_errors(&String::from_utf8_lossy(&report)));
        }
    }
    errors
}

/// Returns the errors in a Valgrind report whose stack trace includes the module.
pub fn module_errors(report: &str) -> Vec<String> {
    let mut errors = vec![String::new()];
    for line in report.lines() {
        // Each line has the form `==<pid>== <text>`. A line with empty text separates two errors.
        let text = line.split_once("== ").map_or("", |(_, text)| text);
        if text.is_empty() {
            errors.push(String::new());
        } else if let Some(error) = errors.last_mut() {
            error.push_str(text);
            error.push('\n');
        }
    }
    errors.retain(|error| error.lines().any(is_frame_of_module));
    errors
}

/// Whether `line` is a stack frame of the module. Any frame in a `.rs` file counts, since the servers contain no Rust
/// code.
fn is_frame_of_module(line: &str) -> bool {
    let is_frame = line.trim_start().starts_with("at 0x") || line.trim_start().starts_with("by 0x");
    is_frame
        && (line.contains("libredis_lock")
            || line.contains("redis_lock::")
            || line.contains(".rs:"))
}
