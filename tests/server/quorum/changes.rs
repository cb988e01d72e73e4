//! A coordinator picks up new nodes, passwords, certificates and addresses without a restart.

use super::relay::{Relay, behind};
use super::setup::{
    coordinator, listed, node, set, start_node, until_refused, wait_voting, waiter,
};
use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;
use tempfile::TempDir;
use testkit::pem::{PrivateKey, encrypt_key, save_with_byte_order_marks};
use testkit::quorum_locking::{ask, held, take, token, wait_held, wait_held_by_most};
use testkit::waiters::{LONG, unload_module};
use testkit::{
    Flavour, Reply, Server, SilentResolver, certify, coordinator_path, free_port, on_every_server,
    on_servers, path, wait_until,
};

/// Starts a node that requires a client certificate from the CA `ours`. Also returns its TLS port.
fn node_with_tls(flavour: Flavour, dir: &TempDir) -> (Server, u16) {
    certify(dir.path(), "ours");
    let port = free_port();
    let builder = Server::build(flavour)
        .config("tls-port", &port.to_string())
        .config("tls-ca-cert-file", &path(dir, "ours-ca.crt"))
        .config("tls-cert-file", &path(dir, "ours.crt"))
        .config("tls-key-file", &path(dir, "ours.key"))
        .config("tls-auth-clients", "yes");
    (start_node(builder), port)
}

/// Starts a coordinator that presents the client certificate `name`.
fn coordinator_with_tls(flavour: Flavour, nodes: &str, dir: &TempDir, name: &str) -> Server {
    coordinator(flavour, nodes)
        .config("quorum.tls", "yes")
        .config("quorum.tls-ca-cert-file", &path(dir, "ours-ca.crt"))
        .config("quorum.tls-cert-file", &path(dir, &format!("{name}.crt")))
        .config("quorum.tls-key-file", &path(dir, &format!("{name}.key")))
        .start()
}

on_every_server! {
    /// Waiters switch to the new list when `quorum.nodes` changes, and keep their order. The test moves a held lock
    /// from nodes 0-2 to nodes 2-4, then deletes it on nodes 0 and 1. Those two are a majority of the old list, so a
    /// waiter that still used that list would wrongly be granted.
    fn waiters_move_to_new_quorum_nodes_and_keep_their_order(flavour) {
        let nodes = [(); 5].map(|()| node(flavour));
        let [holders, waiters] = [(); 2].map(|()| {
            coordinator(flavour, &listed(&nodes[..3])).config("quorum.retry-delay", "5000").start()
        });
        let first = take(&holders, "holder");
        wait_held(&nodes[..3], "holder", first);
        let mut queue = ["a", "b"].map(|owner| (owner, waiter(&waiters, owner, &nodes[..3])));
        for list in [&nodes[..4], &nodes[1..4], &nodes[1..], &nodes[2..]] {
            set(&holders, "quorum.nodes", &listed(list));
            assert!(holders.call(("LOCK.QRENEW", "k", "holder", LONG)).as_int() > 0);
            wait_held(list, "holder", first);
            until_refused(list, || set(&waiters, "quorum.nodes", &listed(list)));
        }
        for node in &nodes[..2] {
            node.call("DEL k");
        }
        assert_eq!(waiters.call("LOCK.QINFO k").field("reachable"), 3);
        let (mut holder, mut last) = ("holder", first);
        for (owner, client) in &mut queue {
            assert!(!client.has_reply());
            assert_eq!(holders.call(("LOCK.QRELEASE", "k", holder)), 1);
            let token = token(&client.read());
            assert!(token > last);
            wait_held_by_most(&nodes[2..], owner, token);
            (holder, last) = (owner, token);
        }
        assert!(nodes[..2].iter().all(|node| node.dbsize() == 0));
    }

    fn blocked_qacquire_is_granted_after_quorum_password_is_updated(flavour) {
        let nodes = [node(flavour)];
        nodes[0].call("ACL SETUSER coordinator on >old ~* &* +@all");
        let host = coordinator(flavour, &listed(&nodes))
            .config("quorum.user", "coordinator")
            .config("quorum.password", "old")
            .start();
        take(&host, "holder");
        let mut client = waiter(&host, "next", &nodes);
        nodes[0].call("ACL SETUSER coordinator <old >new");
        assert_eq!(nodes[0].call("CLIENT KILL USER coordinator"), 1);
        nodes[0].call("DEL k");
        wait_voting(&host, 0);
        set(&host, "quorum.password", "new");
        token(&client.read());
    }

    fn blocked_qacquire_gets_error_when_quorum_nodes_is_cleared(flavour) {
        let nodes = [node(flavour)];
        let host = coordinator(flavour, &listed(&nodes)).start();
        take(&host, "holder");
        let mut client = waiter(&host, "next", &nodes);
        set(&host, "quorum.nodes", "");
        assert_eq!(client.read(), Reply::Error("ERR quorum.nodes is not set".to_owned()));
        assert_eq!(host.info_number("quorum", "quorum_waiting"), 0);
    }

    fn coordinator_logs_in_as_quorum_user_without_password(flavour) {
        let node = node(flavour);
        node.call("ACL SETUSER coordinator on nopass ~other +@all");
        let host = coordinator(flavour, &listed([&node])).config("quorum.user", "coordinator").start();
        assert!(format!("{:?}", ask(&host, "o")).contains("NOPERM"));
        token(&host.call("LOCK.QACQUIRE other o 100000"));
    }

    fn unknown_quorum_user_without_password_gets_no_votes_until_it_is_created(flavour) {
        let node = node(flavour);
        let host = coordinator(flavour, &listed([&node])).config("quorum.user", "nobody").start();
        let refusal = ask(&host, "o");
        assert_eq!(refusal.error_code(), Some("NOQUORUM"));
        assert!(refusal.as_text().contains("WRONGPASS"), "{refusal:?}");
        node.call("ACL SETUSER nobody on nopass ~* &* +@all");
        wait_until("a grant", || ask(&host, "o").error_code().is_none());
    }
}

on_servers! {
    [redis_8_8, valkey_9_1]

    /// The coordinator reads its TLS files for each new connection, so a replaced certificate takes effect without a
    /// restart (etcd#15740).
    fn tls_files_are_reread_for_each_connection(flavour) needs(tls, plaintext) {
        let dir = tempfile::tempdir().unwrap();
        let (_node, port) = node_with_tls(flavour, &dir);
        certify(dir.path(), "theirs");
        let host = coordinator_with_tls(flavour, &format!("127.0.0.1:{port}"), &dir, "client");
        let error = || format!("{:?}", ask(&host, "o"));
        let install = |name: &str| {
            for end in ["crt", "key"] {
                let file = |name: &str| dir.path().join(name).with_extension(end);
                fs::copy(file(name), file("client")).unwrap();
            }
        };
        assert!(error().contains("client.key"));
        install("theirs");
        wait_until("the node to refuse the certificate", || !error().contains("client."));
        assert!(error().contains("NOQUORUM"));
        install("ours");
        wait_until("a grant", || ask(&host, "o").error_code().is_none());
    }

    fn coordinator_reads_pem_files_with_byte_order_marks(flavour) needs(tls, plaintext) {
        let dir = tempfile::tempdir().unwrap();
        let (_node, port) = node_with_tls(flavour, &dir);
        certify(dir.path(), "theirs");
        save_with_byte_order_marks(dir.path(), "ours-ca.crt", &["theirs-ca.crt", "ours-ca.crt"]);
        save_with_byte_order_marks(dir.path(), "client.crt", &["ours.crt"]);
        save_with_byte_order_marks(dir.path(), "client.key", &["ours.key"]);
        let host = coordinator_with_tls(flavour, &format!("127.0.0.1:{port}"), &dir, "client");
        take(&host, "o");
    }

    fn coordinator_names_a_key_with_a_passphrase(flavour) needs(tls, plaintext) {
        let dir = tempfile::tempdir().unwrap();
        let (_node, port) = node_with_tls(flavour, &dir);
        let host = coordinator_with_tls(flavour, &format!("127.0.0.1:{port}"), &dir, "ours");
        for name in encrypt_key(dir.path(), "ours.key") {
            set(&host, "quorum.tls-key-file", &path(&dir, name));
            let error = format!("{:?}", ask(&host, "o"));
            assert!(error.contains(&format!("{name}: the key has a passphrase")), "{error}");
        }
    }

    fn coordinator_quotes_no_key_from_a_damaged_file_or_in_place_of_a_path(flavour) needs(tls, plaintext) {
        let dir = tempfile::tempdir().unwrap();
        let (_node, port) = node_with_tls(flavour, &dir);
        let host = coordinator_with_tls(flavour, &format!("127.0.0.1:{port}"), &dir, "ours");
        let certificate = fs::read_to_string(path(&dir, "ours.crt")).unwrap();
        let [key, ..] = PrivateKey::of_each_kind();
        for (setting, valid) in [
            ("quorum.tls-ca-cert-file", "ours-ca.crt"),
            ("quorum.tls-cert-file", "ours.crt"),
            ("quorum.tls-key-file", "ours.key"),
        ] {
            let check = |value: &str, cause: &str| {
                set(&host, setting, value);
                wait_until(cause, || {
                    let replies = format!("{:?} {:?}", ask(&host, "o"), host.call("LOCK.QINFO k"));
                    key.assert_not_in(&replies);
                    replies.contains(cause)
                });
            };
            for (number, damaged) in key.damaged_files().iter().enumerate() {
                let file = path(&dir, &format!("{number}.pem"));
                fs::write(&file, certificate.clone() + damaged).unwrap();
                check(&file, &format!("{number}.pem: its PEM format is damaged"));
            }
            for text in key.texts() {
                check(&text, &format!("{setting}: a file's path is needed"));
            }
            check("tls/Missing.pem", "tls/Missing.pem: I/O error");
            set(&host, setting, &path(&dir, valid));
        }
        key.assert_not_in(&host.log());
    }

    fn refused_quorum_nodes_are_not_quoted_if_they_are_a_key(flavour) {
        let host = coordinator(flavour, "").start();
        let [key, ..] = PrivateKey::of_each_kind();
        for text in key.texts() {
            let reply = format!("{:?}", host.call(("CONFIG", "SET", "quorum.nodes", text)));
            key.assert_not_in(&reply);
            assert!(reply.contains("looks like the text of a key"), "{reply}");
        }
    }

    /// Connecting succeeds even if the TLS handshake and login together exceed `quorum.node-timeout`, as with a 60 ms
    /// round trip and the default 100 ms timeout. The test multiplies both times by five to tolerate load.
    fn qacquire_succeeds_when_tls_login_takes_longer_than_node_timeout(flavour) needs(tls, plaintext) {
        let dir = tempfile::tempdir().unwrap();
        let (_node, port) = node_with_tls(flavour, &dir);
        let relay = Relay::to(port);
        relay.set_round_trip(300);
        let host = coordinator_with_tls(flavour, &behind([&relay]), &dir, "ours");
        set(&host, "quorum.node-timeout", "500");
        token(&host.call(("LOCK.QACQUIRE", "k", "o", LONG, "BLOCK", 0)));
    }
}

on_servers! {
    [redis_8_8]

    /// The coordinator follows a node's DNS name to a new address, and keeps the old address while lookups fail
    /// (redisson#1178).
    ///
    /// Redis only: on Valkey, the test cannot replace the resolver that a module uses.
    fn coordinator_follows_dns_change_and_keeps_old_address_if_lookup_fails(flavour) needs(plaintext, fake_resolver) {
        let (old, new) = (node(flavour), node(flavour));
        let before = Relay::to(old.port());
        let port = before.address.port();
        let _after = Relay::at((Ipv4Addr::new(127, 0, 0, 2), port).into(), new.port());
        let resolver = SilentResolver::new();
        resolver.point_at("127.0.0.1");
        let host = coordinator(flavour, &format!("moving:{port}")).resolver(&resolver).start();
        let first = take(&host, "o");
        assert_eq!(held(&old, "o"), Some(first));

        resolver.point_at("");
        wait_until("a look-up that fails", || resolver.was_asked());
        assert!(host.call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);

        resolver.point_at("127.0.0.2");
        let line = format!("node moving:{port} has moved from 127.0.0.1:{port} to 127.0.0.2:{port}");
        wait_until("the line in the log", || host.log().contains(&line));
        let second = take(&host, "p");
        assert_eq!(held(&new, "p"), Some(second));
    }

    /// If a node's name has two addresses and the first does not respond, the coordinator tries the second. A listener
    /// that never accepts simulates two faults: no reply to the login, and dropped packets once its backlog is full.
    fn coordinator_tries_second_dns_address_if_first_is_unresponsive(flavour) needs(plaintext, fake_resolver) {
        for drops_packets in [false, true] {
            let node = node(flavour);
            let silent = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), node.port())).unwrap();
            let first = silent.local_addr().unwrap();
            while drops_packets && TcpStream::connect_timeout(&first, Duration::from_millis(200)).is_ok() {}
            let resolver = SilentResolver::new();
            resolver.point_at("127.0.0.2 127.0.0.1");
            let host = coordinator(flavour, &format!("moving:{}", node.port()))
                .config("quorum.node-timeout", "100")
                .resolver(&resolver)
                .start();
            token(&host.call(("LOCK.QACQUIRE", "k", "o", LONG, "BLOCK", 0)));
        }
    }

    /// Loading a replaced module file under the same path is refused if the old code would run. The test makes the
    /// module start a DNS lookup thread, after which glibc keeps the library in memory despite `MODULE UNLOAD`.
    fn loading_replaced_module_file_is_refused_while_old_code_is_mapped(flavour) needs(plaintext, fake_resolver) {
        let node = node(flavour);
        let host = Server::build(flavour).without_coordinator().start();
        let dir = tempfile::tempdir().unwrap();
        let install = |name| {
            fs::copy(coordinator_path(), dir.path().join("next")).unwrap();
            fs::rename(dir.path().join("next"), dir.path().join(name)).unwrap();
        };
        let load = |name| host.call(("MODULE", "LOAD", path(&dir, name)));
        let serves = |name| {
            assert_eq!(load(name), "OK");
            set(&host, "quorum.nodes", &format!("localhost:{}", node.port()));
            token(&host.call(("LOCK.QACQUIRE", "k", "o", LONG, "BLOCK", 0)));
            node.call("DEL k");
            unload_module(&host, "quorum");
        };
        install("module.so");
        serves("module.so");
        serves("module.so");
        install("module.so");
        assert_eq!(load("module.so").error_code(), Some("ERR"));
        assert!(host.log().contains("load a copy of the new file under another name"));
        install("copy.so");
        serves("copy.so");
    }
}
