//! Helpers for tests that take a quorum lock on the key `k`.

use crate::waiters::LONG;
use crate::{Reply, Server, wait_until};

/// The longest validity, in milliseconds, that a quorum grant with a TTL of [`LONG`] can report: the TTL minus the
/// allowance for clock drift.
pub const LONGEST: i64 = LONG - (LONG / 100 + 2);

/// Sends `LOCK.QACQUIRE` for `k`.
pub fn ask(node: &Server, owner: &str) -> Reply {
    node.call(("LOCK.QACQUIRE", "k", owner, LONG))
}

/// Acquires the quorum lock `k`, which must be free, and returns the token.
pub fn take(node: &Server, owner: &str) -> i64 {
    token(&ask(node, owner))
}

/// Extracts the token from a `[token, validity]` reply to `LOCK.QACQUIRE`. Panics on any other reply.
pub fn token(grant: &Reply) -> i64 {
    match grant {
        Reply::Array(items) if items.len() == 2 && items[1].as_int() > 0 => items[0].as_int(),
        other => panic!("{other:?} is no grant"),
    }
}

/// The token with which `owner` holds `k` on this node, if any.
pub fn held(node: &Server, owner: &str) -> Option<i64> {
    let info = node.call("LOCK.INFO k");
    let mut grants = info.field("grants").items().iter();
    let grant = grants.find(|grant| *grant.field("owner") == *owner)?;
    Some(grant.field("token").as_int())
}

/// Waits until `owner` holds `k` with `token` on all `nodes`.
pub fn wait_held(nodes: &[Server], owner: &str, token: i64) {
    wait_until("the token on every node", || {
        nodes.iter().all(|node| held(node, owner) == Some(token))
    });
}

/// Waits until `owner` holds the lock `k` with `token` on a majority of `nodes`. Waiting for all nodes could time out:
/// a node that has not yet received the previous holder's release still sees the lock as held, and so misses the new
/// grant.
pub fn wait_held_by_most(nodes: &[Server], owner: &str, token: i64) {
    wait_until("the token on a majority", || {
        let has = |node: &&Server| held(node, owner) == Some(token);
        nodes.iter().filter(has).count() > nodes.len() / 2
    });
}

/// Waits until `k` is free on all these nodes.
pub fn wait_free(nodes: &[Server]) {
    wait_until("no node to have the lock", || {
        nodes.iter().all(|node| node.call("EXISTS k") == 0)
    });
}

/// Waits until the number of clients blocked on this coordinator equals `clients`.
pub fn wait_asking(node: &Server, clients: u64) {
    wait_until("the requests to be under way", || {
        node.info_number("quorum", "quorum_waiting") == clients
    });
}
