//! Shared test utilities.

mod job;
mod terminal;

pub(crate) use job::{Wrapper, wait_for_waiters};
pub(crate) use terminal::{Terminal, has_line};

use std::process::Command;
use testkit::access::documented_rules;
use testkit::{Server, cli};

/// A key that clears the screen and rings the bell if it is printed unescaped.
pub(crate) const EVIL: &[u8] = b"evil\x1b[2J\x07";

/// The escaped form of [`EVIL`].
pub(crate) const EVIL_SHOWN: &str = "evil\\u{1b}[2J\\u{7}";

/// Builds a `redis-lock` command that connects to `server`. `arguments` is split at whitespace.
pub(crate) fn redis_lock(server: &Server, arguments: &str) -> Command {
    redis_lock_at(&cli::url(server), arguments)
}

pub(crate) fn redis_lock_at(url: &str, arguments: &str) -> Command {
    let mut command = cli::command("redis-lock");
    command
        .env("REDIS_URL", url)
        .args(arguments.split_whitespace());
    command
}

/// Returns the comma-separated URLs of these local ports, for use as `REDIS_URL`.
pub(crate) fn urls(ports: impl IntoIterator<Item = u16>) -> String {
    let urls: Vec<_> = ports
        .into_iter()
        .map(|port| format!("redis://127.0.0.1:{port}"))
        .collect();
    urls.join(",")
}

pub(crate) trait Expect {
    /// Runs the command, and returns its standard output and error. Asserts the exit status, and
    /// that the output has no control characters except newlines.
    fn exits(&mut self, status: i32) -> (String, String);

    #[track_caller]
    fn succeeds(&mut self) -> String {
        self.exits(0).0
    }

    #[track_caller]
    fn fails(&mut self, status: i32, cause: &str) {
        let (_, error) = self.exits(status);
        assert!(error.contains(cause), "{cause:?} is not in {error:?}");
    }

    #[track_caller]
    fn json(&mut self, status: i32) -> serde_json::Value {
        serde_json::from_str(&self.exits(status).0).unwrap()
    }
}

impl Expect for Command {
    #[track_caller]
    fn exits(&mut self, status: i32) -> (String, String) {
        let output = self.output().unwrap();
        assert_eq!(
            output.status.code(),
            Some(status),
            "{:?}: {output:?}",
            self.get_args()
        );
        let texts = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let is_text = |char: char| char == '\n' || !char.is_control();
        assert!(texts.concat().chars().all(is_text), "{texts:?}");
        texts.into()
    }
}

/// Creates the ACL user `role`, with the password `secret` and the permissions that
/// docs/operate/operations.md lists for that role.
pub(crate) fn add_documented_user(server: &Server, role: &str) {
    let has = |command| !server.call(("COMMAND", "INFO", command)).items()[0].is_nil();
    for (command, on) in [("lock.info", "server"), ("lock.qinfo", "coordinator")] {
        if has(command) {
            let rules = documented_rules(role, on);
            let reply = server.call(format!("ACL SETUSER {role} on >secret {rules}").trim_end());
            assert_eq!(reply, "OK");
        }
    }
}

pub(crate) fn login(user: &str) -> [(&str, &str); 2] {
    [("REDIS_LOCK_USER", user), ("REDIS_LOCK_AUTH", "secret")]
}
