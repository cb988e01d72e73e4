//! Helpers that block a client in an arbitrary lock request, and assertions about holders and queues.

use crate::{Raw, Reply, Server, ToWord, ToWords, wait_until};

/// Sends `request` on a new connection and waits until it blocks, so successive calls queue in order.
pub fn waiter(server: &Server, request: impl ToWords) -> Raw {
    waiter_in(server, 0, request)
}

/// Like [`waiter`], but selects `database` first.
pub fn waiter_in(server: &Server, database: u32, request: impl ToWords) -> Raw {
    let before = server.blocked_clients();
    let mut client = server.raw();
    assert_eq!(client.call(format!("SELECT {database}")), "OK");
    client.send(request);
    server.wait_for_blocked(before + 1);
    client
}

/// Asserts that no waiters remain, and unloads the module to prove that no blocked client or timer has leaked.
pub fn assert_nobody_waits(server: &Server) {
    server.wait_for_blocked(0);
    assert_eq!(server.info_number("lock", "lock_waiters"), 0);
    assert_eq!(server.info_number("lock", "lock_contended_keys"), 0);
    assert_eq!(server.call("LOCK.CONTENDED"), Reply::Array(Vec::new()));
    wait_until("the module to be unloaded", || {
        server.call("MODULE UNLOAD lock") == "OK"
    });
}

/// Asserts that `owner` is the only holder of `key`, with a hold count of `holds`.
pub fn assert_held(server: &Server, key: impl ToWord, owner: impl ToWord, holds: i64) {
    let owners = vec![Reply::bulk(owner.to_word()), Reply::Int(holds)];
    let info = server.call(("LOCK.INFO", key));
    assert_eq!(*info.field("owners"), Reply::Array(owners));
}
