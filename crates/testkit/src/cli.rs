//! Runs `redis-lock` and `redis-lock-top`.

use std::env;
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::Server;

/// The `redis-lock` that cargo built in the same profile as the tests.
pub fn program() -> PathBuf {
    let tests = env::current_exe().expect("the path of the tests");
    let profile = tests.ancestors().nth(2).expect("the folder of the profile");
    let program = profile.join("redis-lock");
    assert!(
        program.is_file(),
        "no {}: `scripts/test` builds it",
        program.display()
    );
    program
}

pub fn url(server: &Server) -> String {
    format!("redis://127.0.0.1:{}", server.port())
}

/// Builds a command that has `redis-lock` and `redis-lock-top` on its `PATH`. All `REDIS*` environment variables are
/// removed, so that the developer's own URLs and passwords are not used.
pub fn command(name: impl AsRef<OsStr>) -> Command {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = [program().with_file_name("")]
        .into_iter()
        .chain(env::split_paths(&path));
    let mut command = Command::new(name);
    command
        .env("PATH", env::join_paths(folders).unwrap())
        .stdin(Stdio::null());
    for (variable, _) in env::vars_os() {
        if variable.to_string_lossy().starts_with("REDIS") {
            command.env_remove(variable);
        }
    }
    command
}

/// Runs `redis-lock-top` against `server`, with `arguments` taken from the documentation. Drops their `redis://` URLs,
/// and makes the program exit after one report. Returns its standard error if it fails.
pub fn runs_once(server: &Server, arguments: &[&str]) -> Result<(), String> {
    let mut arguments = arguments.to_vec();
    arguments.retain(|argument| !argument.starts_with("redis://"));
    if !arguments.contains(&"--json") && !arguments.contains(&"--once") {
        arguments.push("--once");
    }
    let output = command("redis-lock-top")
        .arg(url(server))
        .args(arguments)
        .output()
        .unwrap();
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}
