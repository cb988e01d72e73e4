//! Replication of locks, and lock commands on replicas. Changes to locks are replicated as native commands, so a
//! replica stores the same locks with or without the module.

use std::collections::BTreeSet;

use testkit::commands::COMMANDS;
use testkit::{
    Flavour, Quorum, Raw, ReplicationStream, Reply, Server, Words, on_every_server, unix_micros,
    unix_millis, wait_for, wait_until,
};

/// Setup commands, the command under test, and the commands that it should replicate.
///
/// A leading `&` marks a setup command that blocks. In the replicated commands, `*` matches any one word. `$token` is
/// the token of `k`, `$next` a higher token, `$now` the time, and `$attempt` a number unique to the case.
type Case = (
    &'static [&'static str],
    &'static str,
    &'static [&'static str],
);

/// At least one case for each write command in `COMMANDS`, followed by cases for native commands.
const WRITES: [Case; 45] = [
    (&[], "LOCK.ACQUIRE k o 100000", &["SET k * PXAT *"]),
    (
        &[],
        "LOCK.ACQUIRE k * 100000 BLOCK 0 WATCHDOG",
        &["SET k * PXAT *"],
    ),
    (
        &[],
        "LOCK.ACQUIRE k o 100000 SHARED",
        &["ZADD k 0 lk1s * o:o * t:o", "PEXPIREAT k *"],
    ),
    (
        &[SHARE],
        "LOCK.ACQUIRE k p 100 LIMIT 2",
        &["ZADD k * o:p * t:p"],
    ),
    (&[], "LOCK.RACQUIRE k o 100000", &["SET k * PXAT *"]),
    (&[HOLD], "LOCK.RACQUIRE k o 200000", &["SET k * PXAT *"]),
    (&[HOLD], "LOCK.RELEASE k o", &["DEL k"]),
    (
        &[HOLD, "LOCK.RACQUIRE k o 1"],
        "LOCK.RELEASE k o",
        &["SET k * PXAT *"],
    ),
    (&["SET k o"], "LOCK.RELEASE k o TOKEN 5", &[]),
    (&["SET k o"], "LOCK.RELEASE k o", &["DEL k"]),
    (&["HSET k o 2"], "LOCK.RELEASE k o", &["HSET k o 1"]),
    (&[SHARE], "LOCK.RELEASE k o", &["DEL k"]),
    (&[HOLD, WAIT], "LOCK.RELEASE k o", &["SET k * PXAT *"]),
    (
        &[SHARE, WAIT],
        "LOCK.RELEASE k o",
        &["DEL k", "SET k * PXAT *"],
    ),
    (
        &[HOLD, "&LOCK.ACQUIRE k w 100000 SHARED BLOCK 0"],
        "LOCK.RELEASE k o",
        &["DEL k", "ZADD k 0 lk1s * o:w * t:w", "PEXPIREAT k *"],
    ),
    (&[HOLD], "LOCK.RENEW k o 200000", &["PEXPIREAT k *"]),
    (&["HSET k o 2"], "LOCK.RENEW k o 200000", &["PEXPIREAT k *"]),
    (
        &[SHARE],
        "LOCK.RENEW k o 200000",
        &["ZADD k * o:o", "PEXPIREAT k *"],
    ),
    (&[], "LOCK.MACQUIRE 1 k o 100000", &["SET k * PXAT *"]),
    (
        &[],
        "LOCK.MACQUIRE 2 k l o 100000",
        &["SET k * PXAT *", "SET l * PXAT *"],
    ),
    (
        &[BOTH],
        "LOCK.MRENEW 2 k l o 200000",
        &["PEXPIREAT k *", "PEXPIREAT l *"],
    ),
    (&[BOTH], "LOCK.MRELEASE 2 k l o", &["DEL k", "DEL l"]),
    (
        &[BOTH, WAIT],
        "LOCK.MRELEASE 2 k l o",
        &["SET k * PXAT *", "DEL l"],
    ),
    (
        &[BOTH, "&LOCK.MACQUIRE 2 l k w 100000 BLOCK 0"],
        "LOCK.MRELEASE 2 k l o",
        &["DEL k", "SET l * PXAT *", "SET k * PXAT *"],
    ),
    (&[HOLD], "LOCK.GUARD k $token SET data v", &["SET data v"]),
    (&[HOLD], "LOCK.GUARD k $token GET data", &[]),
    (&[HOLD], "LOCK.GUARD k $token LOCK.RELEASE k o", &["DEL k"]),
    (&[], "LOCK.QACQUIRE k o 50000", &["SET k * PXAT *"]),
    (&[QUORUM], "LOCK.QRENEW k o 60000", &["PEXPIREAT k *"]),
    (&[QUORUM], "LOCK.QRELEASE k o", &["DEL k"]),
    (
        &[],
        "LOCK.NODE VOTE k o 50000 $next $attempt",
        &["SET k * PXAT *"],
    ),
    (
        &[],
        "LOCK.NODE VOTE k o 50000 $next $attempt SHARED",
        &["ZADD k 0 lk1s * o:o * t:o * *", "PEXPIREAT k *"],
    ),
    (
        &[VOTE],
        "LOCK.NODE SETTLE k o 50000 $attempt $token $next",
        &["SET k * PXAT *"],
    ),
    (&[VOTE], "LOCK.NODE UNVOTE k o $attempt", &["DEL k"]),
    (
        &[VOTE, WAIT],
        "LOCK.NODE UNVOTE k o $attempt",
        &["SET k * PXAT *"],
    ),
    (&[VOTE], "LOCK.NODE EXTEND k o 60000", &["PEXPIREAT k *"]),
    (&[VOTE], "LOCK.NODE END k o", &["DEL k"]),
    (&[VOTE, WAIT], "LOCK.NODE END k o", &["SET k * PXAT *"]),
    (
        &[],
        "LOCK.NODE RELOCK k o 50000 $now $attempt 5 9007199254740991",
        &["SET k * PXAT *"],
    ),
    // Native commands on a lock that has a waiter.
    (&[HOLD, WAIT], "DEL k", &["DEL k", "SET k * PXAT *"]),
    (&[HOLD, WAIT], "UNLINK k", &["UNLINK k", "SET k * PXAT *"]),
    (
        &[HOLD, WAIT],
        "RENAME k l",
        &["RENAME k l", "SET k * PXAT *"],
    ),
    (&[HOLD, WAIT], "PEXPIRE k 200000", &["PEXPIREAT k *"]),
    (&[HOLD, WAIT], "FLUSHALL", &["FLUSHALL", "SET k * PXAT *"]),
    (
        &[HOLD, WAIT],
        "EVAL return{redis.call('DEL','k')} 0",
        &["DEL k", "SET k * PXAT *"],
    ),
];
const HOLD: &str = "LOCK.ACQUIRE k o 100000";
const SHARE: &str = "LOCK.ACQUIRE k o 100000 SHARED";
const BOTH: &str = "LOCK.MACQUIRE 2 k l o 100000";
const QUORUM: &str = "LOCK.QACQUIRE k o 50000";
const VOTE: &str = "LOCK.NODE VOTE k o 50000 $next $attempt";
const WAIT: &str = "&LOCK.ACQUIRE k w 100000 BLOCK 0";

/// Replaces the `$` placeholders in `command`.
fn fill(server: &Server, command: &str, case: usize) -> String {
    let word = |word: &str| match word {
        "$token" => server
            .call("LOCK.INFO k")
            .field("token")
            .as_int()
            .to_string(),
        "$now" => unix_millis().to_string(),
        // Tokens are timestamps, so one that is an hour in the future exceeds those issued so far. A node accepts
        // tokens up to a day ahead of its clock.
        "$next" => (unix_micros() + 3_600_000_000).to_string(),
        "$attempt" => (case + 1).to_string(),
        word => word.to_owned(),
    };
    command.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Runs a case's setup commands, and returns the clients that are blocked.
fn prepare(server: &Server, steps: &[&str], case: usize) -> Vec<Raw> {
    let mut waiting = Vec::new();
    for step in steps {
        if let Some(request) = step.strip_prefix('&') {
            let mut client = server.raw();
            client.send(request);
            waiting.push(client);
            server.wait_for_blocked(u64::try_from(waiting.len()).unwrap());
        } else {
            let reply = server.call(fill(server, step, case));
            assert!(
                !reply.is_nil() && reply.error_code().is_none(),
                "{step}: {reply:?}"
            );
        }
    }
    waiting
}

/// Asserts that the `expected` commands were replicated, ignoring `MULTI` and `EXEC`.
fn check_replicated(seen: &[Words], expected: &[&str], what: &str) {
    let writes: Vec<&Words> = seen
        .iter()
        .filter(|write| !matches!(write.text(0), "MULTI" | "EXEC"))
        .collect();
    let is_expected = writes.len() == expected.len()
        && writes
            .iter()
            .zip(expected)
            .all(|(write, pattern)| write.matches(pattern));
    assert!(
        is_expected,
        "{what} replicated {seen:?} and not {expected:?}"
    );
}

/// Asserts that the writes were replicated atomically: as at most one command, or as one transaction.
fn check_is_one_step(seen: &[Words], what: &str) {
    let is_one = match seen {
        [] | [_] => true,
        [first, inner @ .., last] => {
            *first == "MULTI"
                && *last == "EXEC"
                && !inner
                    .iter()
                    .any(|word| matches!(word.text(0), "MULTI" | "EXEC"))
        }
    };
    assert!(is_one, "{what} replicated {seen:?}");
}

/// Waits for the replicas to catch up, and asserts that their data equals the primary's.
fn assert_same(primary: &Server, replicas: &[Server], what: &str) {
    for replica in replicas {
        replica.wait_in_sync_with(primary);
        assert_eq!(replica.snapshot(), primary.snapshot(), "{what}");
    }
}

/// Starts a primary that is also a one-node quorum, and two replicas: one with the module, one without.
fn start(flavour: Flavour) -> (Quorum, [Server; 2]) {
    let quorum = Quorum::start(flavour, 1);
    let replicas = [
        Server::build(flavour).replica_of(&quorum[0]).start(),
        Server::build(flavour)
            .without_module()
            .replica_of(&quorum[0])
            .start(),
    ];
    (quorum, replicas)
}

/// The next replicated command other than `PING`, `SELECT` or `MULTI`.
fn next_write(stream: &mut ReplicationStream) -> Words {
    wait_for("a write", || {
        let command = stream.read();
        // The server sends its heartbeat as `ping`.
        let name = command.text(0).to_ascii_uppercase();
        (!matches!(name.as_str(), "PING" | "SELECT" | "MULTI" | "CLIENT")).then_some(command)
    })
}

on_every_server! {
    /// Every write command gets the server's `READONLY` error: directly, in a transaction and in a script.
    fn every_lock_write_command_gets_readonly_on_replica(flavour) {
        let (quorum, [replica, _]) = start(flavour);
        quorum[0].call(HOLD);
        replica.wait_in_sync_with(&quorum[0]);
        let before = replica.snapshot();
        let refusal = replica.call("SET k v");
        assert_eq!(refusal.error_code(), Some("READONLY"));
        let mut client = replica.raw();
        for command in COMMANDS.iter().filter(|command| command.writes()) {
            for key in ["k", "free"] {
                let words = command.call(key);
                assert_eq!(replica.call(&words), refusal, "{words:?}");
                assert_eq!(client.call("MULTI"), "OK");
                assert_eq!(client.call(&words), refusal, "{words:?}");
                assert_eq!(client.call("EXEC").error_code(), Some("EXECABORT"), "{words:?}");
                let list = words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>();
                let script = format!("return redis.pcall({})", list.join(","));
                let reply = replica.call(("EVAL", script, 0));
                assert!(format!("{reply:?}").contains("READONLY"), "{words:?}: {reply:?}");
            }
        }
        assert_eq!(replica.snapshot(), before);
        assert_eq!(replica.blocked_clients(), 0);
        assert_eq!(replica.info_number("lock", "lock_grants"), 0);
    }

    /// Read-only commands work on a replica, but only the primary knows the waiters and which locks use `WATCHDOG`.
    fn read_only_commands_on_replica_show_locks_but_no_waiters(flavour) {
        let (quorum, [replica, _]) = start(flavour);
        let primary = &quorum[0];
        let clients = prepare(primary, &[HOLD, WAIT], 0);
        primary.call("LOCK.ACQUIRE watched o 100000 WATCHDOG");
        replica.wait_in_sync_with(primary);
        let nodes = format!("127.0.0.1:{}", primary.port());
        assert_eq!(replica.call(("CONFIG", "SET", "quorum.nodes", nodes)), "OK");
        assert_eq!(replica.call("CONFIG SET quorum.node-timeout 60000"), "OK");
        let mut shown = BTreeSet::new();
        for command in COMMANDS.iter().filter(|command| !command.writes()) {
            // Skip `LOCK.DEBUG`, which exists only in debug builds and panics on purpose.
            if command.name == "LOCK.DEBUG" {
                continue;
            }
            let reply = replica.call(command.call("k"));
            let there = primary.call(command.call("k"));
            assert_eq!(there.error_code(), None, "{}: {there:?}", command.name);
            match command.name {
                "LOCK.INFO" => {
                    for field in ["state", "mode", "owners", "token", "layout"] {
                        assert_eq!(reply.field(field), there.field(field), "{field}");
                    }
                    assert_eq!((there.field("waiters").as_int(), reply.field("waiters").as_int()), (1, 0));
                }
                "LOCK.QUEUE" | "LOCK.CONTENDED" | "LOCK.WATCHED" => {
                    assert_eq!(there.items().len(), 1, "{}", command.name);
                    assert_eq!(reply, Reply::Array(Vec::new()), "{}", command.name);
                }
                "LOCK.SLOWLOG" => assert_eq!(reply, Reply::Array(Vec::new())),
                "LOCK.QINFO" => {
                    for field in ["state", "token", "reachable"] {
                        assert_eq!(reply.field(field), there.field(field), "{field}");
                    }
                }
                "LOCK.HELP" | "LOCK.QUIET" => assert_eq!(reply, there),
                // Do not compare the replies, since `LOCK.DOCTOR` may give different advice on a replica.
                "LOCK.DOCTOR" => assert!(!reply.items().is_empty()),
                other => panic!("what {other} answers on a replica is not looked at"),
            }
            shown.insert(command.name);
        }
        assert_eq!(shown.len(), 9);
        drop(clients);
    }

    fn every_write_command_replicates_atomically_as_native_commands(flavour) needs(cross_slot) {
        let (quorum, replicas) = start(flavour);
        let primary = &quorum[0];
        let mut stream = primary.replication_stream();
        for (case, (before, command, expected)) in WRITES.into_iter().enumerate() {
            let clients = prepare(primary, before, case);
            stream.writes(primary);
            let filled = fill(primary, command, case);
            let reply = primary.call(&filled);
            assert_eq!(reply.error_code(), None, "{filled}: {reply:?}");
            // `PEXPIRE` only extends the lease, so the waiter gets no grant.
            if command.starts_with("PEXPIRE") {
                drop(clients);
            } else {
                for mut client in clients {
                    assert!(client.read().as_int() > 0, "{filled}");
                }
            }
            let seen = stream.writes(primary);
            check_replicated(&seen, expected, command);
            if command.starts_with("LOCK.") {
                check_is_one_step(&seen, command);
            }
            assert_same(primary, &replicas, command);
            // Reset the server for the next case.
            primary.wait_for_blocked(0);
            assert_eq!(primary.call("FLUSHALL"), "OK");
        }
        let covered: BTreeSet<&str> = WRITES
            .iter()
            .filter_map(|(_, command, _)| command.split(' ').next())
            .filter(|name| name.starts_with("LOCK."))
            .collect();
        let writing: BTreeSet<&str> =
            COMMANDS.iter().filter(|command| command.writes()).map(|command| command.name).collect();
        assert_eq!(covered, writing, "each command that writes is in the table, and no other");
    }

    /// Writes made by the module's timer are replicated as native commands too: watchdog renewals, and the grant to a
    /// waiter after an expiry.
    fn watchdog_renewals_and_expiry_handovers_replicate_as_native_commands(flavour) {
        let (quorum, replicas) = start(flavour);
        let primary = &quorum[0];
        let mut stream = primary.replication_stream();
        // A heartbeat can precede any write, so make sure that one does.
        let offset = || primary.info_number("replication", "master_repl_offset");
        let synced = offset();
        assert_eq!(primary.call("CONFIG SET repl-ping-replica-period 1"), "OK");
        wait_until("a heartbeat", || offset() > synced);
        let mut holder = primary.raw();
        assert!(holder.call("LOCK.ACQUIRE k o 1500 WATCHDOG").as_int() > 0);
        let grant = next_write(&mut stream);
        assert!(grant.matches("SET k * PXAT *"), "{grant}");
        for _ in 0..2 {
            let renewal = next_write(&mut stream);
            assert!(renewal.matches("PEXPIREAT k *"), "{renewal}");
        }
        let mut next = primary.raw();
        next.send("LOCK.ACQUIRE k w 100000 BLOCK 0");
        primary.wait_for_blocked(1);
        holder.close();
        let token = next.read().as_int();
        let deadline = primary.deadline("k");
        let record = format!("SET k lk1:{token}:1:w PXAT {deadline}");
        let mut seen = Vec::new();
        wait_until("the hand-over to be replicated", || {
            seen.push(stream.read());
            seen.last().is_some_and(|write| *write == record.as_str())
        });
        assert_same(primary, &replicas, "after a lease has expired");
    }
}
