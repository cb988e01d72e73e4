//! Waiters that time out, are unblocked or disconnect, and servers that are demoted or unload the module while clients
//! wait. A departed waiter must not block the queue or leak memory.

use std::time::Duration;

use testkit::waiters::{
    LONG, clear, granted, nobody_waits, queue, take, unload, wait_in, waiter, with_time_enough,
};
use testkit::{Raw, Reply, Server, on_every_server, wait_at_most, wait_until};

/// Several ways in which a client can leave the queue without the lock. Each is paired with the client's reply: nil, an
/// error code, or `None` if the client is disconnected.
const WAYS: [(&str, Option<&str>); 6] = [
    (TIME_OUT, Some("nil")),
    ("CLIENT UNBLOCK {id}", Some("nil")),
    ("CLIENT UNBLOCK {id} TIMEOUT", Some("nil")),
    ("CLIENT UNBLOCK {id} ERROR", Some("UNBLOCKED")),
    ("CLIENT KILL ID {id}", None),
    (HANG_UP, None),
];
const TIME_OUT: &str = "its time is over";
const HANG_UP: &str = "it hangs up";

/// Makes the waiting `client` leave the queue in the given way, and checks its reply.
fn leave(server: &Server, mut client: Raw, id: i64, (way, told): (&str, Option<&str>)) {
    match way {
        TIME_OUT => {}
        HANG_UP => return client.close(),
        _ => assert_eq!(
            server.call(way.replace("{id}", &id.to_string())),
            1,
            "{way}"
        ),
    }
    match told {
        None => return client.wait_until_closed(),
        Some("nil") => assert!(client.read().is_nil(), "{way}"),
        Some(code) => assert_eq!(client.read().error_code(), Some(code), "{way}"),
    }
    assert_eq!(client.call("PING"), "PONG", "{way}");
}

/// Acquires `k` for `a`, and queues `b` and `c`. Returns both waiters and the client id of `b`.
fn contended(server: &Server) -> (Raw, Raw, i64) {
    take(server);
    let mut first = server.raw();
    let id = first.id();
    wait_in(server, &mut first, "b", 0);
    (first, waiter(server, "c"), id)
}

/// Releases `k` as `a`, and kills the next holder's connection before it gets its reply.
fn release_and_kill(server: &Server, id: i64) {
    let kill = format!("CLIENT KILL ID {id}");
    let replies = server.raw().pipeline(["LOCK.RELEASE k a", &kill]);
    assert_eq!(replies, [Reply::Int(1), Reply::Int(1)]);
}

/// Releases `k`, and asserts that no keys or waiters remain.
fn release_last(server: &Server, owner: &str) {
    assert_eq!(server.call(("LOCK.RELEASE", "k", owner)), 1);
    assert_eq!(server.dbsize(), 0);
    nobody_waits(server);
}

/// Runs `width` concurrent waiters through `rounds` timeouts, `rounds` grants and `rounds` disconnects.
fn waits(server: &Server, width: u64, rounds: i32) {
    let clients = || (0..width).map(|_| server.raw()).collect::<Vec<Raw>>();
    take(server);
    let mut waiting = clients();
    for client in &mut waiting {
        for _ in 0..rounds {
            client.send(("LOCK.ACQUIRE", "k", "b", LONG, "BLOCK", 1));
        }
    }
    for client in &mut waiting {
        (0..rounds).for_each(|_| assert!(client.read().is_nil()));
    }
    for (number, client) in waiting.iter_mut().enumerate() {
        for _ in 0..rounds {
            client.send(("LOCK.ACQUIRE", "k", number, LONG, "BLOCK", 0));
            client.send(("LOCK.RELEASE", "k", number));
        }
    }
    server.wait_for_blocked(width);
    assert_eq!(server.call("LOCK.RELEASE k a"), 1);
    for client in &mut waiting {
        for _ in 0..rounds {
            assert!(client.read().as_int() > 0);
            assert_eq!(client.read(), 1);
        }
    }
    take(server);
    for _ in 0..rounds {
        // On a busy machine, thousands of TLS handshakes outlast one lease.
        assert_eq!(server.call(("LOCK.RENEW", "k", "a", LONG)), 1);
        waiting = clients();
        for (number, client) in waiting.iter_mut().enumerate() {
            client.send(("LOCK.ACQUIRE", "k", number, LONG, "BLOCK", 0));
        }
        server.wait_for_blocked(width);
        waiting.drain(..).for_each(Raw::close);
        server.wait_for_blocked(0);
    }
    release_last(server, "a");
    wait_until("the connections to end", || {
        server.info_number("clients", "connected_clients") == 1
    });
}

on_every_server! {
    /// The first, middle or last waiter can leave, and the others are still granted in order. For reports of blocked
    /// queues, see `redisson#2883`, `redisson#5019` and `redisson#2278`.
    fn others_are_granted_in_order_after_first_middle_or_last_waiter_leaves(flavour) {
        const OWNERS: [&str; 3] = ["b", "c", "d"];
        let server = Server::start(flavour);
        for (way, place) in WAYS.into_iter().flat_map(|way| [0, 1, 2].map(|place| (way, place))) {
            with_time_enough(|time| {
                clear(&server);
                take(&server);
                let mut clients = Vec::from(OWNERS.map(|owner| (owner, server.raw())));
                let id = clients[place].1.id();
                for (index, (owner, client)) in clients.iter_mut().enumerate() {
                    let timeout = if index == place && way.0 == TIME_OUT { time } else { 0 };
                    wait_in(&server, client, owner, timeout);
                }
                if queue(&server) != OWNERS {
                    assert_eq!(way.0, TIME_OUT);
                    return false;
                }
                let (_, leaver) = clients.remove(place);
                leave(&server, leaver, id, way);
                let owners = [clients[0].0, clients[1].0];
                wait_until("it to be gone", || queue(&server) == owners);
                let mut holder = "a";
                for (owner, client) in &mut clients {
                    assert_eq!(server.call(("LOCK.RELEASE", "k", holder)), 1);
                    granted(&server, client, owner);
                    holder = owner;
                }
                release_last(&server, holder);
                true
            });
        }
        unload(&server);
    }

    /// Clients disconnect at various points after sending a blocking request. Afterwards the lock can still be
    /// acquired, no waiter remains, and the module can be unloaded.
    fn disconnect_at_any_point_of_blocking_acquire_leaves_no_waiter(flavour) {
        let server = Server::start(flavour);
        take(&server);
        let mut kept = Vec::new();
        for round in 0..400 {
            let mut client = server.raw();
            // A client may close its connection just after its grant was sent, and the lock then stays held. Use a 1 ms
            // lease, so that such a grant does not hold up the queue.
            client.send(("LOCK.ACQUIRE", "k", round, 1, "BLOCK", 0));
            match round % 5 {
                0 => kept.push(client),
                1 => client.close(),
                2 => {
                    client.send("PING");
                    client.close();
                }
                3 => {
                    server.call("PING");
                    client.close();
                }
                _ => {
                    server.call("DEL k");
                    client.close();
                }
            }
        }
        kept.into_iter().for_each(Raw::close);
        let mut client = waiter(&server, "b");
        granted(&server, &mut client, "b");
        // With I/O threads, a closed connection's request may still be unread, and would get the lock after `b`.
        wait_until("the closed connections to end", || server.info_number("clients", "connected_clients") == 2);
        release_last(&server, "b");
        unload(&server);
    }

    fn client_kill_of_all_waiters_empties_the_queue(flavour) {
        let server = Server::start(flavour);
        take(&server);
        let owners = (0..100).map(|number| number.to_string());
        let clients: Vec<Raw> = owners.map(|owner| waiter(&server, &owner)).collect();
        assert_eq!(server.call("CLIENT KILL TYPE normal"), 100);
        nobody_waits(&server);
        clients.into_iter().for_each(Raw::wait_until_closed);
        release_last(&server, "a");
        unload(&server);
    }

    fn grant_goes_to_next_waiter_if_client_is_killed_before_reply(flavour) {
        let server = Server::start(flavour);
        let (first, mut second, id) = contended(&server);
        release_and_kill(&server, id);
        first.wait_until_closed();
        let token = second.read().as_int();
        assert_eq!(*server.call("LOCK.INFO k").field("token"), token);
        release_last(&server, "c");
        unload(&server);
    }

    fn lock_is_freed_if_only_waiter_is_killed_between_grant_and_reply(flavour) {
        let server = Server::start(flavour);
        take(&server);
        let mut client = server.raw();
        let id = client.id();
        wait_in(&server, &mut client, "b", 0);
        release_and_kill(&server, id);
        client.wait_until_closed();
        unload(&server);
        assert_eq!(server.dbsize(), 0);
    }

    /// Whether the grant or `CLIENT UNBLOCK` wins, the client's reply matches the state of the lock.
    ///
    /// Redis 7.0 sends the waiter no reply if `CLIENT UNBLOCK ... TIMEOUT` follows the grant in the same event loop
    /// iteration. It skips the module's timeout callback, because the module has already unblocked the client. The
    /// client then does not hold the lock, and its connection stays usable.
    fn reply_matches_lock_state_when_client_unblock_races_with_grant(flavour) {
        for form in ["TIMEOUT", "ERROR"] {
            let server = Server::start(flavour);
            let (mut first, mut second, id) = contended(&server);
            let unblock = format!("CLIENT UNBLOCK {id} {form}");
            let replies = server.raw().pipeline(["LOCK.RELEASE k a", &unblock]);
            assert_eq!(replies[0], 1, "{form}");
            let is_silent = flavour.is("redis-7.0") && form == "TIMEOUT" && replies[1] == 1;
            if !is_silent && let Reply::Int(token) = first.read() {
                assert_eq!(server.call(("LOCK.RELEASE", "k", "b", "TOKEN", token)), 1, "{form}");
            }
            // `PONG` must be the next reply, which shows that the blocked request left no extra reply behind.
            assert_eq!(first.call("PING"), "PONG", "{form}");
            granted(&server, &mut second, "c");
            release_last(&server, "c");
            unload(&server);
        }
    }

    /// A `RESET` sent behind a blocked request runs after the grant, and the lock stays held. `RESET` clears only
    /// connection state, whereas the lock belongs to the owner.
    fn reset_pipelined_behind_blocked_acquire_runs_after_grant_and_keeps_lock(flavour) {
        let server = Server::start(flavour);
        take(&server);
        let mut client = waiter(&server, "b");
        client.send("RESET");
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        let token = granted(&server, &mut client, "b");
        assert_eq!(client.read(), "RESET");
        assert_eq!(*server.call("LOCK.INFO k").field("token"), token);
        release_last(&server, "b");
    }

    fn all_waiters_are_rejected_when_the_server_becomes_a_replica(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        let (first, second, _) = contended(&server);
        assert!(server.call(("LOCK.ACQUIRE", "l", "a", LONG)).as_int() > 0);
        let mut third = server.raw();
        third.send(("LOCK.ACQUIRE", "l", "b", LONG, "BLOCK", 0));
        server.wait_for_blocked(3);
        let keys = server.snapshot();
        // Demote the server to a replica. Nothing listens on port 1, so no sync replaces the keys.
        assert_eq!(server.call("REPLICAOF 127.0.0.1 1"), "OK");
        for mut client in [first, second, third] {
            assert_eq!(client.read().error_code(), Some("UNBLOCKED"));
            client.wait_until_closed();
        }
        nobody_waits(&server);
        assert_eq!(server.snapshot(), keys);
        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        // With `--mode replicas` it has had replicated data, so its promotion pauses locking.
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        let mut client = waiter(&server, "d");
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        granted(&server, &mut client, "d");
        unload(&server);
    }

    /// If the server becomes a replica between a grant and its reply, the waiter gets `UNBLOCKED` but the grant is not
    /// undone. A replica must not write, since its keys have to match its primary's.
    fn undelivered_grant_is_not_undone_after_demotion_to_replica(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        take(&server);
        let mut client = waiter(&server, "b");
        // Release the lock and demote the server in one pipeline. Nothing listens on port 1, so no sync replaces the
        // keys.
        let replies =
            server.raw().pipeline(["LOCK.RELEASE k a", "GET k", "REPLICAOF 127.0.0.1 1"]);
        assert_eq!((&replies[0], &replies[2]), (&Reply::Int(1), &Reply::ok()));
        assert_eq!(client.read().error_code(), Some("UNBLOCKED"));
        unload(&server);
        assert!(!replies[1].is_nil());
        assert_eq!(server.call("GET k"), replies[1]);
    }

    /// A waiter is granted the lock, but is killed before it gets the reply. `CLIENT PAUSE` delays undoing the grant.
    /// If the server becomes a replica meanwhile, it leaves the key unchanged.
    fn grant_undo_delayed_by_client_pause_is_dropped_on_demotion(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        take(&server);
        let mut client = server.raw();
        let id = client.id();
        wait_in(&server, &mut client, "b", 0);
        let kill = format!("CLIENT KILL ID {id}");
        let pause = "CLIENT PAUSE 100000 WRITE";
        server.raw().pipeline(["MULTI", "LOCK.RELEASE k a", &kill, pause, "EXEC"]);
        client.wait_until_closed();
        let record = server.call("GET k");
        // Demote the server to a replica. Nothing listens on port 1, so no sync replaces the keys.
        assert_eq!(server.call("REPLICAOF 127.0.0.1 1"), "OK");
        assert_eq!(server.call("CLIENT UNPAUSE"), "OK");
        unload(&server);
        assert!(!record.is_nil());
        assert_eq!(server.call("GET k"), record);
    }

    /// Waiters prevent unloading the module. A lock that is held without `WATCHDOG` does not.
    fn module_unload_is_refused_until_last_waiter_leaves(flavour) {
        let server = Server::start(flavour);
        let modules = server.call("MODULE LIST");
        let module = modules.items().iter().find(|module| *module.field("name") == "lock").unwrap();
        take(&server);
        let (mut first, mut second) = (server.raw(), server.raw());
        let id = second.id();
        wait_in(&server, &mut first, "b", 0);
        wait_in(&server, &mut second, "c", 0);
        for _ in 0..2 {
            assert_eq!(server.call("MODULE UNLOAD lock").error_code(), Some("ERR"));
        }
        assert_eq!(queue(&server), ["b", "c"]);
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        granted(&server, &mut first, "b");
        assert_eq!(server.call("MODULE UNLOAD lock").error_code(), Some("ERR"));
        assert_eq!(server.call(("CLIENT", "UNBLOCK", id)), 1);
        assert!(second.read().is_nil());
        unload(&server);
        assert_eq!(server.call(("MODULE", "LOAD", module.field("path").as_text())), "OK");
        assert_eq!(server.call("LOCK.INFO k").field("owners").items()[0], "b");
    }

    fn a_server_with_waiters_shuts_down(flavour) {
        let server = Server::build(flavour).aof().start();
        let (first, second, _) = contended(&server);
        let keys = server.snapshot();
        server.raw().send("SHUTDOWN");
        let stopped = server.wait_for_end();
        assert!(stopped.status().success(), "{:?}", stopped.status());
        first.wait_until_closed();
        second.wait_until_closed();
        let server = stopped.start();
        assert_eq!(server.snapshot(), keys);
        nobody_waits(&server);
    }

    /// Memory use returns to its earlier level after thousands of waits. In `redisson#6510` and `redisson#4620`, state
    /// left behind by locks filled the memory.
    fn memory_returns_to_baseline_after_thousands_of_waits(flavour) needs(exact_memory) {
        let server = Server::build(flavour).without_follower().config("slowlog-log-slower-than", "-1").start();
        waits(&server, 4, 2);
        let before = server.info_number("memory", "used_memory");
        // The 256 KiB margin covers the server's own cached clients, buffers and tables. The case with 150 rounds
        // exceeds it if each wait leaks 32 bytes. The case with 2,000 concurrent waiters checks that the module's
        // tables shrink again.
        for (width, rounds) in [(25, 150), (2_000, 1)] {
            waits(&server, width, rounds);
            let mut used = 0;
            let freed = wait_at_most(Duration::from_secs(60), || {
                used = server.info_number("memory", "used_memory");
                (used <= before + 256 * 1024).then_some(())
            });
            assert!(freed.is_some(), "{width} at once: {before} bytes, then {used}");
        }
        nobody_waits(&server);
        assert_eq!(server.dbsize(), 0);
        unload(&server);
    }
}
