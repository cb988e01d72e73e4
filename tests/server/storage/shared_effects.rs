//! The side effects of shared locks: replication, the append-only file and keyspace events. Apart from the additional
//! `lock.*` events, they equal those of native commands with absolute expiry times.

use testkit::sharing::{holders, members, outwait, share};
use testkit::waiters::LONG;
use testkit::waiting::waiter;
use testkit::{Events, Flavour, Raw, ReplicationStream, Reply, Server, Words, on_every_server};

/// A sequence of commands on `k`, each with its replicated commands and its events.
///
/// `$o:x` and `$t:x` stand for the scores of the sorted set members `o:x` and `t:x` after the command, and `$key` for
/// the key's deadline. If a step replicates several commands, they are expected inside `MULTI` and `EXEC`.
const STEPS: [(&str, &[&str], &[&str]); 17] = [
    (
        "LOCK.ACQUIRE k a 200000 SHARED",
        &["ZADD k 0 lk1s $o:a o:a $t:a t:a", "PEXPIREAT k $key"],
        &["zadd", "expire", "lock.acquired"],
    ),
    // A share that expires before the existing one does not change the key's TTL.
    (
        "LOCK.ACQUIRE k b 100000 SHARED",
        &["ZADD k $o:b o:b $t:b t:b"],
        &["zadd", "lock.acquired"],
    ),
    (
        "LOCK.ACQUIRE k c 300000 LIMIT 3 REQID r:1",
        &[
            "ZADD k $o:c o:c $t:c t:c $t:c r:3:r:1:c",
            "PEXPIREAT k $key",
        ],
        &["zadd", "expire", "lock.acquired"],
    ),
    // A retry restarts the lease.
    (
        "LOCK.ACQUIRE k c 300000 LIMIT 3 REQID r:1",
        &["ZADD k $o:c o:c", "PEXPIREAT k $key"],
        &["zadd", "expire"],
    ),
    ("LOCK.ACQUIRE k d 300000 LIMIT 3", &[], &[]),
    ("LOCK.ACQUIRE k d 300000", &[], &[]),
    ("LOCK.RELEASE k d", &[], &[]),
    ("LOCK.RENEW k d 1", &[], &[]),
    (
        "LOCK.RENEW k a 250000",
        &["ZADD k $o:a o:a"],
        &["zadd", "lock.renewed"],
    ),
    (
        "LOCK.RENEW k a 400000",
        &["ZADD k $o:a o:a", "PEXPIREAT k $key"],
        &["zadd", "expire", "lock.renewed"],
    ),
    (
        "LOCK.RENEW k a 50000 WATCHDOG",
        &["ZADD k $o:a o:a", "PEXPIREAT k $key"],
        &["zadd", "expire", "lock.renewed"],
    ),
    (
        "LOCK.RELEASE k a",
        &["ZREM k t:a o:a"],
        &["lock.released", "zrem"],
    ),
    // Releasing the longest share shortens the key's TTL.
    (
        "LOCK.RELEASE k c",
        &["ZREM k r:3:r:1:c t:c o:c", "PEXPIREAT k $key"],
        &["lock.released", "zrem", "expire"],
    ),
    // Releasing the last share deletes the key.
    ("LOCK.RELEASE k b", &["DEL k"], &["lock.released", "del"]),
    (
        "LOCK.ACQUIRE k a 100000 LIMIT 1 WATCHDOG",
        &["ZADD k 0 lk1s $o:a o:a $t:a t:a", "PEXPIREAT k $key"],
        &["zadd", "expire", "lock.acquired"],
    ),
    ("PERSIST k", &["PERSIST k"], &["persist"]),
    // Granting another share restores the TTL that `PERSIST` removed.
    (
        "LOCK.ACQUIRE k b 1000 SHARED BLOCK 0",
        &["ZADD k $o:b o:b $t:b t:b", "PEXPIREAT k $key"],
        &["zadd", "expire", "lock.acquired"],
    ),
];

/// Replaces the `$` placeholders in `text` with the current scores and deadline of `k`.
fn fill(server: &Server, text: &str) -> String {
    let members = members(server, "k");
    let word = |word: &str| match word.strip_prefix('$') {
        Some("key") => server.deadline("k").to_string(),
        Some(member) => members[member.as_bytes()].to_string(),
        None => word.to_owned(),
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

fn shown(commands: &[Words]) -> Vec<String> {
    commands.iter().map(Words::to_string).collect()
}

/// Wraps `commands` in `MULTI` and `EXEC` if there is more than one.
fn in_transaction(mut commands: Vec<String>) -> Vec<String> {
    if commands.len() > 1 {
        commands.insert(0, "MULTI".to_owned());
        commands.push("EXEC".to_owned());
    }
    commands
}

/// Returns the name of each event, and asserts that its key is `k` in database 0.
fn names(events: &[Words]) -> Vec<String> {
    let name = |event: &Words| {
        assert!(event.matches("0 * k"), "{event}");
        event.text(1).to_owned()
    };
    events.iter().map(name).collect()
}

/// The command that the server replicates when `k` expires.
fn deletion_of_expired(flavour: Flavour) -> String {
    let command = if flavour.is_redis() { "DEL" } else { "UNLINK" };
    format!("{command} k")
}

/// Records a server's replicated commands and keyspace events.
struct Onlooker<'s> {
    server: &'s Server,
    stream: ReplicationStream,
    events: Events,
}

impl<'s> Onlooker<'s> {
    fn of(server: &'s Server) -> Self {
        Self {
            server,
            stream: server.replication_stream(),
            events: server.events(),
        }
    }

    /// Discards everything recorded so far.
    fn skip(&mut self) {
        self.stream.writes(self.server);
        self.events.so_far();
    }

    /// Asserts the commands and events recorded since the previous check. Placeholders are replaced by [`fill`].
    fn saw(&mut self, commands: &[&str], events: &[&str], what: &str) {
        let expected = commands.iter().map(|command| fill(self.server, command));
        let expected = in_transaction(expected.collect());
        assert_eq!(shown(&self.stream.writes(self.server)), expected, "{what}");
        assert_eq!(names(&self.events.so_far()), events, "{what}");
    }
}

/// Releases `k`, and returns the tokens granted to `clients`.
fn hand_over<const N: usize>(server: &Server, owner: &str, clients: [&mut Raw; N]) -> [i64; N] {
    assert_eq!(server.call(("LOCK.RELEASE", "k", owner)), 1);
    clients.map(|client| client.read().as_int())
}

on_every_server! {
    fn shared_lock_changes_replicate_and_notify_as_native_commands(flavour) needs(databases, replicaof) {
        let server = Server::build(flavour).aof().start();
        let bare = Server::build(flavour).without_module().start();
        let replica = Server::build(flavour).replica_of(&server).start();
        let (mut stream, mut events, mut bare_events) =
            (server.replication_stream(), server.events(), bare.events());
        let mut replicated = Vec::new();
        for (command, expected, expected_events) in STEPS {
            let reply = server.call(command);
            assert_eq!(reply.error_code(), None, "{command}: {reply:?}");
            let writes = stream.writes(&server);
            let expected = expected.iter().map(|text| fill(&server, text)).collect();
            assert_eq!(shown(&writes), in_transaction(expected), "{command}");
            assert_eq!(names(&events.so_far()), expected_events, "{command}");

            for write in &writes {
                let reply = bare.call(write);
                assert_eq!(reply.error_code(), None, "{command}: {write}: {reply:?}");
            }
            let plain = expected_events.iter().filter(|event| !event.starts_with("lock."));
            assert!(names(&bare_events.so_far()).iter().eq(plain), "{command}");
            replica.wait_in_sync_with(&server);
            for other in [&bare, &replica] {
                assert_eq!(other.snapshot(), server.snapshot(), "{command}");
            }
            replicated.extend(writes);
        }
        let mut aof = server.aof_commands();
        aof.retain(|command| command.text(0) != "SELECT");
        assert_eq!(aof, replicated);
        assert!(replicated.len() > 30);
    }

    fn write_commands_remove_expired_shares_first_and_info_does_not(flavour) {
        let server = Server::start(flavour);
        let mut onlooker = Onlooker::of(&server);
        server.call("LOCK.ACQUIRE k a 100000 SHARED");
        let grant = "ZADD k $o:c o:c $t:c t:c";
        let gone = "ZREM k r:1:r:b t:b o:b";
        for (command, writes, events) in [
            ("LOCK.RELEASE k b", vec![gone], vec!["zrem"]),
            ("LOCK.RENEW k b 100000", vec![gone], vec!["zrem"]),
            ("LOCK.ACQUIRE k w 100000", vec![gone], vec!["zrem"]),
            (
                "LOCK.ACQUIRE k c 10000 LIMIT 2",
                vec![gone, grant],
                vec!["zrem", "zadd", "lock.acquired"],
            ),
            (
                "LOCK.RELEASE k c",
                vec![gone, "ZREM k t:c o:c"],
                vec!["zrem", "lock.released", "zrem"],
            ),
        ] {
            server.call("LOCK.ACQUIRE k b 1 SHARED REQID r");
            outwait(1);
            onlooker.skip();
            server.call(command);
            onlooker.saw(&writes, &events, command);
        }
        // A read-only command does not remove expired shares.
        server.call("LOCK.ACQUIRE k b 1 SHARED REQID r");
        outwait(1);
        onlooker.skip();
        assert_eq!(holders(&server, "k"), [b"a"]);
        onlooker.saw(&[], &[], "a look");
        assert_eq!(members(&server, "k").len(), 6);
    }

    /// The key expires with its last share, so the server deletes it without the module's help.
    fn a_key_whose_last_share_expired_is_deleted_by_the_server(flavour) {
        let server = Server::start(flavour);
        server.call("DEBUG SET-ACTIVE-EXPIRE 0");
        let mut onlooker = Onlooker::of(&server);
        server.raw().pipeline(["LOCK.ACQUIRE k a 2 SHARED", "LOCK.ACQUIRE k b 1 SHARED"]);
        outwait(2);
        onlooker.skip();
        share(&server, "c");
        let deletion = deletion_of_expired(flavour);
        let grant = ["ZADD k 0 lk1s $o:c o:c $t:c t:c", "PEXPIREAT k $key"];
        let events = ["expired", "zadd", "expire", "lock.acquired"];
        onlooker.saw(&[&deletion, grant[0], grant[1]], &events, "the next share");
    }

    fn handover_between_readers_and_writer_replicates_as_one_transaction(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&server).start();
        share(&server, "a");
        let mut writer = waiter(&server, ("LOCK.ACQUIRE", "k", "w", 200_000, "BLOCK", 0));
        let mut reader = waiter(&server, "LOCK.ACQUIRE k b 300000 BLOCK 0 SHARED");
        let mut permit = waiter(&server, "LOCK.ACQUIRE k c 100000 BLOCK 0 LIMIT 2 REQID r");
        let mut onlooker = Onlooker::of(&server);

        let [token] = hand_over(&server, "a", [&mut writer]);
        let deadline = server.deadline("k");
        server.assert_lease("k", token, 200_000);
        let record = format!("SET k lk1:{token}:1:w PXAT {deadline}");
        let writes = shown(&onlooker.stream.writes(&server));
        assert_eq!(writes, in_transaction(vec!["DEL k".to_owned(), record]));
        let events = ["lock.released", "del", "set", "expire", "lock.handover"];
        assert_eq!(names(&onlooker.events.so_far()), events);

        let tokens = hand_over(&server, "w", [&mut reader, &mut permit]);
        assert!(token < tokens[0] && tokens[0] < tokens[1]);
        let writes = [
            "DEL k",
            "ZADD k 0 lk1s $o:b o:b $t:b t:b", "PEXPIREAT k $key",
            "ZADD k $o:c o:c $t:c t:c $t:c r:1:r:c",
        ];
        let events = [
            "lock.released", "del", "zadd", "expire", "lock.handover", "zadd", "lock.handover",
        ];
        onlooker.saw(&writes, &events, "from the writer to both readers");
        replica.wait_in_sync_with(&server);
        assert_eq!(replica.snapshot(), server.snapshot());
        assert_eq!(holders(&replica, "k"), [b"b", b"c"]);
        assert_eq!(server.info_number("lock", "lock_handovers"), 3);
    }

    fn permit_handover_replicates_as_one_transaction(flavour) needs(replicaof) {
        let server = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&server).start();
        for owner in ["a", "b"] {
            server.call(("LOCK.ACQUIRE", "k", owner, 5 * LONG, "LIMIT", 2));
        }
        let mut client = waiter(&server, "LOCK.ACQUIRE k c 100000 BLOCK 0 LIMIT 2");
        let mut onlooker = Onlooker::of(&server);
        // First case: `c` gets the permit that `a` releases.
        hand_over(&server, "a", [&mut client]);
        let mut seen = shown(&onlooker.stream.writes(&server));
        // Ignore `PEXPIREAT`, since this case does not check updates of the key's TTL.
        seen.retain(|command| !command.starts_with("PEXPIREAT"));
        let writes = ["ZREM k t:a o:a", "ZADD k $o:c o:c $t:c t:c"];
        let writes = writes.map(|write| fill(&server, write));
        assert_eq!(seen, in_transaction(writes.into()));
        let mut seen = names(&onlooker.events.so_far());
        seen.retain(|event| event != "expire");
        assert_eq!(seen, ["lock.released", "zrem", "zadd", "lock.handover"]);
        // Second case: `d` gets the permit when the lease of `c` expires.
        let mut client = waiter(&server, "LOCK.ACQUIRE k d 100000 BLOCK 0 LIMIT 2");
        // The test shortens the lease to 20 ms with `LOCK.RENEW`, and wants to see only the effects of the expiry. They
        // may follow the renewal's own effects too quickly to be read separately. So first count the writes and events
        // that a renewal causes, using a long ttl, and later skip that many.
        onlooker.skip();
        server.call("LOCK.RENEW k c 50000");
        let renewal_writes = onlooker.stream.writes(&server).len();
        let renewal_events = onlooker.events.so_far().len();
        server.call("LOCK.RENEW k c 20");
        assert!(client.read().as_int() > 0);
        let writes = ["ZREM k t:c o:c", "ZADD k $o:d o:d $t:d t:d"];
        let events = ["zrem", "lock.expired", "zadd", "lock.handover"];
        let writes = in_transaction(writes.map(|write| fill(&server, write)).into());
        assert_eq!(shown(&onlooker.stream.writes(&server))[renewal_writes..], writes);
        assert_eq!(names(&onlooker.events.so_far())[renewal_events..], events);
        replica.wait_in_sync_with(&server);
        assert_eq!(replica.snapshot(), server.snapshot());
    }

    fn shared_lock_writes_abort_watch_transactions_and_no_ops_do_not(flavour) {
        let server = Server::start(flavour);
        let mut watcher = server.raw();
        for (command, is_write) in [
            ("LOCK.ACQUIRE k a 100000 SHARED", true),
            ("LOCK.ACQUIRE k b 100000 LIMIT 2 REQID r", true),
            // A retry restarts the lease, which is a write.
            ("LOCK.ACQUIRE k b 150000 LIMIT 2 REQID r", true),
            ("LOCK.ACQUIRE k c 100000 LIMIT 2", false),
            ("LOCK.ACQUIRE k w 100000", false),
            ("LOCK.INFO k", false),
            ("LOCK.QUEUE k", false),
            ("LOCK.RELEASE k c", false),
            ("LOCK.RENEW k c 1", false),
            ("LOCK.RENEW k b 200000", true),
            ("LOCK.RELEASE k b", true),
            ("LOCK.RELEASE k a", true),
        ] {
            watcher.call("WATCH k");
            server.call(command);
            let replies = watcher.pipeline(["MULTI", "PING", "EXEC"]);
            assert_eq!(replies[2].is_nil(), is_write, "{command}");
        }
    }

    /// A server without the module loads a shared lock as an ordinary sorted set.
    fn aof_with_shared_locks_loads_with_and_without_the_module(flavour) {
        let server = Server::build(flavour).aof().start();
        let token = server.call("LOCK.ACQUIRE k a 1000000 LIMIT 2 REQID r").as_int();
        share(&server, "b");
        let stored = server.snapshot();
        let bare = Server::build(flavour).aof().without_module().dir_of(server.kill()).start();
        assert_eq!(bare.snapshot(), stored);
        assert_eq!(bare.call("TYPE k"), "zset");
        assert_eq!(bare.call("SET k x NX"), Reply::NilBulk);
        let server = Server::build(flavour).aof().dir_of(bare.kill()).start();
        assert_eq!(server.snapshot(), stored);
        assert_eq!(server.call("LOCK.ACQUIRE k a 1 LIMIT 2 REQID r"), token);
        assert!(server.call("LOCK.ACQUIRE k c 1 LIMIT 2").is_nil());
    }

    fn replica_lists_shared_holders_and_keeps_them_after_promotion(flavour) needs(replicaof) {
        let primary = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&primary).start();
        let tokens = ["a", "b"].map(|owner| share(&primary, owner));
        primary.call("LOCK.ACQUIRE k c 1 SHARED");
        outwait(1);
        replica.wait_in_sync_with(&primary);
        let stored = replica.snapshot();
        // The share of `c` has expired. The replica must not list `c` as a holder, but must leave it in the sorted set
        // until the primary removes it.
        assert_eq!(holders(&replica, "k"), [b"a", b"b"]);
        for command in [
            "LOCK.ACQUIRE k d 1 SHARED", "LOCK.ACQUIRE k d 1 LIMIT 9 BLOCK 0",
            "LOCK.RELEASE k a", "LOCK.RENEW k a 1",
        ] {
            assert_eq!(replica.call(command).error_code(), Some("READONLY"), "{command}");
        }
        assert_eq!(replica.snapshot(), stored);
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(replica.call("LOCK.QUIET END"), "OK");
        assert!(replica.call("LOCK.ACQUIRE k d 1 LIMIT 2").is_nil());
        assert_eq!(replica.call(("LOCK.RELEASE", "k", "a", "TOKEN", tokens[0])), 1);
        let token = replica.call("LOCK.ACQUIRE k d 100000 LIMIT 2").as_int();
        assert!(token > tokens[1]);
        assert_eq!(holders(&replica, "k"), [b"b", b"d"]);
        assert_eq!(members(&replica, "k").len(), 5);
    }

    /// A server at `maxmemory` normally refuses new shares with `OOM`, but holders can still renew and release theirs.
    fn a_server_out_of_memory_grants_no_shares(flavour) {
        let server = Server::start(flavour);
        for owner in ["a", "b"] {
            share(&server, owner);
        }
        let mut witness = server.witness();
        server.call("CONFIG SET maxmemory-policy noeviction");
        server.call("CONFIG SET maxmemory 1");
        for command in ["LOCK.ACQUIRE k c 1 SHARED", "LOCK.ACQUIRE free c 1 LIMIT 2 BLOCK 0"] {
            assert_eq!(server.call(command).error_code(), Some("OOM"), "{command}");
        }
        assert_eq!(holders(&server, "k"), [b"a", b"b"]);
        witness.saw_nothing("a full server");
        for command in ["LOCK.RENEW k a 200000", "LOCK.RELEASE k a", "LOCK.RELEASE k b"] {
            assert_eq!(server.call(command), 1, "{command}");
        }
        assert_eq!(server.dbsize(), 0);
    }
}
