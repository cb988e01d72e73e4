//! Basic tests of quorum locks: the reply of each command, and what the nodes store.

use std::assert_matches;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use testkit::quorum_locking::{
    LONGEST, ask, held, take, token, wait_asking, wait_free, wait_held, wait_held_by_most,
};
use testkit::waiters::LONG;
use testkit::{Quorum, Raw, Reply, Server, on_every_server, wait_until};

/// Calls `run`, which must acquire or renew with a ttl of [`LONG`], and checks the validity (the lease time that is
/// certainly left). The validity must be [`LONGEST`], minus at most the duration of the call. `of` extracts it from
/// the reply.
fn checked(run: impl FnOnce() -> Reply, of: impl FnOnce(&Reply) -> i64) -> Reply {
    let start = Instant::now();
    let reply = run();
    let elapsed = i64::try_from(start.elapsed().as_micros().div_ceil(1_000)).unwrap();
    let validity = of(&reply);
    assert!(
        (LONGEST - elapsed..=LONGEST).contains(&validity),
        "{validity} after {elapsed}"
    );
    reply
}

/// Acquires, renews and releases a quorum lock once per server. Each server coordinates one acquire, and the next
/// server coordinates the renewal and release.
fn there_and_back(quorum: &Quorum) {
    let mut last = 0;
    for (index, node) in quorum.iter().enumerate() {
        let next = &quorum[(index + 1) % quorum.len()];
        let grant = checked(|| ask(node, "o"), |grant| grant.items()[1].as_int());
        let token = token(&grant);
        assert!(token > last, "{token} after {last}");
        last = token;
        wait_held(quorum, "o", token);
        assert!(ask(next, "x").is_nil());
        // Quorum locks are not reentrant.
        assert!(ask(next, "o").is_nil());
        wait_held(quorum, "o", token);
        checked(
            || next.call(("LOCK.QRENEW", "k", "o", LONG, "TOKEN", token)),
            Reply::as_int,
        );
        assert_eq!(next.call(("LOCK.QRELEASE", "k", "o", "TOKEN", token)), 1);
        wait_free(quorum);
    }
}

on_every_server! {
    fn a_free_lock_is_granted_on_every_node_under_one_rising_token(flavour) {
        there_and_back(&Quorum::start(flavour, 5));
    }

    fn locking_works_on_quorums_of_one_to_four_nodes(flavour) {
        for count in [1, 2, 3, 4] {
            there_and_back(&Quorum::start(flavour, count));
        }
    }

    fn blocking_qacquire_is_granted_after_holder_releases(flavour) {
        let quorum = Quorum::start(flavour, 3);
        for timeout in [0, 100_000] {
            let first = take(&quorum[0], "a");
            let mut client = quorum[1].raw();
            client.send(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", timeout));
            wait_asking(&quorum[1], 1);
            // The coordinator still serves other clients while one waits.
            assert!(ask(&quorum[1], "c").is_nil());
            assert!(!client.has_reply());
            assert_eq!(quorum[0].call("LOCK.QRELEASE k a"), 1);
            let second = token(&client.read());
            assert!(second > first);
            wait_held_by_most(&quorum, "b", second);
            assert_eq!(quorum[2].call("LOCK.QRELEASE k b"), 1);
            wait_free(&quorum);
        }
    }

    fn blocking_qacquire_over_waiter_limits_gets_queuefull(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let node = &quorum[0];
        let token = take(&quorum[1], "a");
        wait_held(&quorum, "a", token);
        for limit in ["quorum.max-waiters", "quorum.max-waiters-per-user"] {
            assert_eq!(node.call(("CONFIG", "SET", limit, 1)), "OK");
            let mut client = node.raw();
            client.send(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", 0));
            wait_asking(node, 1);
            let full = format!("QUEUEFULL too many waiters ({limit} reached)");
            let refused = node.call("LOCK.QACQUIRE k c 100000 BLOCK 0");
            assert_eq!(refused, Reply::Error(full));
            // The limits on waiters do not apply to non-blocking requests.
            assert!(node.call("LOCK.QACQUIRE k c 100000").is_nil());
            assert!(node.call("LOCK.QRENEW k a 100000").as_int() > 0);
            // A waiter that disconnects or times out frees its place.
            client.close();
            wait_asking(node, 0);
            assert!(node.call("LOCK.QACQUIRE k c 100000 BLOCK 1").is_nil());
            assert!(node.call("LOCK.QACQUIRE k c 100000 BLOCK 1").is_nil());
            assert_eq!(node.call(("CONFIG", "SET", limit, 100)), "OK");
        }
        assert_eq!(node.info_number("quorum", "quorum_queue_full"), 2);
    }

    fn qacquire_timeout_returns_nil_and_leaves_no_waiter_or_vote(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let token = take(&quorum[0], "a");
        // A slow node may read the waiter's vote first, and would then refuse the holder's.
        wait_held(&quorum, "a", token);
        let start = Instant::now();
        assert!(quorum[1].call(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", 60)).is_nil());
        assert!(start.elapsed().as_millis() >= 60);
        assert_eq!(quorum[1].info_number("quorum", "quorum_waiting"), 0);
        wait_held(&quorum, "a", token);
        assert_eq!(quorum[2].call("LOCK.QRELEASE k a"), 1);
        wait_free(&quorum);
    }

    fn readers_share_a_lock_and_keep_writers_out(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let shared = |node: &Server, owner: &str| {
            token(&node.call(("LOCK.QACQUIRE", "k", owner, LONG, "SHARED")))
        };
        let (first, second) = (shared(&quorum[0], "r1"), shared(&quorum[1], "r2"));
        wait_held(&quorum, "r1", first);
        wait_held(&quorum, "r2", second);
        assert!(ask(&quorum[2], "w").is_nil());
        assert!(quorum[3].call(("LOCK.QRENEW", "k", "r1", LONG)).as_int() > 0);
        assert_eq!(quorum[4].call("LOCK.QRELEASE k r1"), 1);
        wait_until("one reader on every node", || {
            quorum.iter().all(|node| held(node, "r1").is_none())
        });
        wait_held(&quorum, "r2", second);
        assert!(ask(&quorum[2], "w").is_nil());
        assert_eq!(quorum[4].call("LOCK.QRELEASE k r2"), 1);
        wait_free(&quorum);
        let writer = take(&quorum[2], "w");
        assert!(writer > first.max(second));
        wait_held(&quorum, "w", writer);
        assert!(quorum[0].call(("LOCK.QACQUIRE", "k", "r1", LONG, "SHARED")).is_nil());
        wait_held(&quorum, "w", writer);
    }

    fn qacquire_with_asterisk_owner_returns_a_generated_owner(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let reply = ask(&quorum[0], "*");
        let [token, validity, owner] = reply.items() else {
            panic!("{reply:?}");
        };
        assert!((1..=LONGEST).contains(&validity.as_int()));
        let owner = owner.as_text();
        assert_eq!(owner.len(), 36, "{owner}");
        wait_held(&quorum, owner, token.as_int());
        assert!(ask(&quorum[1], "*").is_nil());
        assert_eq!(quorum[1].call(("LOCK.QRELEASE", "k", owner)), 1);
        wait_free(&quorum);
    }

    fn qrenew_and_qrelease_return_0_for_non_holder_and_minus_1_if_free(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let renew = |owner: &str| quorum[1].call(("LOCK.QRENEW", "k", owner, LONG));
        // Renew and release while the lock is free. Use an owner other than `o`: the release may reach the slowest node
        // after the grant to `o` below, and must not remove that grant.
        assert_eq!(renew("first"), -1);
        assert_eq!(quorum[2].call("LOCK.QRELEASE k first"), -1);
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
        assert_eq!(renew("x"), 0);
        assert_eq!(quorum[2].call("LOCK.QRELEASE k x"), 0);
        for stale in [token - 1, token + 1] {
            assert_eq!(quorum[1].call(("LOCK.QRENEW", "k", "o", LONG, "TOKEN", stale)), 0);
            assert_eq!(quorum[1].call(("LOCK.QRELEASE", "k", "o", "TOKEN", stale)), 0);
        }
        wait_held(&quorum, "o", token);
        assert!(renew("o").as_int() > 0);
        assert_eq!(quorum[1].call(("LOCK.QRELEASE", "k", "o", "TOKEN", token)), 1);
        assert_eq!(quorum[1].call(("LOCK.QRELEASE", "k", "o", "TOKEN", token)), -1);
        wait_free(&quorum);
    }

    fn missing_nodes_limit_option_tiny_ttl_and_transactions_get_specific_errors(flavour) {
        let alone = Server::start(flavour);
        for command in ["LOCK.QACQUIRE k o 1000", "LOCK.QRENEW k o 1000", "LOCK.QRELEASE k o", "LOCK.QINFO k"]
        {
            let error = "ERR quorum.nodes is not set";
            assert_eq!(alone.call(command), Reply::Error(error.to_owned()), "{command}");
        }
        let quorum = Quorum::start(flavour, 3);
        let node = &quorum[0];
        for (command, error) in [
            ("LOCK.QACQUIRE k o 100000 LIMIT 2", "ERR LIMIT is not supported on a quorum"),
            ("LOCK.QACQUIRE k o 2", "ERR ttl is too short for a quorum"),
            ("LOCK.QRENEW k o 2", "ERR ttl is too short for a quorum"),
        ] {
            let reply = node.call(command);
            assert_matches!(&reply, Reply::Error(text) if text.starts_with(error));
        }
        for command in
            ["LOCK.QACQUIRE k o 100000", "LOCK.QRENEW k o 100000", "LOCK.QRELEASE k o", "LOCK.QINFO k"]
        {
            let error = "ERR quorum commands can't run in a transaction or a script";
            let replies = node.raw().pipeline(["MULTI", command, "EXEC"]);
            assert_eq!(replies[2].items()[0], Reply::Error(error.to_owned()), "{command}");
            let words: Vec<String> =
                command.split(' ').map(|word| format!("'{word}'")).collect();
            let script = format!("return redis.call({})", words.join(","));
            let reply = node.call(("EVAL", script.as_str(), 0));
            assert_matches!(&reply, Reply::Error(text) if text.contains(&error[4..]));
        }
        for node in quorum.iter() {
            assert_eq!(node.dbsize(), 0);
            assert_eq!(node.info_number("lock", "lock_votes"), 0);
        }
    }

    fn qinfo_shows_majority_state_and_each_nodes_reply(flavour) {
        let mut quorum = Quorum::start(flavour, 3);
        let mut clients = [quorum[0].raw(), quorum[0].raw_resp3()];
        for client in &mut clients {
            let info = client.call("LOCK.QINFO k");
            assert_eq!(*info.field("state"), *"free");
            assert!(info.field("mode").is_nil());
            assert!(info.field("owners").items().is_empty());
            assert!(info.field("token").is_nil());
            assert_eq!(info.field("ttl"), -2);
            assert_eq!(info.field("reachable"), 3);
            assert_eq!(info.field("majority"), 2);
            assert_eq!(info.field("nodes").items().len(), 3);
        }
        let token = take(&quorum[1], "o");
        wait_held(&quorum, "o", token);
        quorum.set("quorum.node-timeout", "2000");
        let ports: Vec<u16> = quorum.iter().map(Server::port).collect();
        let gone = quorum.kill_last();
        for (client, is_map) in clients.iter_mut().zip([false, true]) {
            let info = client.call("LOCK.QINFO k");
            assert_eq!(matches!(info, Reply::Map(_)), is_map, "{info:?}");
            assert_eq!(*info.field("state"), *"held");
            assert_eq!(*info.field("mode"), *"exclusive");
            assert_eq!(*info.field("owners"), Reply::Array(vec![Reply::bulk("o")]));
            assert_eq!(info.field("token"), token);
            assert!((1..=LONG).contains(&info.field("ttl").as_int()));
            assert_eq!(info.field("reachable"), 2);
            assert_eq!(info.field("majority"), 2);
            for (index, (line, port)) in info.field("nodes").items().iter().zip(&ports).enumerate() {
                assert_eq!(matches!(line, Reply::Map(_)), is_map, "{line:?}");
                assert_eq!(*line.field("node"), *format!("127.0.0.1:{port}"));
                assert!(line.field("latency-us").as_int() >= 0);
                if index < 2 {
                    assert!(line.field("error").is_nil(), "{line:?}");
                    assert_eq!(*line.field("owners"), Reply::Array(vec![Reply::bulk("o")]));
                    assert_eq!(line.field("token"), token);
                    assert!((1..=LONG).contains(&line.field("ttl").as_int()));
                } else {
                    assert!(!line.field("error").as_text().is_empty());
                    assert!(line.field("owners").items().is_empty());
                    assert!(line.field("token").is_nil());
                    assert!(line.field("ttl").is_nil());
                }
            }
        }
        assert!(gone.dir().exists());
        quorum.kill_last();
        let info = clients[1].call("LOCK.QINFO k");
        assert_eq!(*info.field("state"), *"unknown");
        assert_eq!(info.field("reachable"), 1);
        assert_eq!(info.field("ttl"), -2);
    }

    fn coordinator_serves_64_concurrent_clients(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let mut clients: Vec<Raw> = (0..64).map(|_| quorum[0].raw()).collect();
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(format!("LOCK.QACQUIRE k{number} o {LONG}"));
        }
        for client in &mut clients {
            token(&client.read());
        }
        for (number, client) in clients.iter_mut().enumerate() {
            client.send(format!("LOCK.QRELEASE k{number} o"));
        }
        for client in &mut clients {
            assert_eq!(client.read(), 1);
        }
        for node in quorum.iter() {
            wait_until("all to be released", || node.dbsize() == 0);
        }
        for (field, count) in [("grants", 64), ("releases", 64), ("waiting", 0)] {
            let found = quorum[0].info_number("quorum", &format!("quorum_{field}"));
            assert_eq!(found, count, "{field}");
        }
    }

    fn info_quorum_counts_each_kind_of_outcome(flavour) {
        let mut quorum = Quorum::start(flavour, 3);
        take(&quorum[0], "o");
        let node = &quorum[0];
        assert!(ask(node, "x").is_nil());
        assert!(node.call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        assert_eq!(node.call(("LOCK.QRENEW", "k", "x", LONG)), 0);
        assert_eq!(node.call("LOCK.QRELEASE k o"), 1);
        assert_eq!(node.call("LOCK.QRELEASE k o"), -1);
        quorum.set("quorum.node-timeout", "200");
        quorum.kill_last();
        quorum.kill_last();
        assert_eq!(ask(&quorum[0], "o").error_code(), Some("NOQUORUM"));
        for (field, count) in [
            ("grants", 1),
            ("refusals", 1),
            ("renewals", 1),
            ("releases", 1),
            ("stale", 2),
            ("unavailable", 1),
            ("waiting", 0),
        ] {
            let name = format!("quorum_{field}");
            assert_eq!(quorum[0].info_number("quorum", &name), count, "{name}");
        }
    }

    fn racing_coordinators_keep_mutual_exclusion_and_serve_every_client(flavour) {
        const TURNS: usize = 8;
        let quorum = Quorum::start(flavour, 3);
        let is_in = AtomicBool::new(false);
        let tokens = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for node in quorum.iter() {
                let (is_in, tokens) = (&is_in, &tokens);
                scope.spawn(move || {
                    let owner = format!("o{}", node.port());
                    for _ in 0..TURNS {
                        let grant =
                            node.call(("LOCK.QACQUIRE", "k", &owner, LONG, "BLOCK", 0));
                        let token = token(&grant);
                        assert!(!is_in.swap(true, Ordering::SeqCst), "two are in");
                        tokens.lock().unwrap().push(token);
                        is_in.store(false, Ordering::SeqCst);
                        assert_eq!(node.call(("LOCK.QRELEASE", "k", &owner, "TOKEN", token)), 1);
                    }
                });
            }
        });
        let tokens = tokens.into_inner().unwrap();
        assert_eq!(tokens.len(), 3 * TURNS);
        assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
        wait_free(&quorum);
    }
}

/// The module path `needs::own_config` marks a test that cannot run with extra server settings. The test mixes server
/// types, and a setting for one type, such as `activedefrag`, may stop another from starting.
mod needs {
    mod own_config {
        use testkit::{Flavour, Quorum, Server};

        use crate::quorum::locking::there_and_back;

        #[test]
        fn quorum_works_with_mixed_server_versions() {
            let all = Flavour::all();
            let flavours = all.iter().copied().cycle().take(all.len().max(6));
            let quorum = Quorum::start_all(flavours.map(|flavour| Server::build(flavour).aof()));
            there_and_back(&quorum);
        }
    }
}
