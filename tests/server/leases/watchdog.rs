//! Tests of the watchdog, which renews a lease on behalf of a connected client.

use testkit::waiters::{HALTS, unload};
use testkit::{Raw, Reply, Server, Words, on_every_server, unix_millis, wait_until};

/// The ttl of most watched leases, in milliseconds. Renewal is due after a third of it, so the tests tolerate a server
/// pause of up to two thirds.
const TTL: i64 = 1_000;

/// The tolerated drift, in milliseconds, between the wall clock (used for leases) and the monotonic clock (used to
/// schedule renewals).
const CLOCKS_APART: i64 = 50;

/// The number of active `WATCHDOG` registrations (watches), from `INFO lock`.
fn watchdogs(server: &Server) -> u64 {
    server.info_number("lock", "lock_watchdogs")
}

/// The number of locks that the watchdog has reported as lost, from `INFO lock`.
fn lost(server: &Server) -> u64 {
    server.info_number("lock", "lock_lost")
}

/// Acquires `key` for `o` with `WATCHDOG` on the connection `client`. Returns the token.
fn watch(client: &mut Raw, key: &str) -> i64 {
    let acquire = ("LOCK.ACQUIRE", key, "o", TTL, "WATCHDOG");
    client.call(acquire).as_int()
}

/// Waits until the lease of `key` has been extended.
fn renewal(server: &Server, key: &str) {
    let deadline = server.deadline(key);
    wait_until(&format!("a renewal of {key}"), || {
        server.deadline(key) > deadline
    });
}

/// Requests `key` for `w` without `WATCHDOG`, and returns the client once it is blocked or has a reply.
fn waiter(server: &Server, key: &str) -> Raw {
    let mut client = server.raw();
    let waiting = server.blocked_clients();
    client.send(("LOCK.ACQUIRE", key, "w", TTL, "BLOCK", 0));
    wait_until("the client to wait", || {
        server.blocked_clients() > waiting || client.has_reply()
    });
    client
}

/// Whether the grant time `token` (in microseconds) is at or after `deadline` (in milliseconds). Equality counts,
/// because newer servers may expire a key in the very millisecond of its deadline.
fn is_after(token: i64, deadline: i64) -> bool {
    token / 1_000 >= deadline
}

/// The deadlines that the `PEXPIREAT` entries among `commands` set for `key`, in order.
fn deadlines(commands: &[Words], key: &str) -> Vec<i64> {
    let pattern = format!("PEXPIREAT {key} *");
    let renewals = commands.iter().filter(|command| command.matches(&pattern));
    renewals.map(|renewal| renewal.int(2)).collect()
}

/// Pairs of a setup command (`PING` if none is needed) and a command that makes the watchdog renew `k`.
const WAYS: [(&str, &str); 7] = [
    ("PING", "LOCK.ACQUIRE k o $ttl WATCHDOG"),
    ("PING", "LOCK.ACQUIRE k * $ttl watchdog"),
    ("PING", "LOCK.ACQUIRE k o $ttl WATCHDOG BLOCK 0"),
    (
        "LOCK.ACQUIRE k o $ttl REQID r",
        "LOCK.ACQUIRE k o $ttl REQID r WATCHDOG",
    ),
    ("PING", "LOCK.RACQUIRE k o $ttl WATCHDOG"),
    (
        "LOCK.ACQUIRE k o $ttl",
        "LOCK.RACQUIRE k o $ttl BLOCK 0 WATCHDOG",
    ),
    ("LOCK.ACQUIRE k o $ttl", "LOCK.RENEW k o $ttl WATCHDOG"),
];

/// Closes a connection, given the server, the connection and its client id.
type Goodbye = fn(&Server, Raw, i64);

/// Several ways to close a connection. Each has a name, which the test also uses as the key of its lock.
const GOODBYES: [(&str, Goodbye); 6] = [
    ("close", |_, client, _| client.close()),
    ("quit", |_, mut client, _| {
        client.send("QUIT");
        client.wait_until_closed();
    }),
    ("killed", |server, client, id| {
        assert_eq!(server.call(("CLIENT", "KILL", "ID", id)), 1);
        client.wait_until_closed();
    }),
    ("kills_itself", |_, mut client, id| {
        client.send(("CLIENT", "KILL", "ID", id, "SKIPME", "no"));
        client.wait_until_closed();
    }),
    ("killed_in_transaction", |server, client, id| {
        let kill = format!("CLIENT KILL ID {id}");
        server.raw().pipeline(["MULTI", &kill, "EXEC"]);
        client.wait_until_closed();
    }),
    // The client re-enters its lock and closes without reading the reply.
    ("asks_and_closes", |_, mut client, _| {
        client.send("LOCK.RACQUIRE asks_and_closes o 1 WATCHDOG");
        client.close();
    }),
];

/// Several ways in which the owner `o` can lose a lock that the watchdog renews. Each entry has the lock's key and the
/// commands that cause the loss. The keys that these commands leave behind do not expire during the test.
const LOSSES: [(&str, &[&str]); 12] = [
    ("deleted", &["DEL deleted"]),
    ("unlinked", &["GETDEL unlinked"]),
    ("renamed", &["PERSIST renamed", "RENAME renamed elsewhere"]),
    ("moved", &["PERSIST moved", "MOVE moved 1"]),
    ("expired", &["PEXPIREAT expired 1"]),
    ("overwritten", &["SET overwritten x"]),
    // In the next three cases the key still names the owner `o`, but no longer has the watched token, so the watched
    // hold counts as lost.
    ("same_owner", &["SET same_owner o"]),
    ("older_grant", &["SET older_grant lk1:5:1:o"]),
    (
        "newer_grant",
        &["DEL newer_grant", "LOCK.ACQUIRE newer_grant o 600000"],
    ),
    (
        "other_owner",
        &["DEL other_owner", "LOCK.ACQUIRE other_owner x 600000"],
    ),
    ("hash", &["DEL hash", "HSET hash o 1"]),
    ("list", &["DEL list", "RPUSH list o"]),
];

/// Keys, each with a command that extends a watched lease without ending the watch.
const LENGTHENINGS: [(&str, &str); 4] = [
    ("renewed", "LOCK.RENEW renewed o 600000"),
    ("reentered", "LOCK.RACQUIRE reentered o 600000"),
    ("expire", "PEXPIRE expire 600000"),
    ("persist", "PERSIST persist"),
];

/// Ways to run a script.
const SCRIPTS: [&str; 4] = ["EVAL", "EVALSHA", "FCALL", "EVAL in MULTI"];

on_every_server! {
    /// `LOCK.WATCHED` lists the selected database's watched locks, sorted by key. A lock that two connections watch has
    /// two entries. An entry disappears when its lock is released or its connection closes.
    fn lock_watched_command_lists_current_watchdog_leases_sorted_by_key(flavour) {
        let server = Server::start(flavour);
        let mut alice = server.raw();
        let mut bob = server.raw();
        let id = |client: &mut Raw| client.call("CLIENT ID").as_int();
        let (alice_id, bob_id) = (id(&mut alice), id(&mut bob));
        let token_b = alice.call("LOCK.ACQUIRE b alice 60000 WATCHDOG").as_int();
        let token_a = bob.call(("LOCK.ACQUIRE", b"a\0\xff", b"\r\n", 50_000, "WATCHDOG")).as_int();
        alice.call("LOCK.ACQUIRE c alice 60000");
        bob.pipeline(["SELECT 7", "LOCK.ACQUIRE b bob 60000 WATCHDOG"]);
        // Bob's connection renews Alice's lock `b` under her owner name, so both connections then watch that hold.
        let again = bob.pipeline(["SELECT 0", "LOCK.RENEW b alice 40000 WATCHDOG"]);
        assert_eq!(again[1], 1);

        let mut asking = server.raw_resp3();
        let mut shown = |command: &str| -> Vec<_> {
            let reply = asking.call(command);
            let line = |line: &Reply| {
                let Reply::Bulk(key) = line.field("key") else {
                    panic!("{line:?}");
                };
                let until = line.field("until").as_int();
                assert!((1..=86_400_000).contains(&until), "{line:?}");
                let number = |name| line.field(name).as_int();
                (key.clone(), number("token"), number("client-id"), number("ttl"))
            };
            reply.items().iter().map(line).collect()
        };
        let all = [
            (b"a\0\xff".to_vec(), token_a, bob_id, 50_000),
            (b"b".to_vec(), token_b, alice_id, 60_000),
            (b"b".to_vec(), token_b, bob_id, 40_000),
        ];
        assert_eq!(shown("LOCK.WATCHED"), all);
        assert_eq!(shown("LOCK.WATCHED COUNT 2"), all[..2]);
        let owner = server.call("LOCK.WATCHED COUNT 1").items()[0].field("owner").clone();
        assert_eq!(owner, Reply::Bulk(b"\r\n".to_vec()));

        assert_eq!(alice.call("LOCK.RELEASE b alice"), 1);
        assert_eq!(shown("LOCK.WATCHED"), all[..1]);
        bob.close();
        wait_until("the watch to end with its connection", || {
            shown("LOCK.WATCHED").is_empty()
        });

        // `COUNT` defaults to 10.
        alice.pipeline((0..12).map(|lock| format!("LOCK.ACQUIRE m{lock} alice 60000 WATCHDOG")));
        assert_eq!(shown("LOCK.WATCHED").len(), 10);
        assert_eq!(shown("LOCK.WATCHED COUNT 99").len(), 12);
    }

    /// Each command in [`WAYS`] starts the watchdog. After each third of the ttl, the watchdog resets the lease to the
    /// full ttl and changes nothing else.
    fn watchdog_option_starts_renewals_on_acquire_and_renew_commands(flavour) needs(databases) {
        let server = Server::start(flavour);
        let mut clients = Vec::new();
        for (db, (before, command)) in WAYS.iter().enumerate() {
            let mut client = server.raw();
            assert_eq!(client.call(("SELECT", db)), "OK");
            for command in [before, command] {
                let reply = client.call(command.replace("$ttl", &TTL.to_string()));
                assert!(reply.error_code().is_none() && !reply.is_nil(), "{command}: {reply:?}");
            }
            clients.push(client);
        }
        assert_eq!(watchdogs(&server), WAYS.len() as u64);
        let before = server.snapshot();
        let mut events = server.events();
        let mut stream = server.replication_stream();

        let mut db = 0;
        let mut renewals = vec![Vec::new(); WAYS.len()];
        while renewals.iter().any(|deadlines| deadlines.len() < 3) {
            let command = stream.read();
            match command.text(0) {
                "SELECT" => db = usize::try_from(command.int(1)).unwrap(),
                "PEXPIREAT" => renewals[db].push(command.int(2)),
                _ => {}
            }
            assert!(renewals[db].len() < 10, "not all are renewed: {renewals:?}");
        }
        for (row, deadlines) in WAYS.iter().zip(&renewals) {
            let early = deadlines.windows(2).any(|pair| pair[1] - pair[0] < TTL / 4);
            assert!(!early, "{row:?}: {deadlines:?}");
            assert!(deadlines.last() <= Some(&(server.latest_millis() + TTL)), "{row:?}: {deadlines:?}");
        }
        let seen = events.so_far();
        assert!(seen.iter().all(|event| event.matches("* expire k")), "{seen:?}");
        let after = server.snapshot();
        for (db, row) in (0..).zip(WAYS) {
            let (before, after) = (before.get(db, "k").unwrap(), after.get(db, "k").unwrap());
            assert!(after.expires >= before.expires + 2 * TTL / 4, "{row:?}");
            assert_eq!((&after.kind, &after.value), (&before.kind, &before.value), "{row:?}");
        }
        assert!(server.info_number("lock", "lock_watchdog_renewals") >= 3 * WAYS.len() as u64);
    }

    /// The watchdog keeps renewing for a client that sends nothing. In redisson#5697, renewal sometimes stopped during
    /// a long task.
    ///
    /// If the machine pauses for two thirds of the ttl, the lease rightly expires. The test then retries with a longer
    /// ttl.
    fn watchdog_keeps_lock_of_idle_client_for_thirty_ttls(flavour) {
        let server = Server::start(flavour);
        let held = [200, 400, 800, 1_600].map(testkit::scaled_ms).into_iter().any(|ttl| {
            let mut client = server.raw();
            let mut stream = server.replication_stream();
            let token = client.call(("LOCK.ACQUIRE", "k", "o", ttl, "WATCHDOG")).as_int();
            let (mut renewals, mut deadline) = (0, 0);
            while deadline < token / 1_000 + 31 * ttl {
                let command = stream.read();
                if command.matches("PEXPIREAT k *") {
                    assert!(command.int(2) > deadline);
                    (renewals, deadline) = (renewals + 1, command.int(2));
                } else if matches!(command.text(0), "DEL" | "UNLINK") {
                    return false;
                }
            }
            // The deadline has advanced by 30 ttls, and one renewal adds at most one ttl, so there must have been at
            // least 30 renewals.
            assert!(renewals >= 30, "{renewals}");
            assert_eq!(watchdogs(&server), 1);
            assert_eq!(server.call(("LOCK.RELEASE", "k", "o", "TOKEN", token)), 1);
            true
        });
        assert!(held);
    }

    /// The watchdog stops when the last hold is released. In redisson#7272, a renewal that was scheduled during the
    /// release went on for ever.
    fn watchdog_stops_when_last_reentrant_hold_is_released(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        let acquire = format!("LOCK.RACQUIRE k o {TTL} WATCHDOG");
        let token = client.call(&acquire).as_int();
        assert_eq!(client.call(&acquire), token);
        assert_eq!(watchdogs(&server), 1);
        // The watch survives the first of two releases, and any refused release.
        for (command, reply) in [
            ("LOCK.RELEASE k o", 1),
            ("LOCK.RELEASE k x", 0),
            ("LOCK.RELEASE k o TOKEN 5", 0),
            ("LOCK.RELEASE none o", -1),
        ] {
            assert_eq!(client.call(command), reply);
            assert_eq!(watchdogs(&server), 1, "{command}");
        }
        renewal(&server, "k");
        // The last release ends the watch, even from another connection.
        assert_eq!(server.call("LOCK.RELEASE k o"), 1);
        assert_eq!(watchdogs(&server), 0);

        let pair = [acquire.as_str(), "LOCK.RELEASE k o"];
        let replies = client.pipeline((0..1_000).flat_map(|_| pair));
        assert!(replies.iter().skip(1).step_by(2).all(|reply| *reply == 1));
        assert_eq!((watchdogs(&server), server.dbsize()), (0, 0));
        unload(&server);
    }

    /// The watchdog stops when the holder's connection closes, so the lease expires. In redisson#1626 and
    /// redisson#1966, a lock was renewed for ever although its holder was gone or had never received the grant.
    fn watchdog_stops_and_lease_expires_when_connection_closes(flavour) {
        let server = Server::start(flavour);
        let mut stream = server.replication_stream();
        let (mut holders, mut waiters) = (Vec::new(), Vec::new());
        for (way, leave) in GOODBYES {
            let mut holder = server.raw();
            let id = holder.id();
            holder.send(("LOCK.ACQUIRE", way, "o", TTL, "WATCHDOG"));
            wait_until("the grant", || server.call(("EXISTS", way)) == 1);
            holders.push((holder, id, leave));
            waiters.push(waiter(&server, way));
        }
        for (way, _) in GOODBYES {
            renewal(&server, way);
        }
        for (holder, id, leave) in holders {
            leave(&server, holder, id);
        }
        wait_until("all watches to end", || watchdogs(&server) == 0);
        let gone = server.latest_millis();
        let before = stream.writes(&server);
        for ((way, _), mut waiter) in GOODBYES.into_iter().zip(waiters) {
            let deadline = *deadlines(&before, way).last().unwrap();
            assert!(deadline <= gone + TTL, "{way}");
            assert!(is_after(waiter.read().as_int(), deadline), "{way}");
        }
        let after = stream.writes(&server);
        assert!(!after.iter().any(|command| command.text(0) == "PEXPIREAT"), "{after:?}");
        assert_eq!((watchdogs(&server), lost(&server)), (0, 0));
    }

    /// The watchdog stops renewing after `lock.watchdog-max-hold`. Without that limit, a hung client could keep its
    /// lock forever (RedLock.net#68).
    fn watchdog_stops_renewing_after_watchdog_max_hold(flavour) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let mut stream = server.replication_stream();
        for longest in [1, TTL] {
            assert_eq!(server.call(("CONFIG", "SET", "lock.watchdog-max-hold", longest)), "OK");
            let mut holder = server.raw();
            let granted = watch(&mut holder, "k") / 1_000;
            let last = unix_millis() + longest + CLOCKS_APART;
            let token = waiter(&server, "k").read().as_int();

            let renewals = deadlines(&stream.writes(&server), "k");
            assert_eq!(renewals.is_empty(), longest < TTL / 3, "{renewals:?}");
            let deadline = renewals.last().copied().unwrap_or(granted + TTL);
            assert!(deadline - TTL <= last, "{renewals:?}, not after {last}");
            assert!(is_after(token, deadline));
            assert_eq!((watchdogs(&server), lost(&server)), (0, 0));
            assert_eq!(server.call("LOCK.RELEASE k w"), 1);
            assert_eq!(holder.call("PING"), "PONG", "the connection lived all the time");
        }
        assert!(!events.so_far().iter().any(|event| event.matches("0 lock.lost k")));
    }

    /// A server that is demoted to a replica stops its watchdog and disconnects the holder. The new primary may let the
    /// lease expire and grant the lock again, so a replica must not renew it.
    fn demotion_to_replica_stops_watchdog_and_disconnects_holder(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let mut holder = server.raw();
        watch(&mut holder, "k");
        renewal(&server, "k");
        // Nothing listens on this port, so no sync replaces the keys.
        assert_eq!(server.call("REPLICAOF 127.0.0.1 1"), "OK");
        assert_eq!(watchdogs(&server), 0);
        holder.wait_until_closed();
        let mut holder = server.raw();
        let renew = format!("LOCK.RENEW k o {TTL} WATCHDOG");
        assert_eq!(holder.call(&renew).error_code(), Some("READONLY"));
        wait_until("the lease to expire", || server.call("PTTL k") == -2);

        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(holder.call(&renew), -1);
        assert_eq!((watchdogs(&server), lost(&server)), (0, 0));
        assert!(!events.so_far().iter().any(|event| event.matches("0 lock.lost k")));
    }

    /// The watchdog does not restore a lock that was removed or overwritten. In aioredlock#48, a renewal reacquired a
    /// lost lock.
    fn watchdog_reports_deleted_or_overwritten_lock_lost_and_does_not_restore_it(flavour) needs(cross_slot, no_indexer) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let mut client = server.raw();
        for (key, _) in LOSSES {
            watch(&mut client, key);
        }
        for command in LOSSES.iter().flat_map(|(_, commands)| *commands) {
            let reply = server.call(*command);
            assert!(reply.error_code().is_none() && reply != 0, "{command}: {reply:?}");
        }
        let stored = server.snapshot();
        let mut stream = server.replication_stream();
        // Another watch on the same connection is not affected.
        watch(&mut client, "kept");
        wait_until("the losses", || lost(&server) == LOSSES.len() as u64);
        renewal(&server, "kept");
        assert_eq!(watchdogs(&server), 1);
        assert_eq!(client.call("LOCK.RELEASE kept o"), 1);

        let writes = stream.writes(&server);
        assert!(writes.iter().all(|write| write.text(1) == "kept"), "{writes:?}");
        assert_eq!(server.snapshot(), stored);
        assert_eq!(lost(&server), LOSSES.len() as u64);
        let seen = events.so_far();
        let log = server.log();
        for (key, _) in LOSSES {
            let event = format!("0 lock.lost {key}");
            assert_eq!(seen.iter().filter(|seen| seen.matches(&event)).count(), 1, "{event}");
            let line = format!("redis-lock: the watched lock {key} of o is lost\n");
            assert_eq!(log.matches(&line).count(), 1, "{line}");
        }
        assert_eq!(log.matches("is lost").count(), LOSSES.len());
    }

    fn watchdog_counts_locks_as_lost_after_flush_or_swapdb(flavour) needs(databases) {
        let server = Server::start(flavour);
        for (round, command) in (1..).zip(["FLUSHALL", "FLUSHDB ASYNC", "SWAPDB 0 1"]) {
            let mut client = server.raw();
            for key in ["a", "b", "c"] {
                watch(&mut client, key);
            }
            assert_eq!(server.call(command), "OK");
            wait_until("the losses", || lost(&server) == 3 * round);
            assert_eq!((watchdogs(&server), server.dbsize()), (0, 0), "{command}");
        }
    }

    /// `WATCHDOG` is refused for a lock written by other software, which has no token. Without a token, the watchdog
    /// could not tell the watched hold from a later one of the same owner.
    fn watchdog_is_refused_for_foreign_lock_without_token(flavour) {
        let server = Server::start(flavour);
        for write in ["SET k o PX 600000", "SET k o", "HSET k o 2"] {
            server.call("DEL k");
            server.call(write);
            let before = server.snapshot();
            let reply = server.call("LOCK.RENEW k o 1000 WATCHDOG");
            let Reply::Error(text) = &reply else {
                panic!("{write}: {reply:?}");
            };
            assert!(text.contains("WATCHDOG works only on locks acquired with this module"), "{text}");
            assert_eq!(server.snapshot(), before, "{write}");
            assert_eq!(server.call("LOCK.RENEW k x 1000 WATCHDOG"), 0);
        }
        assert_eq!(watchdogs(&server), 0);
    }

    /// If the owner shortens a watched lease with `LOCK.RENEW`, the watchdog renews earlier than planned, so that the
    /// lease does not expire.
    fn watchdog_renews_earlier_after_owner_shortens_the_lease(flavour) {
        let server = Server::start(flavour);
        let mut holder = server.raw();
        holder.call("LOCK.ACQUIRE k o 600000 WATCHDOG");
        assert_eq!(server.call(("LOCK.RENEW", "k", "o", TTL)), 1);
        let shortened = server.deadline("k");
        wait_until("the renewal", || server.deadline("k") > shortened + TTL);
        assert_eq!((watchdogs(&server), lost(&server)), (1, 0));
    }

    fn loss_of_lock_watched_by_two_connections_is_reported_once(flavour) {
        let server = Server::start(flavour);
        let mut events = server.events();
        let (mut first, mut second) = (server.raw(), server.raw());
        watch(&mut first, "k");
        assert_eq!(second.call(format!("LOCK.RENEW k o {TTL} WATCHDOG")), 1);
        server.call("DEL k");
        wait_until("both watches to end", || watchdogs(&server) == 0);
        let seen = events.so_far();
        let count = seen.iter().filter(|event| event.matches("0 lock.lost k")).count();
        let lines = server.log().matches("the watched lock k of o is lost").count();
        assert_eq!((count, lines, lost(&server)), (1, 1, 1));
    }

    /// A lease that expired while the server was frozen is not revived, and the lock goes to the next waiter.
    fn a_lease_that_expired_during_a_stall_is_not_renewed(flavour) {
        let server = Server::start(flavour);
        let mut next = server.raw();
        for waits in [false, true] {
            let mut holder = server.raw();
            let before = lost(&server);
            // In the case without a waiter, the 30 ms acquire is pipelined with `DEBUG SLEEP`, so that the watchdog
            // cannot renew it in between.
            let acquire = format!("LOCK.ACQUIRE k o {} WATCHDOG", if waits { TTL } else { 30 });
            if waits {
                let old = holder.call(acquire).as_int();
                next.send("LOCK.ACQUIRE k w 100000 BLOCK 0");
                server.wait_for_blocked(1);
                assert_eq!(server.call("DEBUG SLEEP 1.1"), "OK");
                assert!(is_after(next.read().as_int(), old / 1_000 + TTL));
            } else {
                holder.send_all([acquire.as_str(), "DEBUG SLEEP 0.05"]);
            }
            holder.wait_until_closed();
            wait_until("the loss", || lost(&server) == before + 1);
            assert_eq!((watchdogs(&server), server.dbsize()), (0, i64::from(waits)));
        }
    }

    /// The watchdog renews a lock that was lost and then acquired again. In redisson#3712, such a lock was no longer
    /// renewed.
    fn watchdog_renews_lock_that_was_lost_and_acquired_again(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        let mut token = watch(&mut client, "k");
        server.call("DEL k");
        wait_until("the loss", || lost(&server) == 1);
        // Acquire `k` again in two ways. In the first round, the watchdog has already noticed the `DEL` above. In the
        // second, `DEL` and the acquire share a pipeline, so the watchdog cannot notice the deletion first. Each
        // deletion must count as one lost lock, and each new hold must be renewed.
        let acquire = format!("LOCK.ACQUIRE k o {TTL} WATCHDOG");
        for (before, losses) in [("PING", 1), ("DEL k", 2)] {
            let old = token;
            token = client.pipeline([before, &acquire])[1].as_int();
            assert!(token > old);
            wait_until("the losses", || lost(&server) == losses);
            assert_eq!(watchdogs(&server), 1);
            renewal(&server, "k");
            renewal(&server, "k");
            assert_eq!(server.call("LOCK.INFO k").field("token"), token);
        }
        assert_eq!(lost(&server), 2);
    }

    /// The watchdog does not shorten a lease that `LOCK.RENEW`, a re-entry, `PEXPIRE` or `PERSIST` has extended, and it
    /// keeps watching that lock.
    fn watchdog_never_shortens_a_lease(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        for (key, _) in LENGTHENINGS {
            watch(&mut client, key);
        }
        watch(&mut client, "metronome");
        for (_, command) in LENGTHENINGS {
            assert!(server.call(command).as_int() > 0, "{command}");
        }
        let all = || LENGTHENINGS.map(|(key, _)| server.deadline(key));
        let before = all();
        // The lock `metronome` measures time: after three of its renewals, the watchdog has also checked all the other
        // keys.
        for _ in 0..3 {
            renewal(&server, "metronome");
        }
        assert_eq!(all(), before);
        assert_eq!((watchdogs(&server), lost(&server)), (LENGTHENINGS.len() as u64 + 1, 0));
        // Renewal resumes once a lease is short again.
        for (key, _) in LENGTHENINGS {
            assert_eq!(server.call(("LOCK.RENEW", key, "o", TTL)), 1);
            renewal(&server, key);
        }
    }

    fn watchdog_renews_until_the_owners_last_connection_closes(flavour) {
        let server = Server::start(flavour);
        let acquire = format!("LOCK.RACQUIRE k o {TTL} WATCHDOG");
        let mut clients = [(); 3].map(|()| server.raw());
        for client in &mut clients {
            assert!(client.call(&acquire).as_int() > 0);
        }
        for (client, left) in clients.into_iter().zip([2, 1, 0]) {
            assert_eq!(watchdogs(&server), left + 1);
            renewal(&server, "k");
            client.close();
            wait_until("the watch to end", || watchdogs(&server) == left);
        }
        let deadline = server.deadline("k");
        assert!(is_after(waiter(&server, "k").read().as_int(), deadline));
        assert_eq!(lost(&server), 0);
        // Three connections each acquire one hold with `WATCHDOG`. The first connection then releases all three holds,
        // and its last release stops the watchdog for all three connections.
        assert_eq!(server.call("LOCK.RELEASE k w"), 1);
        let mut clients = [(); 3].map(|()| server.raw());
        for client in &mut clients {
            assert!(client.call(&acquire).as_int() > 0);
        }
        for left in [3, 3, 0] {
            assert_eq!(clients[0].call("LOCK.RELEASE k o"), 1);
            assert_eq!(watchdogs(&server), left);
        }
    }

    fn watchdog_of_blocked_acquire_starts_only_when_granted(flavour) {
        let server = Server::start(flavour);
        let mut holder = server.raw();
        for (key, free) in [("a", "LOCK.RELEASE a o"), ("b", "DEL b"), ("c", "PEXPIRE c 1")] {
            holder.call(("LOCK.ACQUIRE", key, "o", 600_000));
            let mut waiter = server.raw();
            waiter.send(("LOCK.ACQUIRE", key, "w", TTL, "BLOCK", 0, "WATCHDOG"));
            server.wait_for_blocked(1);
            assert_eq!(watchdogs(&server), 0, "{free}");
            assert_eq!(holder.call(free), 1);
            let token = waiter.read().as_int();
            assert_eq!(watchdogs(&server), 1, "{free}");
            renewal(&server, key);
            assert_eq!(server.call(("LOCK.INFO", key)).field("token"), token, "{free}");
            waiter.close();
            wait_until("the watch to end", || watchdogs(&server) == 0);
        }
        assert_eq!(lost(&server), 0);
    }

    fn waiter_that_times_out_or_disconnects_leaves_no_watchdog(flavour) {
        let server = Server::start(flavour);
        let request = format!("LOCK.ACQUIRE k w {TTL} BLOCK 0 WATCHDOG");
        assert!(server.call("LOCK.ACQUIRE k o 600000").as_int() > 0);
        let mut waiter = server.raw();
        let kill = format!("CLIENT KILL ID {}", waiter.id());
        waiter.send(&request);
        server.wait_for_blocked(1);
        // One transaction grants the lock to the waiter and kills its connection. The waiter never gets the reply, so
        // the grant must be undone and no watch may remain.
        let replies = server.raw().pipeline(["MULTI", "LOCK.RELEASE k o", &kill, "EXEC"]);
        assert_eq!(replies[3], Reply::Array(vec![Reply::Int(1), Reply::Int(1)]));
        wait_until("the grant to go back", || server.dbsize() == 0);
        assert_eq!(watchdogs(&server), 0);
        // A waiter that times out or disconnects before it is granted the lock must not start a watch.
        assert!(server.call("LOCK.ACQUIRE k o 600000").as_int() > 0);
        let short_wait = format!("LOCK.ACQUIRE k w {TTL} BLOCK 1 WATCHDOG");
        assert!(server.raw().call(short_wait).is_nil());
        let mut waiter = server.raw();
        waiter.send(&request);
        server.wait_for_blocked(1);
        waiter.close();
        server.wait_for_blocked(0);
        assert_eq!(server.call("LOCK.RELEASE k o"), 1);
        assert_eq!((watchdogs(&server), server.dbsize()), (0, 0));
        unload(&server);
    }

    fn refused_or_invalid_request_starts_no_watchdog(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE held x 600000 REQID r");
        server.call("RPUSH list a");
        for command in [
            "LOCK.ACQUIRE held o 1000 WATCHDOG",
            "LOCK.ACQUIRE held x 1000 WATCHDOG",
            "LOCK.RACQUIRE held o 1000 WATCHDOG",
            "LOCK.ACQUIRE held o 1000 BLOCK 1 WATCHDOG",
            "LOCK.RENEW held o 1000 WATCHDOG",
            "LOCK.RENEW held x 1000 WATCHDOG TOKEN 5",
            "LOCK.RENEW none x 1000 WATCHDOG",
            "LOCK.ACQUIRE list o 1000 WATCHDOG",
            "LOCK.RENEW list o 1000 WATCHDOG",
            "LOCK.ACQUIRE free o 0 WATCHDOG",
            "LOCK.ACQUIRE free o 1000 WATCHDOG WATCHDOG",
            "LOCK.RELEASE held o WATCHDOG",
        ] {
            server.call(command);
            assert_eq!(watchdogs(&server), 0, "{command}");
        }
        assert_eq!(server.dbsize(), 2);
        // No timer is left that would prevent unloading.
        assert_eq!(server.call("MODULE UNLOAD lock"), "OK");
    }

    fn watchdog_started_in_transaction_renews_until_its_connection_closes(flavour) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        let acquire = format!("LOCK.ACQUIRE k o {TTL} WATCHDOG");
        client.pipeline(["MULTI", &acquire, "DISCARD"]);
        assert_eq!(watchdogs(&server), 0);
        let replies = client.pipeline(["MULTI", &acquire, "EXEC"]);
        assert!(replies[2].items()[0].as_int() > 0);
        assert_eq!(watchdogs(&server), 1);
        renewal(&server, "k");
        renewal(&server, "k");
        client.close();
        wait_until("the watch to end", || watchdogs(&server) == 0);
        let deadline = server.deadline("k");
        assert!(is_after(waiter(&server, "k").read().as_int(), deadline));

        // A transaction kills its own connection, before or after it acquires with `WATCHDOG`. In both orders, the
        // watch must end with the connection.
        for kill_first in [true, false] {
            server.call("DEL k");
            let mut client = server.raw();
            let kill = format!("CLIENT KILL ID {} SKIPME no", client.id());
            let commands = if kill_first { [&kill, &acquire] } else { [&acquire, &kill] };
            client.send_all(["MULTI", commands[0], commands[1], "EXEC"]);
            client.wait_until_closed();
            wait_until("the watch to end", || watchdogs(&server) == 0);
        }
        unload(&server);
    }

    /// A request with `WATCHDOG` fails in a script, without granting the lock. The server does not tell a module which
    /// connection runs a script, so the watchdog could not stop when that connection closes.
    fn watchdog_option_in_script_is_refused_and_changes_nothing(flavour) needs(cross_slot) {
        let server = Server::start(flavour).into_new_node();
        assert!(server.call("LOCK.ACQUIRE r o 600000").as_int() > 0);
        let before = (server.info("lock"), server.snapshot());
        for command in [
            "'LOCK.ACQUIRE', KEYS[1], 'o', 1000",
            "'LOCK.RACQUIRE', KEYS[2], 'o', 1000",
            "'LOCK.RENEW', KEYS[2], 'o', 1000",
        ] {
            let body = format!("return redis.call({command}, 'WATCHDOG')");
            for way in SCRIPTS {
                let mut client = server.raw();
                let reply = match way {
                    "EVALSHA" => {
                        let sha = client.call(("SCRIPT", "LOAD", &body));
                        client.call(("EVALSHA", sha.as_bytes(), 2, "k", "r"))
                    }
                    "FCALL" => {
                        let body = body.replace("KEYS", "keys");
                        let library = format!(
                            "#!lua name=lib\nredis.register_function('f', function(keys) {body} end)"
                        );
                        client.call(("FUNCTION", "LOAD", "REPLACE", library));
                        client.call("FCALL f 2 k r")
                    }
                    "EVAL" => client.call(("EVAL", &body, 2, "k", "r")),
                    _ => {
                        client.call("MULTI");
                        client.call(("EVAL", &body, 2, "k", "r"));
                        client.call("EXEC").items()[0].clone()
                    }
                };
                assert_eq!(reply.error_code(), Some("ERR"), "{way}: {reply:?}");
                let reason = "WATCHDOG needs a connection, so it can't be used in a script";
                assert!(reply.as_text().contains(reason), "{way}: {reply:?}");
                assert_eq!((server.info("lock"), server.snapshot()), before, "{way}: {command}");
            }
        }
    }

    /// The watchdog keeps renewing after `SELECT`, `RESET` and similar commands, because the connection stays open.
    /// Pools may reset a connection when it is returned.
    fn watchdog_keeps_renewing_after_select_reset_and_subscribe(flavour) needs(databases) {
        let server = Server::start(flavour);
        let mut client = server.raw();
        assert_eq!(client.call("SELECT 3"), "OK");
        watch(&mut client, "k");
        for command in ["SELECT 1", "RESET", "MULTI", "DISCARD", "HELLO 3", "SUBSCRIBE x", "RESET"] {
            let reply = client.call(command);
            assert_eq!(reply.error_code(), None, "{command}");
            assert_eq!(watchdogs(&server), 1, "{command}");
        }
        let mut reader = server.raw();
        reader.call("SELECT 3");
        let mut deadline = || reader.call("PEXPIRETIME k").as_int();
        for _ in 0..2 {
            let before = deadline();
            wait_until("a renewal", || deadline() > before);
        }
        client.close();
        wait_until("the watch to end", || watchdogs(&server) == 0);
    }

    fn watchdog_renews_thousands_of_locks_for_one_connection(flavour) {
        const COUNT: u64 = 2_000;
        const LONGER: i64 = 4_500;
        let server = Server::start(flavour);
        assert_eq!(server.call(("CONFIG", "SET", "lock.max-watches-per-client", COUNT)), "OK");
        let mut client = server.raw();
        let acquire = |n| ("LOCK.ACQUIRE", format!("k{n}"), "o", LONGER, "WATCHDOG");
        let tokens = client.pipeline((0..COUNT).map(acquire));
        assert_eq!(watchdogs(&server), COUNT);
        wait_until("all renewals", || {
            server.info_number("lock", "lock_watchdog_renewals") >= COUNT
        });
        let deadlines = server.raw().pipeline((0..COUNT).map(|n| format!("PEXPIRETIME k{n}")));
        for (token, deadline) in tokens.iter().zip(deadlines) {
            assert!(deadline.as_int() > token.as_int() / 1_000 + LONGER);
        }
        assert_eq!((watchdogs(&server), lost(&server)), (COUNT, 0));
        client.close();
        wait_until("all watches to end", || watchdogs(&server) == 0);
        unload(&server);
    }

    /// The module cannot be unloaded while the watchdog renews a lock. The watchdog needs a timer, and the server
    /// refuses to unload a module with a pending timer.
    fn module_unload_is_refused_while_watchdog_is_active(flavour) {
        let server = Server::start(flavour);
        let path = testkit::module_path();
        for end in ["LOCK.RELEASE k o", "CLIENT KILL ID $id", "DEL k", "PING"] {
            // In the `PING` case, the watch ends by reaching `lock.watchdog-max-hold`.
            let longest = if end == "PING" { 1 } else { 600_000 };
            assert_eq!(server.call(("CONFIG", "SET", "lock.watchdog-max-hold", longest)), "OK");
            let mut client = server.raw();
            let end = end.replace("$id", &client.id().to_string());
            watch(&mut client, "k");
            assert_eq!(server.call("MODULE UNLOAD lock").error_code(), Some("ERR"), "{end}");
            server.call(&end);
            unload(&server);
            server.call("DEL k");
            assert_eq!(server.call(("MODULE", "LOAD", path.to_str().unwrap())), "OK");
            assert_eq!(watchdogs(&server), 0);
        }
    }

    /// After a restart or a failover, the watchdog no longer renews a lock. A client that still holds the lock can
    /// start the watchdog again with `LOCK.RENEW ... WATCHDOG`.
    fn watchdog_is_off_after_restart_or_promotion_until_renew_restarts_it(flavour) {
        let server = Server::start(flavour);
        let mut holder = server.raw();
        let token = watch(&mut holder, "k");
        let replica = Server::build(flavour).replica_of(&server).start();
        // The replica applies the primary's renewals and runs no watchdog itself.
        renewal(&replica, "k");
        assert_eq!(watchdogs(&replica), 0);
        assert_eq!(server.call("LOCK.RENEW k o 600000"), 1);
        replica.wait_in_sync_with(&server);
        let deadline = server.deadline("k");
        let server = server.restart();
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        // The restarted primary would wait for its replica.
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        for server in [server, replica] {
            assert_eq!((watchdogs(&server), server.deadline("k")), (0, deadline));
            let mut holder = server.raw();
            let renew = format!("LOCK.RENEW k o {TTL} TOKEN {token} WATCHDOG");
            assert_eq!(holder.call(renew), 1);
            assert_eq!(watchdogs(&server), 1);
            renewal(&server, "k");
        }
    }

    /// The watchdog does not renew while writes are paused or refused, and resumes if the interruption is short.
    ///
    /// During `CLIENT PAUSE`, replicating a renewal would abort the server. A primary that refuses writes for lack of
    /// replicas must not renew either, because a failover may have replaced it, and the lease may have expired on the
    /// new primary.
    fn watchdog_suspends_renewals_while_writes_are_paused_or_refused(flavour) {
        const LONGER: i64 = 3_000;
        for (halt, go_on) in HALTS {
            let server = Server::start(flavour);
            let mut holder = server.raw();
            assert!(holder.call(("LOCK.ACQUIRE", "k", "o", LONGER, "WATCHDOG")).as_int() > 0);
            assert_eq!(server.call(halt), "OK");
            wait_until("the time of the renewal to pass", || {
                server.call("PTTL k").as_int() < LONGER * 6 / 10
            });
            assert_eq!(server.info_number("lock", "lock_watchdog_renewals"), 0, "{halt}");
            assert_eq!(server.call(go_on), "OK");
            renewal(&server, "k");
            assert_eq!((watchdogs(&server), lost(&server)), (1, 0), "{halt}");
        }
    }

    /// A watched lease expires if the server refuses writes for long enough. A client that sent its own renewals would
    /// lose it too.
    fn watchdog_lease_expires_if_server_keeps_refusing_writes(flavour) {
        let server = Server::start(flavour);
        let mut holder = server.raw();
        assert!(holder.call(("LOCK.ACQUIRE", "k", "o", testkit::scaled_ms(300), "WATCHDOG")).as_int() > 0);
        let [_, (halt, go_on)] = HALTS;
        assert_eq!(server.call(halt), "OK");
        wait_until("the lease to be lost", || (watchdogs(&server), lost(&server)) == (0, 1));
        assert_eq!(server.call(go_on), "OK");
        wait_until("the lease to expire", || server.call("EXISTS k") == 0);
    }

    /// If writes stay paused or refused, the watchdog closes the holder's connection before the lease ends. It must do
    /// so even while the module's timer is also waiting to grant another lock (`other`).
    fn watchdog_disconnects_holder_before_expiry_if_writes_stay_refused(flavour) {
        for (halt, go_on) in HALTS {
            let server = Server::start(flavour);
            let mut holder = server.raw();
            let replies = holder.pipeline([
                "LOCK.ACQUIRE k o 3000 WATCHDOG",
                "LOCK.ACQUIRE other a 500",
                "LOCK.ACQUIRE other b 500 REQID r QUEUE 60000",
            ]);
            assert!(replies[0].as_int() > 0);
            assert_eq!(server.call(halt), "OK");
            holder.wait_until_closed();
            assert!(server.call("PTTL k").as_int() > 0, "{halt}");
            assert!(server.log().contains("WATCHDOG: the server refuses writes"));
            assert_eq!(server.call(go_on), "OK");
        }
    }
}
