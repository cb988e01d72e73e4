//! Helpers for tests in which clients wait for the lock `k`.

use crate::{Raw, Server, wait_until};

/// A TTL in milliseconds, for leases that should not expire during a test.
pub const LONG: i64 = 100_000;

/// Two ways to stop a server's writes, each with the command that resumes them: pausing clients, and requiring more
/// replicas than the server has.
pub const HALTS: [(&str, &str); 2] = [
    ("CLIENT PAUSE 100000 WRITE", "CLIENT UNPAUSE"),
    (
        "CONFIG SET min-replicas-to-write 5",
        "CONFIG SET min-replicas-to-write 0",
    ),
];

/// Opens a connection and sends a blocking request for `k` as `owner`, without a timeout. See `wait_in`.
pub fn waiter(server: &Server, owner: &str) -> Raw {
    let mut client = server.raw();
    wait_in(server, &mut client, owner, 0);
    client
}

/// Sends a blocking request for `k`, and waits until `owner` appears in the queue or `client` has a reply.
pub fn wait_in(server: &Server, client: &mut Raw, owner: &str, timeout: i64) {
    client.send(("LOCK.ACQUIRE", "k", owner, LONG, "BLOCK", timeout));
    wait_until("the client to wait", || {
        queue(server).iter().any(|waiter| waiter == owner) || client.has_reply()
    });
}

/// The owners of the first 1,000 waiters for `k`, in queue order.
pub fn queue(server: &Server) -> Vec<String> {
    let queue = server.call("LOCK.QUEUE k COUNT 1000");
    let owners = queue.items().iter().map(|line| line.field("owner"));
    owners.map(|owner| owner.as_text().to_owned()).collect()
}

/// Acquires the lock `k` for the owner `a`, and asserts that it is granted.
pub fn take(server: &Server) {
    assert!(server.call(("LOCK.ACQUIRE", "k", "a", LONG)).as_int() > 0);
}

/// Reads a waiter's token, asserts that `owner` holds `k` with it, and returns it.
pub fn granted(server: &Server, client: &mut Raw, owner: &str) -> i64 {
    let token = client.read().as_int();
    let info = server.call("LOCK.INFO k");
    assert_eq!(*info.field("token"), token);
    let owners = info.field("owners").items();
    assert!(
        owners.len() == 2 && owners[0] == owner && owners[1] == 1,
        "{info:?}"
    );
    // The lease must start when the lock is granted, not when it was requested.
    server.assert_lease("k", token, LONG);
    token
}

/// Asserts that the server has no waiters and no blocked clients.
pub fn nobody_waits(server: &Server) {
    assert!(server.call("LOCK.CONTENDED").items().is_empty());
    assert_eq!(server.info_number("lock", "lock_waiters"), 0);
    assert_eq!(server.blocked_clients(), 0);
}

/// The server's wall clock in milliseconds.
pub fn clock_of(server: &Server) -> i64 {
    let time = server.call("TIME").to_words();
    time.int(0) * 1_000 + time.int(1) / 1_000
}

/// Unloads the lock module. The server refuses that while the module has blocked clients or timers, so this retries
/// until any pending cleanup timer has fired.
pub fn unload(server: &Server) {
    unload_module(server, "lock");
}

/// Unloads the module `name`, retrying until the server accepts.
pub fn unload_module(server: &Server, name: &str) {
    wait_until("the module to be unloaded", || {
        server.call(("MODULE", "UNLOAD", name)) == "OK"
    });
}

/// Closes all normal client connections except the one that `server.call` uses, asserts that no waiters remain, and
/// deletes all keys.
pub fn clear(server: &Server) {
    server.call("CLIENT KILL TYPE normal");
    nobody_waits(server);
    assert_eq!(server.call("FLUSHALL"), "OK");
}

/// Calls `attempt` with a time budget in milliseconds, and doubles the budget until `attempt` returns true. This lets a
/// test that must act before a deadline pass on a slow machine too.
pub fn with_time_enough(mut attempt: impl FnMut(i64) -> bool) {
    let mut time = 20;
    wait_until("a time that is long enough", || {
        time *= 2;
        attempt(time)
    });
}
