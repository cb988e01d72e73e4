//! Provokes each server error that the troubleshooting page quotes.
//!
//! `clients/python/tests/test_troubleshooting.py` does the same for the errors of the client packages.

use testkit::{Flavour, Reply, Server, free_port, on_every_server, wait_until};

use crate::pages::Page;

/// Pairs of a setup command and a command that must then fail. They run in order on one server.
const MISTAKES: [(&str, &str); 14] = [
    ("PING", "LOCK.ACQUIRE k alice"),
    ("PING", "LOCK.ACQUIRE k alice 30s"),
    ("PING", "LOCK.ACQUIRE k alice 0"),
    ("PING", "LOCK.ACQUIRE k alice 1000 BLOCK"),
    ("PING", "LOCK.GUARD k 5 SET x 1"),
    ("PING", "LOCK.ACQUIRE k alice 1000 NX"),
    ("PING", "LOCK.ACQUIRE k alice 600001"),
    ("PING", "LOCK.QACQUIRE k alice 1000"),
    ("PING", "LOCK.ACQUIRE k alice 1000"),
    ("LOCK.QUIET END", "LOCK.ACQUIRE list alice 1000"),
    (
        "LOCK.ACQUIRE k alice 600000",
        "LOCK.ACQUIRE k alice 1000 BLOCK 1000",
    ),
    (
        "LOCK.ACQUIRE k bob 1000 QUEUE 60000 REQID 1",
        "LOCK.ACQUIRE k carol 1000 BLOCK 1000",
    ),
    ("CONFIG SET maxmemory 1", "LOCK.ACQUIRE free alice 1000"),
    (
        "CONFIG SET maxmemory 0 min-replicas-to-write 1",
        "LOCK.ACQUIRE free alice 1000",
    ),
];

fn errors_without_the_module(flavour: Flavour) -> Vec<Reply> {
    let server = Server::build(flavour)
        .without_module()
        .config("enable-module-command", "no")
        .config("rename-command CONFIG", "")
        .start();
    server.raw().pipeline([
        "CONFIG GET appendonly",
        "LOCK.ACQUIRE k alice 1000",
        "LOCK.QACQUIRE k alice 1000",
        "MODULE LOAD lock.so",
    ])
}

fn errors_of_one_server(flavour: Flavour) -> Vec<Reply> {
    let server = Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", "600000")
        .config("lock.max-waiters", "1")
        .start();
    let mut client = server.raw();
    client.call("RPUSH list a");
    let mut errors = Vec::new();
    for (preparation, mistake) in MISTAKES {
        assert_eq!(client.call(preparation).error_code(), None, "{preparation}");
        errors.push(client.call(mistake));
    }
    client.call(format!(
        "CONFIG SET min-replicas-to-write 0 quorum.nodes 127.0.0.1:{}",
        free_port()
    ));
    errors.push(client.call("LOCK.QACQUIRE k alice 1000"));
    client.call("ACL SETUSER default -lock.acquire");
    errors.push(client.call("LOCK.ACQUIRE free alice 1000"));
    client.call("CONFIG SET requirepass secret");
    errors.push(server.raw().call("PING"));
    client.call(("CONFIG", "SET", "requirepass", ""));
    errors
}

fn errors_after_a_crash(flavour: Flavour) -> Vec<Reply> {
    let server = Server::build(flavour).without_follower().start();
    let token = server.call("LOCK.ACQUIRE k alice 600000").as_int();
    vec![
        server
            .kill()
            .start()
            .call(("LOCK.GUARD", "k", token, "INCR", "x")),
    ]
}

fn errors_with_a_replica(flavour: Flavour) -> Vec<Reply> {
    let primary = Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", "600000")
        .config("min-replicas-to-write", "1")
        .config("min-replicas-max-lag", "2")
        .config("enable-debug-command", "yes")
        .start();
    let replica = Server::build(flavour).replica_of(&primary).start();
    let read_only = replica.call("LOCK.ACQUIRE k alice 1000");
    wait_until("a grant", || {
        primary.call("LOCK.QUIET END");
        matches!(primary.call("LOCK.ACQUIRE k alice 600000"), Reply::Int(_))
    });
    // Suspend the replica, so that it sends no acknowledgement during or after the stall below.
    let _frozen = replica.pause();
    // `DEBUG SLEEP` stalls the primary. The module refuses a renewal right after a stall, since a failover may have
    // happened meanwhile. Pipeline the renewal, so that it runs before the module's next heartbeat, and before the
    // server notices the silent replica and replies with its own `NOREPLICAS` error.
    let mut replies = primary
        .raw()
        .pipeline(["DEBUG SLEEP 3", "LOCK.RENEW k alice 600000"]);
    vec![read_only, replies.pop().unwrap()]
}

/// Plays a Sentinel that has promoted the primary's silent replica.
fn errors_of_a_replaced_primary(flavour: Flavour) -> Vec<Reply> {
    let primary = Server::build(flavour).without_follower().start();
    let replica = Server::build(flavour).replica_of(&primary).start();
    wait_until("the replica to be online", || {
        primary
            .call("INFO replication")
            .as_text()
            .contains("state=online")
    });
    let _frozen = replica.pause();
    let mut sentinel = primary.raw();
    sentinel.call("SUBSCRIBE __sentinel__:hello");
    let mut epoch = 0;
    let acquire = || primary.call("LOCK.RACQUIRE k alice 1000");
    wait_until("the fence", || {
        // The first epoch that the primary hears is its own.
        epoch += 1;
        primary.call(format!(
            "PUBLISH __sentinel__:hello 127.0.0.1,26379,1,1,shard,127.0.0.1,1,{epoch}"
        ));
        acquire().error_code().is_some()
    });
    vec![acquire()]
}

on_every_server! {
    fn a_server_sends_each_error_that_the_page_quotes(flavour) needs(replicaof, own_config) {
        let replies = [errors_without_the_module, errors_of_one_server, errors_after_a_crash, errors_with_a_replica, errors_of_a_replaced_primary].map(|provoke| provoke(flavour)).concat();
        let page = Page::read("docs/troubleshooting.md").text;
        let section = page.split("\n## ").find(|section| section.starts_with("Errors from the server")).unwrap();
        let quotes: Vec<_> = section.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
        assert_eq!(quotes.len(), replies.len());
        for quote in quotes {
            let is_quoted = |reply: &Reply| matches!(reply, Reply::Error(text) if quote.split("...").all(|part| text.contains(part)));
            assert!(replies.iter().any(is_quoted), "{quote:?} is not among {replies:#?}");
        }
    }

    /// Each mistake is quoted in the row for the log message that it causes, and that row's correction starts the server.
    fn mistyped_settings_stop_the_start_with_the_message_of_their_row(flavour) needs(own_config) {
        let page = Page::read("docs/troubleshooting.md").text;
        let (_, section) = page.split_once("\n## When a server does not start\n").unwrap();
        for (quote, name, value) in [("`lock.max_ttl`", "lock.max_ttl", "60000"), ("`lock.max-ttl 60s`", "lock.max-ttl", "60s")] {
            let log = Server::build(flavour).config(name, value).start_refused();
            let row = section.lines().find(|row| row.contains(quote)).unwrap();
            let (messages, _) = row.split_once(" | ").unwrap();
            for message in messages.split('`').skip(1).step_by(2) {
                assert!(log.contains(message.trim_end_matches("...")), "{message:?} is not in:\n{log}");
            }
        }
        let server = Server::build(flavour).config("lock.max-ttl", "60000").start();
        assert_eq!(*server.call("CONFIG GET lock.max-ttl").field("lock.max-ttl"), "60000");
    }
}
