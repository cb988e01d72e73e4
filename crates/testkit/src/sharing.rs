//! Helpers for tests of locks with several holders (`SHARED` and `LIMIT`).

use std::collections::BTreeMap;

use crate::waiters::LONG;
use crate::{Reply, Server, ToWord, latest_server_micros, unix_millis, wait_until};

/// Acquires the lock `k` in shared mode with a long lease, and returns the token.
pub fn share(server: &Server, owner: &str) -> i64 {
    let request = ("LOCK.ACQUIRE", "k", owner, LONG, "SHARED");
    server.call(request).as_int()
}

/// Asks for `permits` of the semaphore `k` with a long lease, without waiting.
pub fn try_permits(server: &Server, owner: &str, limit: i64, permits: i64) -> Reply {
    server.call(format!(
        "LOCK.ACQUIRE k {owner} {LONG} LIMIT {limit} PERMITS {permits}"
    ))
}

/// Like [`try_permits`], but asserts the grant and returns its token.
#[track_caller]
pub fn take_permits(server: &Server, owner: &str, limit: i64, permits: i64) -> i64 {
    try_permits(server, owner, limit, permits).as_int()
}

/// The owners of a lock according to `LOCK.INFO`, sorted.
pub fn holders(server: &Server, key: impl ToWord) -> Vec<Vec<u8>> {
    let info = server.call(("LOCK.INFO", key));
    let owners = info.field("owners").items().chunks(2);
    let mut owners: Vec<Vec<u8>> = owners
        .map(|owner| {
            assert_eq!(owner[1], 1, "a share is one hold");
            owner[0].as_bytes().to_vec()
        })
        .collect();
    owners.sort();
    owners
}

/// The members of a sorted set with their scores.
pub fn members(server: &Server, key: impl ToWord) -> BTreeMap<Vec<u8>, i64> {
    let set = server.call(("ZRANGE", key, 0, -1, "WITHSCORES"));
    let member = |pair: &[Reply]| {
        let score = pair[1].as_text().parse().unwrap();
        (pair[0].as_bytes().to_vec(), score)
    };
    set.items().chunks(2).map(member).collect()
}

/// Returns the time at which `owner`'s lease on the shared lock `k` ends, in Unix milliseconds.
pub fn deadline_of(server: &Server, owner: &str) -> i64 {
    members(server, "k")[format!("o:{owner}").as_bytes()]
}

/// Asserts that the key of the shared lock `k` expires when the last of its holders' leases ends.
pub fn assert_expires_with_the_last(server: &Server) {
    let members = members(server, "k");
    let deadlines = members
        .iter()
        .filter(|(member, _)| member.starts_with(b"o:"));
    let latest = deadlines.map(|(_, score)| *score).max();
    assert_eq!(Some(server.deadline("k")), latest, "{members:?}");
}

/// Waits until any existing lease of at most `ttl` milliseconds has expired.
pub fn outwait(ttl: i64) {
    let begun = latest_server_micros() / 1_000;
    wait_until("leases to expire", || unix_millis() > begun + ttl);
}

/// The permits of an entry of `LOCK.QUEUE`, or of the `grants` of `LOCK.INFO`. The field comes last, and only if there
/// are several.
pub fn permits_of(entry: &Reply) -> i64 {
    let last = match entry {
        Reply::Map(fields) => fields.last().map(|(name, value)| (name, value)),
        flat => flat.items().last_chunk().map(|[name, value]| (name, value)),
    };
    match last {
        Some((name, permits)) if *name == "permits" => permits.as_int(),
        _ => 1,
    }
}
