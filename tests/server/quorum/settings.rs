//! Quorum settings (invalid values, when changes take effect, passwords and TLS), and the coordinator's connections and
//! unloading.

use super::setup::set;
use std::assert_matches;
use testkit::quorum_locking::{ask, held, take, token, wait_asking, wait_free, wait_held};
use testkit::waiters::{LONG, unload_module};
use testkit::{Quorum, Reply, Server, address, coordinator_path, on_every_server, wait_until};

/// The value of a setting.
fn get(node: &Server, name: &str) -> String {
    node.call(("CONFIG", "GET", name)).items()[1]
        .as_text()
        .to_owned()
}

/// Waits until the coordinator can reach the given number of nodes. Right after an outage, a lock could be granted by
/// the first nodes to reconnect, and the others would not store it.
fn wait_reachable(coordinator: &Server, nodes: i64) {
    wait_until("the nodes to answer", || {
        *coordinator.call("LOCK.QINFO k").field("reachable") == nodes
    });
}

on_every_server! {
    fn invalid_quorum_nodes_is_refused_with_the_reason(flavour) needs(plaintext) {
        let server = Server::start(flavour);
        assert_eq!(get(&server, "quorum.nodes"), "");
        // The coordinator connects to the nodes of a list that it accepts, so those are all on loopback.
        set(&server, "quorum.nodes", "127.0.0.1:1, [::1]:2 localhost:3");
        let many: Vec<String> = (1..=16).map(|port| format!("127.0.0.1:{port}")).collect();
        for (list, reason) in [
            ("a", "a has no port"),
            ("a:1,b", "b has no port"),
            ("a:", "a: has no port from 1 to 65535"),
            ("a:x", "a:x has no port from 1 to 65535"),
            ("a:0", "a:0 has no port from 1 to 65535"),
            ("a:65536", "a:65536 has no port from 1 to 65535"),
            (":1", ":1 is not host:port or [IPv6]:port"),
            ("::1:7000", "::1:7000 is not host:port or [IPv6]:port"),
            ("[::1:7000", "[::1:7000 is not host:port or [IPv6]:port"),
            ("a:1,b:1,a:1", "a:1 is given twice, and would vote twice"),
            (&many.join(","), "there are more than 15 nodes"),
        ] {
            let reply = server.call(("CONFIG", "SET", "quorum.nodes", list));
            assert_matches!(&reply, Reply::Error(text) if text.contains(reason));
            assert_eq!(get(&server, "quorum.nodes"), "127.0.0.1:1,[::1]:2,localhost:3");
        }
        let reply = server.call(("CONFIG", "SET", "quorum.nodes", b"a\xff:1"));
        assert_matches!(&reply, Reply::Error(text) if text.contains("not valid UTF-8"));
        set(&server, "quorum.nodes", &many[..15].join(","));
        set(&server, "quorum.nodes", "");
        let none = Reply::Error("ERR quorum.nodes is not set".to_owned());
        assert_eq!(server.call("LOCK.QACQUIRE k o 50000"), none);
    }

    fn coordinator_reads_nodes_and_credentials_from_config_file(flavour) needs(plaintext) {
        let other = Server::build(flavour).aof().start().into_new_node();
        other.call("ACL SETUSER coordinator on >open-sesame ~* +@all");
        let server = Server::build(flavour)
            .aof()
            .config("quorum.nodes", &address(&other))
            .config("quorum.node-timeout", "60000")
            .config("quorum.user", "coordinator")
            .config("quorum.password", "open-sesame")
            .start();
        assert_eq!(get(&server, "quorum.nodes"), address(&other));
        let reply = server.call("LOCK.QACQUIRE k o 50000");
        let token = token(&reply);
        assert_eq!(held(&other, "o"), Some(token));
        assert_eq!(server.call("EXISTS k"), 0);
        // The password survives `CONFIG REWRITE` and a restart, without being logged.
        assert_eq!(server.call("CONFIG REWRITE"), "OK");
        let server = server.shutdown().start();
        assert_eq!(server.call("LOCK.QRELEASE k o"), 1);
        assert!(!server.log().contains("open-sesame"));
        assert!(!other.log().contains("open-sesame"));
    }

    fn invalid_quorum_nodes_in_config_file_prevents_start(flavour) needs(plaintext) {
        let log = Server::build(flavour).config("quorum.nodes", "a:0").start_refused();
        assert!(log.contains("quorum.nodes"), "{log}");
    }

    fn changed_quorum_nodes_applies_to_the_next_request(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let node = &quorum[0];
        let token = take(&quorum[1], "a");
        wait_held(&quorum, "a", token);
        let alone = Server::build(flavour).aof().start().into_new_node();
        set(&alone, "lock.quorum-max-ttl", "1000000");
        set(node, "quorum.nodes", &address(&alone));
        let other = take(node, "o");
        assert_eq!(held(&alone, "o"), Some(other));
        wait_held(&quorum, "a", token);
        // Host names work as well as IP addresses.
        set(node, "quorum.nodes", &format!("localhost:{}", alone.port()));
        assert_eq!(node.call("LOCK.QRELEASE k o"), 1);
        assert_eq!(alone.call("EXISTS k"), 0);
    }

    fn a_node_with_two_names_votes_once(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let twice = format!("localhost:{},{}", quorum[1].port(), address(&quorum[1]));
        set(&quorum[0], "quorum.nodes", &twice);
        let reply = ask(&quorum[0], "o");
        assert_eq!(reply.error_code(), Some("NOQUORUM"));
        assert!(format!("{reply:?}").contains("would vote twice"), "{reply:?}");
        set(&quorum[0], "quorum.nodes", &format!("{twice},{}", address(&quorum[2])));
        assert!(token(&quorum[0].call("LOCK.QACQUIRE other o 100000")) > 0);
    }

    fn lowered_node_timeout_applies_to_the_next_request(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
        let paused = [quorum[1].pause(), quorum[2].pause()];
        set(&quorum[0], "quorum.node-timeout", "100");
        for command in ["LOCK.QACQUIRE free o 100000", "LOCK.QRENEW k o 100000", "LOCK.QRELEASE k o"] {
            let reply = quorum[0].call(command);
            assert_eq!(reply.error_code(), Some("NOQUORUM"), "{command} {reply:?}");
        }
        let info = quorum[0].call("LOCK.QINFO k");
        assert_eq!(*info.field("state"), *"unknown");
        assert_eq!(info.field("reachable"), 1);
        drop(paused);
    }

    fn coordinator_authenticates_with_quorum_password_and_does_not_leak_it(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let node = &quorum[0];
        // Force new connections, since `requirepass` does not affect open ones.
        set(node, "quorum.nodes", "");
        quorum.set("requirepass", "open-sesame");
        set(node, "quorum.nodes", &quorum.addresses());
        let mut shown = vec![ask(node, "o")];
        quorum.set("quorum.password", "open-barley");
        shown.push(ask(node, "o"));
        for (reply, reason) in shown.iter().zip(["NOAUTH", "WRONGPASS"]) {
            assert_eq!(reply.error_code(), Some("NOQUORUM"), "{reply:?}");
            assert!(format!("{reply:?}").contains(reason), "{reply:?}");
        }
        let info = node.call("LOCK.QINFO k");
        assert_eq!(info.field("reachable"), 0);
        for line in info.field("nodes").items() {
            let error = line.field("error").as_text();
            assert!(error.starts_with("WRONGPASS"), "{error}");
        }
        quorum.set("quorum.password", "open-sesame");
        let token = take(node, "o");
        wait_held(&quorum, "o", token);
        // With `quorum.user`, the coordinator logs in as that user, which does not exist yet.
        set(node, "quorum.user", "coordinator");
        assert_eq!(node.call("LOCK.QRELEASE k o").error_code(), Some("NOQUORUM"));
        for other in quorum.iter() {
            other.call("ACL SETUSER coordinator on >open-sesame ~* +@all");
        }
        wait_until("the release", || node.call("LOCK.QRELEASE k o") == 1);
        wait_free(&quorum);
        // None of these replies may contain the password. `CONFIG GET` shows it only if given the setting's exact name.
        shown.extend([
            info,
            node.call("LOCK.QINFO k"),
            node.call("CONFIG GET quorum.*"),
            node.call("INFO everything"),
            node.call(("CONFIG", "SET", "quorum.password", b"open-sesame\xff")),
            node.call("CONFIG SET quorum.password open-sesame quorum.nodes none"),
        ]);
        let names = format!("{:?}", node.call("CONFIG GET quorum.*"));
        assert!(names.contains("quorum.user") && !names.contains("quorum.password"), "{names}");
        assert_eq!(get(node, "quorum.password"), "open-sesame");
        for secret in ["open-sesame", "open-barley"] {
            assert!(shown.iter().all(|reply| !format!("{reply:?}").contains(secret)), "{shown:?}");
            assert!(quorum.iter().all(|node| !node.log().contains(secret)));
        }
    }

    fn coordinator_does_not_repeat_quorum_password_if_a_node_lacks_hello(flavour) needs(plaintext, own_config) {
        let node = Server::build(flavour).aof().config("rename-command HELLO", "").start();
        let coordinator = Server::start(flavour);
        set(&coordinator, "quorum.node-timeout", "60000");
        set(&coordinator, "quorum.password", "open-sesame");
        set(&coordinator, "quorum.nodes", &address(&node));
        let refusal = ask(&coordinator, "o");
        assert_eq!(refusal.error_code(), Some("NOQUORUM"), "{refusal:?}");
        let info = coordinator.call("LOCK.QINFO k");
        wait_until("the log to name the command", || coordinator.log().contains("'HELLO'"));
        for text in [format!("{refusal:?}"), format!("{info:?}"), coordinator.log()] {
            assert!(text.contains("unknown command") && text.contains("HELLO"), "{text}");
            assert!(!text.contains("open-sesame"), "{text}");
        }
    }

    fn coordinator_acl_user_needs_only_lock_node_and_lock_info(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        for node in quorum.iter() {
            node.call(
                "ACL SETUSER coordinator on >sesame ~* -@all +lock.node +lock.info",
            );
        }
        quorum.set("quorum.user", "coordinator");
        quorum.set("quorum.password", "sesame");
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
        assert!(ask(&quorum[1], "x").is_nil());
        quorum[2].call("DEL k");
        assert!(quorum[0].call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        wait_held(&quorum, "o", token);
        assert_eq!(*quorum[0].call("LOCK.QINFO k").field("state"), *"held");
        assert_eq!(quorum[0].call("LOCK.QRELEASE k o"), 1);
        wait_free(&quorum);
    }

    fn quorum_tls_does_not_fall_back_to_plaintext(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        quorum.set("quorum.node-timeout", "200");
        set(&quorum[0], "quorum.tls", "yes");
        assert_eq!(ask(&quorum[0], "o").error_code(), Some("NOQUORUM"));
        assert_eq!(quorum[0].call("LOCK.QINFO k").field("reachable"), 0);
        wait_free(&quorum);
        set(&quorum[0], "quorum.node-timeout", "60000");
        set(&quorum[0], "quorum.tls", "no");
        wait_reachable(&quorum[0], 3);
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
    }

    fn coordinator_unload_is_prevented_by_blocked_client_but_not_by_frozen_node(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let node = &quorum[0];
        let addresses = quorum.addresses();
        // The coordinator module cannot be unloaded while a client is blocked in `LOCK.QACQUIRE`.
        let token = take(&quorum[1], "a");
        wait_held(&quorum, "a", token);
        let mut client = node.raw();
        client.send(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", 0));
        wait_asking(node, 1);
        let refused = node.call("MODULE UNLOAD quorum");
        assert_matches!(refused, Reply::Error(_));
        client.close();
        wait_asking(node, 0);
        assert_eq!(quorum[1].call("LOCK.QRELEASE k a"), 1);
        wait_free(&quorum);
        // An unanswered request to the paused node delays unloading until that request times out.
        set(node, "quorum.node-timeout", "200");
        let paused = quorum[2].pause();
        let token = take(node, "o");
        unload_module(node, "quorum");
        assert_eq!(held(&quorum[1], "o"), Some(token));
        let path = coordinator_path();
        assert_eq!(node.call(("MODULE", "LOAD", path.to_str().unwrap())), "OK");
        assert_eq!(ask(node, "o").error_code(), Some("ERR"));
        set(node, "quorum.node-timeout", "60000");
        set(node, "quorum.nodes", &addresses);
        assert!(ask(node, "x").is_nil());
        assert!(node.call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        assert_eq!(node.call(("LOCK.QRELEASE", "k", "o", "TOKEN", token)), 1);
        drop(paused);
        wait_until("every node to be empty", || quorum.iter().all(|node| node.dbsize() == 0));
    }

    /// Each coordinator has one connection per node, regardless of its number of clients.
    fn coordinator_keeps_one_connection_per_node_and_closes_it_on_unload(flavour) needs(plaintext) {
        let quorum = Quorum::start(flavour, 3);
        let (node, others) = quorum.split_first().unwrap();
        let links = |other: &Server| {
            let clients = other.call("CLIENT LIST").as_text().to_lowercase();
            clients.lines().filter(|client| client.contains(" cmd=lock.node")).count()
        };
        for other in others {
            set(other, "quorum.nodes", "");
        }
        wait_until("one connection each", || others.iter().all(|other| links(other) == 1));
        let token = take(node, "o");
        wait_held(&quorum, "o", token);
        let mut clients: Vec<_> = (0..10).map(|_| node.raw()).collect();
        for client in &mut clients {
            client.send(("LOCK.QACQUIRE", "k", "*", LONG, "BLOCK", 0));
        }
        wait_asking(node, 10);
        assert!(others.iter().all(|other| links(other) == 1));
        for client in clients {
            client.close();
        }
        wait_asking(node, 0);
        assert_eq!(node.call("LOCK.QRELEASE k o"), 1);
        wait_free(&quorum);
        unload_module(node, "quorum");
        wait_until("the connections to end", || others.iter().all(|other| links(other) == 0));
    }
}

/// Tests of TLS connections from a coordinator to its nodes.
#[cfg(target_os = "linux")]
mod tls {
    use super::{set, wait_reachable};
    use testkit::quorum_locking::{ask, take, wait_free, wait_held};
    use testkit::{Server, certify, free_port, on_every_server, path};

    on_every_server! {
        fn coordinator_connects_with_mutual_tls_and_fails_on_bad_certificates(flavour) needs(tls, plaintext) {
            let dir = tempfile::tempdir().unwrap();
            certify(dir.path(), "ours");
            certify(dir.path(), "theirs");
            let mut ports = Vec::new();
            let nodes: Vec<Server> = (0..3)
                .map(|_| {
                    let port = free_port();
                    ports.push(port);
                    Server::build(flavour)
                        .aof()
                        .config("tls-port", &port.to_string())
                        .config("tls-ca-cert-file", &path(&dir, "ours-ca.crt"))
                        .config("tls-cert-file", &path(&dir, "ours.crt"))
                        .config("tls-key-file", &path(&dir, "ours.key"))
                        .config("tls-auth-clients", "yes")
                        .start()
                        .into_new_node()
                })
                .collect();
            let node = &nodes[0];
            let list = |host: &str| {
                let addresses = ports.iter().map(|port| format!("{host}:{port}"));
                addresses.collect::<Vec<_>>().join(",")
            };
            for node in &nodes {
                set(node, "lock.quorum-max-ttl", "1000000");
            }
            let ours = [
                ("quorum.nodes", list("127.0.0.1")),
                ("quorum.node-timeout", "60000".to_owned()),
                ("quorum.tls", "yes".to_owned()),
                ("quorum.tls-ca-cert-file", path(&dir, "ours-ca.crt")),
                ("quorum.tls-cert-file", path(&dir, "ours.crt")),
                ("quorum.tls-key-file", path(&dir, "ours.key")),
            ];
            let restore = || {
                for (name, value) in &ours {
                    set(node, name, value);
                }
            };
            restore();
            let token = take(node, "o");
            wait_held(&nodes, "o", token);
            assert!(node.call("LOCK.QRENEW k o 100000").as_int() > 0);
            assert!(ask(node, "x").is_nil());
            assert_eq!(node.call("LOCK.QRELEASE k o"), 1);
            wait_free(&nodes);
            for wrong in [
                // The coordinator connects to the nodes' TLS ports without TLS.
                &[("quorum.tls", "no".to_owned())][..],
                // The coordinator does not trust the nodes' CA.
                &[("quorum.tls-ca-cert-file", path(&dir, "theirs-ca.crt"))],
                &[("quorum.tls-ca-cert-file", String::new())],
                // The coordinator has no certificate that the nodes trust.
                &[
                    ("quorum.tls-cert-file", path(&dir, "theirs.crt")),
                    ("quorum.tls-key-file", path(&dir, "theirs.key")),
                ],
                &[
                    ("quorum.tls-cert-file", String::new()),
                    ("quorum.tls-key-file", String::new()),
                ],
                // The nodes' certificate is not valid for the name `localhost`.
                &[("quorum.nodes", list("localhost"))],
                // A file is missing or contains no certificate.
                &[("quorum.tls-ca-cert-file", path(&dir, "missing.crt"))],
                &[("quorum.tls-ca-cert-file", path(&dir, "names"))],
                &[("quorum.tls-key-file", path(&dir, "missing.key"))],
            ] {
                set(node, "quorum.node-timeout", "500");
                for (name, value) in wrong {
                    set(node, name, value);
                }
                let reply = ask(node, "o");
                assert_eq!(reply.error_code(), Some("NOQUORUM"), "{wrong:?} {reply:?}");
                wait_free(&nodes);
                let info = node.call("LOCK.QINFO k");
                assert_eq!(info.field("reachable"), 0, "{wrong:?}");
                let error = info.field("nodes").items()[0]
                    .field("error")
                    .as_text()
                    .to_owned();
                assert!(!error.is_empty());
                if wrong[0].1.contains("missing") {
                    assert!(error.contains("missing"), "{error}");
                }
                restore();
            }
            wait_reachable(node, 3);
            let again = take(node, "o");
            assert!(again > token);
            wait_held(&nodes, "o", again);
        }
    }
}
