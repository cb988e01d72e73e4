//! The journal of held locks. `tests/system/faults/server.rs` also kills servers under random traffic.

mod file;
mod pauses;
mod random_crashes;
mod restoring;
mod scripts;
mod snapshots;
#[cfg(target_os = "linux")]
mod writer;

use std::fs;
use std::path::PathBuf;

use testkit::waiters::LONG;
use testkit::{Flavour, Server, ServerBuilder, Stopped, wait_until};

/// A lease that the journal's thread writes, and that a pause covers. `LONG` is written before the reply.
const SHORT: i64 = 50_000;

fn build(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour).without_follower()
}

fn journal_of(server: &Server) -> PathBuf {
    let name = format!("redis-lock-{}.journal", server.port());
    server.dir().join(name)
}

/// The value of `lock_journal_NAME` in `INFO`.
fn journal_field(server: &Server, name: &str) -> u64 {
    server.info_number("lock", &format!("lock_journal_{name}"))
}

fn is_in_file(server: &Server, text: &str) -> bool {
    let bytes = fs::read(journal_of(server)).unwrap_or_default();
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}

fn wait_in_file(server: &Server, text: &str) {
    wait_until(&format!("{text} in the journal"), || {
        is_in_file(server, text)
    });
}

fn crash(server: Server) -> Server {
    server.kill().start()
}

fn stop_without_saving(server: Server) -> Stopped {
    server.raw().send("SHUTDOWN NOSAVE");
    server.wait_for_end()
}

/// Acquires `key` for alice with a long lease, and returns the token.
#[track_caller]
fn hold(server: &Server, key: &str) -> i64 {
    server.call(("LOCK.ACQUIRE", key, "alice", LONG)).as_int()
}

fn renews(server: &Server, key: &str, owner: &str, token: i64) -> bool {
    let reply = server.call(("LOCK.RENEW", key, owner, LONG, "TOKEN", token));
    reply.as_int() == 1
}

fn quiet_ms(server: &Server) -> i64 {
    server.info_number("lock", "lock_quiet_ms").cast_signed()
}

#[track_caller]
fn assert_grants_at_once(server: &Server) {
    assert_eq!(quiet_ms(server), 0);
    hold(server, "free");
    assert_eq!(server.call("LOCK.RELEASE free alice"), 1);
}

/// Asserts that even the shortest lease is refused, for what is left of a pause of `ms` that began a moment ago.
#[track_caller]
fn assert_pauses_for(server: &Server, ms: i64) {
    let reply = server.call("LOCK.ACQUIRE free rival 1");
    assert_eq!(reply.error_code(), Some("QUIET"), "{reply:?}");
    let left = quiet_ms(server);
    assert!((ms - 8_000..ms + 4_000).contains(&left), "{left} of {ms}");
}

/// The line of `LOCK.DOCTOR` that has `words`.
fn doctor_line(server: &Server, words: &str) -> Option<String> {
    let reply = server.call("LOCK.DOCTOR");
    let mut lines = reply.items().iter().map(|line| line.as_text().to_owned());
    lines.find(|line| line.contains(words))
}
