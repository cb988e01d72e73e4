//! Checks the commands in the `sh` blocks.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::process::Command;

use testkit::cli::{self, runs_once};
use testkit::{Flavour, Server, deadline, module_path, on_every_server, root, wait_at_most};

use crate::pages::blocks_in;

/// Runs `redis-server --loadmodule MODULE` in a folder that has the module where cargo puts it, and acquires a lock.
/// A Unix socket replaces the default port, which may belong to another server.
fn grants_a_lock_with(module: &str, flavour: Flavour) -> Result<(), String> {
    let checkout = tempfile::tempdir().unwrap();
    let release = checkout.path().join("target/release");
    fs::create_dir_all(&release).unwrap();
    symlink(module_path(), release.join("libredis_lock.so")).unwrap();
    let mut server = Command::new(flavour.binary())
        .args(["--loadmodule", module])
        .args(["--port", "0", "--unixsocket", "socket", "--logfile", "log"])
        .current_dir(checkout.path())
        .spawn()
        .unwrap();
    let reply = wait_at_most(deadline(), || {
        let mut socket = UnixStream::connect(checkout.path().join("socket")).ok()?;
        socket.set_read_timeout(Some(deadline())).ok()?;
        socket.write_all(b"LOCK.ACQUIRE job alice 30000\r\n").ok()?;
        BufReader::new(socket).lines().next()?.ok()
    });
    server.kill().unwrap();
    server.wait().unwrap();
    if reply.as_ref().is_some_and(|line| line.starts_with(':')) {
        return Ok(());
    }
    let log = fs::read_to_string(checkout.path().join("log")).unwrap_or_default();
    Err(format!("no token, but {reply:?}\n{log}"))
}

/// The text of the Makefile and of the files that it includes.
fn makefiles() -> String {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let main = read("Makefile");
    let included = main
        .lines()
        .filter_map(|line| line.strip_prefix("include "));
    included.map(read).collect::<String>() + &main
}

/// Checks one line of a `sh` block. An unknown command is an error.
///
/// `redis-server`, `redis-lock-top` and the script behind `make run` are run. Other commands get at most a shallow
/// check, for example that a `make` target exists.
fn check_shell(line: &str, flavour: Flavour) -> Result<(), String> {
    let exists = |is_there: bool, what: &str| {
        is_there
            .then_some(())
            .ok_or_else(|| format!("not there: {what}"))
    };
    let words: Vec<&str> = line.split(' ').collect();
    match words.as_slice() {
        ["make", "run"] => {
            let tour = Command::new(root().join("scripts/tour"))
                .arg(module_path())
                .arg("--stop")
                .env("REDIS_SERVER", flavour.binary())
                .output()
                .unwrap();
            let shown = String::from_utf8_lossy(&tour.stdout).into_owned();
            tour.status.success().then_some(()).ok_or(shown)
        }
        ["make", target, ..] => {
            let rule = format!("{target}: ");
            let is_rule = |line: &str| line.starts_with(&rule) || line == rule.trim_end();
            exists(makefiles().lines().any(is_rule), target)
        }
        // Check only that the subcommand exists. `cli/tests/cli/page.rs` runs the full commands in docs/reference/cli.md.
        ["redis-lock", subcommand, ..] => {
            let help = cli::command("redis-lock")
                .args([subcommand, "--help"])
                .output()
                .unwrap();
            exists(help.status.success(), subcommand)
        }
        ["redis-server", "--loadmodule", module] => grants_a_lock_with(module, flavour),
        // `make build` runs this line, and `tests/newcomer/trial.py` runs that on a bare system.
        ["cargo", "build", "--release", "--locked"] => {
            let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
            exists(makefile.contains(&format!("\t{line}\n")), line)
        }
        ["redis-lock-top", arguments @ ..] => runs_once(&Server::start(flavour), arguments),
        ["pip", "install", folder] => exists(root().join(folder).is_dir(), folder),
        [".ci/run"] => exists(root().join(".ci/run").is_file(), line),
        // Nothing to check, since Cargo has already built the project for this test, and
        // `tests/newcomer/trial.py` runs the lines for Python. The upgrade tests of
        // `tests/server/compatibility` run the changelog's search.
        ["cargo", "build", "--locked", ..]
        | ["grep", "-RiE", ..]
        | ["python3", "-m", "venv", _]
        | [".", "target/venv/bin/activate"] => Ok(()),
        ["scripts/test", suite, "-k", filter, ..] => {
            let file = format!("tests/{suite}/{}.rs", filter.replace("::", "/"));
            exists(root().join(file).is_file(), filter)
        }
        // These commands are not run here. Check only that the files they name under `clients/` and `packaging/` exist,
        // and that paths under `dist/` contain the current version.
        [
            "apk" | "curl" | "docker" | "helm" | "kubectl" | "mvn" | "redis-cli" | "redis_exporter"
            | "sudo",
            ..,
        ] => words.iter().try_for_each(|word| {
            let is_file = word.starts_with("clients/") || word.starts_with("packaging/");
            let is_package = word.contains("dist/");
            exists(!is_file || root().join(word).is_file(), word)?;
            exists(
                !is_package || word.contains(env!("CARGO_PKG_VERSION")),
                word,
            )
        }),
        _ => Err(format!("no line that a test knows: {line}")),
    }
}

on_every_server! {
    fn sh_blocks_use_only_existing_commands_and_files(flavour) {
        for block in blocks_in("sh") {
            // A backslash at the end of a line continues the command.
            let lines: Vec<&str> = block.lines.iter().map(|line| line.trim_start()).collect();
            for line in lines.join("\n").replace("\\\n", "").lines() {
                let outcome = check_shell(line, flavour);
                outcome.unwrap_or_else(|problem| panic!("{}: {problem}", block.place));
            }
        }
    }
}
