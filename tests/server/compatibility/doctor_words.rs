//! Released versions of `redis-lock` look for these phrases in the reply to `LOCK.DOCTOR`, so the wording must not
//! change. The phrases are written out here, since a constant shared with the module would change together with it.

use std::fs;

use testkit::{
    Flavour, Server, ServerBuilder, free_port, module_path, on_every_server, on_servers,
};

/// The settings from which the CLI takes a problem's topic. It uses the first one in this list that the line names.
const TOPICS: [&str; 6] = [
    "lock.max-ttl",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "cluster-allow-replica-migration",
    "maxmemory-policy",
    "tcp-keepalive",
];

const STRICT: &str = " This advice applies only to the strict level and to a quorum";

fn build(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour).without_follower()
}

fn without_config(builder: ServerBuilder) -> ServerBuilder {
    builder.config("rename-command CONFIG", "")
}

/// Returns the only line of `LOCK.DOCTOR` that begins with `start`.
#[track_caller]
fn line(server: &Server, start: &str) -> String {
    let reply = server.call("LOCK.DOCTOR");
    let lines = reply.items().iter().map(|line| line.as_text().to_owned());
    let mut found: Vec<String> = lines.filter(|line| line.starts_with(start)).collect();
    assert_eq!(found.len(), 1, "{start}: {reply:?}");
    found.remove(0)
}

#[track_caller]
fn assert_line(server: &Server, start: &str, words: &str) {
    let line = line(server, start);
    assert!(line.contains(words), "{words}: {line}");
}

fn topic(line: &str) -> Option<&'static str> {
    TOPICS.into_iter().find(|name| line.contains(name))
}

/// Asserts the opening by which `doctor --best-effort` drops a problem, the problem's topic, and its `remedy`. The CLI
/// replaces a problem whose remedy begins with a setting that the CLI itself advises.
#[track_caller]
fn assert_strict_advice(server: &Server, start: &str, setting: &str, remedy: &str) {
    let line = line(server, start);
    assert_eq!(topic(&line), Some(setting), "{line}");
    assert!(line.contains(remedy) && line.contains(STRICT), "{line}");
}

on_every_server! {
    fn health_and_outage_lines_keep_their_words(flavour) needs(own_config, replicaof) {
        let healthy = "Nothing is wrong with this server for locks.";
        let server = build(flavour).aof().start();
        assert_eq!(line(&server, healthy), healthy);

        assert_eq!(server.call("CONFIG SET min-replicas-to-write 1"), "OK");
        assert_line(&server, "This server grants no locks now: ", "NOREPLICAS");

        let quiet = build(flavour).config("lock.max-ttl", "600000").start();
        line(&quiet, "This server grants no locks now: it is quiet for ");

        let replica = build(flavour).replica_of(&server).start();
        line(&replica, "This server grants no locks now: it is a replica");
    }

    fn strict_advice_on_a_crash_keeps_its_words(flavour) needs(own_config) {
        let (setting, remedy) = ("lock.max-ttl", "CONFIG SET lock.max-ttl ");
        for (journal, start) in [("yes", "A crash may lose recent locks"), ("no", "A crash loses recent locks")] {
            let build = || build(flavour).config("lock.journal", journal);
            assert_strict_advice(&build().start(), start, setting, remedy);

            let server = build().aof().config("appendfsync", "everysec").start();
            assert_strict_advice(&server, start, setting, "CONFIG SET appendfsync ");
        }

        let server = without_config(build(flavour)).start();
        assert_strict_advice(&server, "A crash may lose recent locks", setting, "Put lock.max-ttl ");
    }

    fn strict_advice_on_io_threads_has_the_words_that_released_clis_know(flavour) needs(own_config) {
        let server = build(flavour).aof().config("io-threads", "2").start();
        if flavour.io_threads_reply_before_sync() {
            assert_strict_advice(&server, "A crash may lose recent locks", "lock.max-ttl", "Set io-threads 1 ");
            assert_eq!(*server.call("LOCK.DOCTOR SETTINGS").field("replies-before-sync"), "yes");
            server.call("LOCK.NODE VOTE v o 1000 5 7");
            assert_line(&server, "A crash loses recent locks", "this node pauses its voting");
        } else {
            line(&server, "Nothing is wrong with this server for locks.");
        }
    }

    fn strict_advice_on_a_failover_keeps_its_words(flavour) needs(own_config, replicaof) {
        let primary = build(flavour).start();
        let replicas = [build(flavour), build(flavour), without_config(build(flavour))];
        let replicas = replicas.map(|builder| builder.replica_of(&primary).start());
        for (server, verb) in [(&primary, "CONFIG SET"), (&replicas[0], "CONFIG SET"), (&replicas[2], "Put")] {
            for (start, setting) in [
                ("A promoted replica may lack", "lock.max-ttl"),
                ("In a network partition,", "min-replicas-to-write"),
            ] {
                assert_strict_advice(server, start, setting, &format!("{verb} {setting} "));
            }
        }
        assert_eq!(primary.call("CONFIG SET min-replicas-to-write 1"), "OK");
        let setting = "min-replicas-to-write";
        assert_strict_advice(&primary, "If a partition leaves", setting, &format!("CONFIG SET {setting} "));
    }

    fn strict_advice_on_replica_migration_keeps_its_words(flavour) needs(own_config) {
        let node = build(flavour).config("cluster-enabled", "yes").config("cluster-port", &free_port().to_string());
        let node = node.start();
        // Any connection that asks to sync counts as a replica.
        let mut replica = node.raw();
        replica.send("SYNC");
        testkit::wait_until("the replica", || node.info_number("replication", "connected_slaves") == 1);
        let setting = "cluster-allow-replica-migration";
        assert_strict_advice(&node, "The cluster can send a spare replica", setting, "CONFIG SET ");
    }

    fn advice_for_both_levels_keeps_its_topic_and_is_not_marked_as_strict(flavour) needs(own_config) {
        let server = build(flavour).aof().start();
        let settings = "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lru tcp-keepalive 0 timeout 300";
        assert_eq!(server.call(settings), "OK");
        for (start, setting) in [
            ("Locks can be evicted", Some("maxmemory-policy")),
            ("The server does not detect dead clients", Some("tcp-keepalive")),
            ("The server closes connections", None),
        ] {
            let line = line(&server, start);
            assert_eq!(topic(&line), setting, "{line}");
            assert!(!line.contains(STRICT), "{line}");
        }
        assert!(line(&server, "Locks can be evicted").contains("the module keeps held locks from eviction"));
    }

    fn notes_on_the_next_start_keep_their_words(flavour) needs(own_config, replicaof) {
        let primary = build(flavour).start();
        let (module, port) = (module_path(), primary.port().to_string());
        let (path, name) = (module.to_str().unwrap(), module.file_name().unwrap().display());
        let words = [
            "server.conf", "--loadmodule", path, "--replicaof", "127.0.0.1", &port, "--user", "app", "on",
        ];
        let server = build(flavour).without_module().command_line(&words).start();
        let file = server.dir().join("server.conf");
        let append = |text: &str| fs::write(&file, fs::read_to_string(&file).unwrap() + text).unwrap();
        line(&server, "Note: replicaof is set on the command line");

        // A second declaration of the user keeps the note on CONFIG REWRITE to the module alone.
        append("user app on\n");
        line(&server, "Note: the user");
        let loadmodule = format!("the loadmodule line of {name} ");
        let breaks_start = "Note: CONFIG REWRITE would keep this server from starting";
        assert_line(&server, breaks_start, &loadmodule);
        assert_line(&server, breaks_start, "on the command line");

        append(&format!("loadmodule {path}\n"));
        assert_line(&server, &format!("Note: {loadmodule}"), "on the command line");

        assert_eq!(server.call("CONFIG SET lock.max-ttl 50000"), "OK");
        line(&server, "Note: A restart would undo");

        append("include missing.conf\n");
        line(&server, "Note: The module cannot read");
    }

    fn note_on_an_unavailable_command_line_keeps_its_words(flavour) needs(own_config) {
        let server = build(flavour).start();
        server.load_source("hidden_command_line", include_str!("hidden_command_line.c"));
        line(&server, "Note: The module cannot read its command line");
    }
}

on_servers! {
    [redis_8_10]

    fn strict_advice_on_preload_file_keeps_its_words(flavour) needs(own_config, preload_file) {
        let source = build(flavour).start();
        assert_eq!(source.call("SAVE"), "OK");
        let backup = format!("rdb:{}", source.dir().join("dump.rdb").display());
        let server = build(flavour).config("preload-file", &backup).start();
        assert_strict_advice(&server, "A start with preload-file", "lock.max-ttl", "CONFIG SET lock.max-ttl ");
    }
}
