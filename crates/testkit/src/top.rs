//! Runs `redis-lock-top`.

use std::env;
use std::path::PathBuf;
use std::process::{Command, Output};

use crate::Server;

/// The program that cargo built in the same profile as the tests.
pub fn program() -> PathBuf {
    let tests = env::current_exe().expect("the path of the tests");
    let profile = tests.ancestors().nth(2).expect("the folder of the profile");
    let program = profile.join("redis-lock-top");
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

/// Runs the program to its end.
pub fn run(password: &str, arguments: &[&str]) -> Output {
    Command::new(program())
        .args(arguments)
        .env_remove("REDIS_URL")
        .env("REDISCLI_AUTH", password)
        .output()
        .unwrap()
}

/// Whether a command line of the documentation works on this server, once.
pub fn runs_once(server: &Server, arguments: &[&str]) -> Result<(), String> {
    let mut arguments = arguments.to_vec();
    arguments.retain(|argument| !argument.starts_with("redis://"));
    if !arguments.contains(&"--json") && !arguments.contains(&"--once") {
        arguments.push("--once");
    }
    let output = run(
        "",
        &[&[url(server).as_str()], arguments.as_slice()].concat(),
    );
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}
