//! Tests `list`, `show`, `top`, `release` and `doctor`. Some tests use a single server, and others a quorum.

use crate::support::{EVIL, EVIL_SHOWN, Expect, add_documented_user, has_line, login, redis_lock};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use testkit::{Quorum, Server, address, on_servers, wait_until};

on_servers! {
    [redis_7_0, redis_8_8]

    fn show_prints_the_holder_the_queue_and_the_keys_slow_log(flavour) {
        let server = Server::build(flavour).config("lock.slowlog-wait-time", "0").start();
        add_documented_user(&server, "viewer");
        let token = server.call(("LOCK.ACQUIRE", EVIL, EVIL, 600_000)).as_int();
        server.call(("LOCK.ACQUIRE", EVIL, "bob", 600_000, "BLOCK", 1));
        server.call("LOCK.ACQUIRE other alice 600000");
        server.call("LOCK.ACQUIRE other dave 600000 BLOCK 1");
        let mut waiter = server.raw();
        waiter.send(("LOCK.ACQUIRE", EVIL, "carol", 600_000, "BLOCK", 0));
        server.wait_for_blocked(1);

        let mut show = redis_lock(&server, "show");
        let text = show.arg(OsStr::from_bytes(EVIL)).envs(login("viewer")).succeeds();
        assert!(has_line(&text, &[&token.to_string(), EVIL_SHOWN]), "{text}");
        assert!(has_line(&text, &["exclusive", "carol"]), "{text}");
        assert!(has_line(&text, &["timeout", EVIL_SHOWN, "bob", EVIL_SHOWN]), "{text}");
        assert!(!text.contains("dave"), "{text}");
        let json = show.arg("--json").json(0);
        assert_eq!(json["holders"][0]["token"], token);
        assert_eq!(json["queue"][0]["owner"], "carol");
        assert_eq!(json["slowlog"]["entries"][0]["holder"], EVIL_SHOWN);

        let text = redis_lock(&server, "list").envs(login("viewer")).succeeds();
        assert!(has_line(&text, &[EVIL_SHOWN, EVIL_SHOWN, "1: carol"]), "{text}");
        let json = redis_lock(&server, "list --match o* --json").json(0);
        assert_eq!(json["locks"].as_array().unwrap().len(), 1);
        assert!(has_line(&redis_lock(&server, "show none").succeeds(), &["mode", "free"]));
        redis_lock(&server, "release --token 1").arg(OsStr::from_bytes(EVIL)).fails(1, EVIL_SHOWN);
    }

    fn show_counts_permits_and_release_frees_all_permits_of_a_holder(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE gpus bob 500000 LIMIT 8");
        assert!(!redis_lock(&server, "show gpus --json").succeeds().contains("permits"));
        let token = server.call("LOCK.ACQUIRE gpus alice 600000 LIMIT 8 PERMITS 5").as_int();
        server.call("LOCK.ACQUIRE gpus carol 600000 LIMIT 8 PERMITS 4 QUEUE 60000 REQID r");

        let text = redis_lock(&server, "show gpus").succeeds();
        for line in [&["holders  2"][..], &["permits  6"], &["PERMITS"], &["  5  ", "alice"], &["limit x4", "carol"]] {
            assert!(has_line(&text, line), "{text}");
        }
        let json = redis_lock(&server, "show gpus --json").json(0);
        assert_eq!([&json["permits"], &json["holders"][1]["permits"], &json["queue"][0]["permits"]], [6, 5, 4]);
        for command in ["list", "top --once"] {
            let text = redis_lock(&server, command).succeeds();
            assert!(has_line(&text, &["gpus", "bob, alice x5", "1: carol x4"]), "{text}");
        }
        redis_lock(&server, &format!("release gpus --token {token}")).succeeds();
        assert_eq!(redis_lock(&server, "show gpus --json").json(0)["permits"], 5);
    }

    fn top_list_and_show_report_quorum_waiters_via_a_node_or_a_separate_coordinator(flavour) needs(own_config) {
        let mut quorum = Quorum::start(flavour, 3);
        let separate = Server::build(flavour).coordinator_only();
        let separate = separate.config("quorum.nodes", &quorum.addresses()).config("quorum.node-timeout", "4000").start();
        separate.call("LOCK.QACQUIRE order:17 alice 600000 BLOCK 0");
        let mut waiter = separate.raw();
        waiter.send(("LOCK.QACQUIRE", "order:17", EVIL, 600_000, "BLOCK", 0));
        wait_until("the waiter", || quorum.iter().all(|node| node.info_number("lock", "lock_waiters") == 1));
        quorum.kill_last();

        for server in [&quorum[1], &separate] {
            let text = redis_lock(server, "top --once").succeeds();
            assert!(has_line(&text, &["quorum node", "held 1 ", "contended 1 ", "waiters 1 "]), "{text}");
            assert!(has_line(&text, &["order:17", "alice", EVIL_SHOWN]), "{text}");
            assert_eq!(redis_lock(server, "list --json").json(0)["locks"][0]["waiters"], 1);
            for show in ["show order:17", "show --quorum order:17"] {
                let text = redis_lock(server, show).succeeds();
                assert!(has_line(&text, &["waiters  1"]) && has_line(&text, &["exclusive", "quorum", EVIL_SHOWN]), "{text}");
                let json = redis_lock(server, show).arg("--json").json(0);
                assert_eq!(json["queue"][0]["owner"], EVIL_SHOWN);
                assert!(json["queue"][0]["client-id"].is_null());
            }
        }

        // Create a user on the coordinator only. `show` can then get the holder from the coordinator, but cannot log in
        // to a node to read the queue, so it must show the waiters as unknown.
        separate.call("ACL SETUSER local on >secret ~* +@all");
        let (text, error) = redis_lock(&separate, "show --quorum order:17").envs(login("local")).exits(0);
        assert!(text.contains("alice") && text.contains("waiters  ?"), "{text}");
        assert!(error.contains("cannot tell who waits") && error.contains("authentication"), "{error}");
        separate.call("ACL SETUSER local -lock.qinfo");
        let text = redis_lock(&separate, "top --once").envs(login("local")).succeeds();
        assert!(has_line(&text, &["held ?", "waiters ?"]) && has_line(&text, &["on its nodes", "NOPERM"]), "{text}");

        quorum.kill_last();
        wait_until("the majority to be lost", || quorum[0].info_number("quorum", "quorum_voting_nodes") == 1);
        wait_until("the place to be given up", || quorum[0].info_number("lock", "lock_waiters") == 0);
        for server in [&quorum[0], &separate] {
            wait_until("top to doubt the count", || {
                let text = redis_lock(server, "top --once").succeeds();
                text.contains("waiters ?") && text.contains("no majority")
            });
        }
    }

    fn top_and_show_report_unknown_counts_on_a_quorum_node_that_does_not_vote_yet(flavour) needs(own_config) {
        let node = Server::start(flavour);
        node.call(("CONFIG", "SET", "quorum.nodes", address(&node)));
        let text = redis_lock(&node, "top --once").succeeds();
        assert!(has_line(&text, &["held ?", "waiters ?"]) && text.contains("does not vote yet"), "{text}");
        assert!(redis_lock(&node, "show k --json").json(0)["waiters"].is_null());
        node.call("LOCK.QUIET END");
        assert!(has_line(&redis_lock(&node, "top --once").succeeds(), &["held 0", "waiters 0"]));
    }

    fn doctor_names_slow_nodes_and_fails_for_a_slow_majority(flavour) needs(own_config) {
        let quorum = Quorum::start_all([(); 3].map(|()| Server::build(flavour).aof().without_follower()));
        let asked = &quorum[0];
        asked.call("CONFIG SET quorum.node-timeout 500");
        for (slow, status) in [(&quorum[2..], 0), (&quorum[1..], 1)] {
            wait_until("slow votes", || {
                for node in slow {
                    node.call("CLIENT PAUSE 800 WRITE");
                }
                asked.call("LOCK.QRENEW k alice 60000");
                asked.call("LOCK.QACQUIRE k alice 60000 BLOCK 5000");
                // Wait for `CLIENT PAUSE` to end on each slow node, by sending a write, which blocks until then.
                for node in slow {
                    node.call("DEL none");
                }
                asked.info_number("quorum", "quorum_slow_nodes") == slow.len() as u64
            });
            wait_until("all nodes to vote", || *asked.call("LOCK.QINFO k").field("voting") == 3);
            // Only the coordinator `asked` has seen slow votes. Run the doctor against another node. It must still
            // report those votes, because it also queries the coordinator on each of the quorum's nodes.
            let (text, _) = redis_lock(&quorum[1], "doctor").exits(status);
            for node in slow {
                let finding = format!("slow votes from {}", address(node));
                assert!(has_line(&text, &[&format!("{}: ", address(asked)), &finding]), "{text}");
            }
        }
    }

    fn release_frees_only_the_holder_with_the_given_token(flavour) {
        let server = Server::start(flavour);
        let release = |key: &str, token: i64| redis_lock(&server, &format!("release {key} --token {token} --json"));
        let [token, ..] = [(); 3].map(|()| server.call(("LOCK.RACQUIRE", "a", EVIL, 600_000)).as_int());
        assert_eq!(release("a", token).json(0)["owner"], EVIL_SHOWN);
        assert_eq!(server.dbsize(), 0);
        server.call(("LOCK.ACQUIRE", "a", EVIL, 600_000));
        assert_eq!(release("a", token).json(1)["released"], false);
        assert_eq!(server.dbsize(), 1);

        // Give the lock `b` over a thousand readers. `release` must look up the one to release by its token, instead of
        // listing them all. The slow log shows which requests it sent.
        let shares = (1_000..2_001).map(|number| format!("LOCK.ACQUIRE b r{number} 600000 SHARED"));
        let tokens = server.raw().pipeline(shares);
        assert_eq!(release("b", tokens[1_000].as_int()).json(0)["owner"], "r2000");
        server.call("CONFIG SET slowlog-log-slower-than 0");
        server.call("SLOWLOG RESET");
        assert_eq!(release("b", tokens[999].as_int()).json(0)["owner"], "r1999");
        let log = server.call("SLOWLOG GET 128");
        let requests = log.items().iter().map(|entry| entry.items()[3].to_words());
        let reads: Vec<_> = requests.filter(|words| words.text(0) == "LOCK.INFO").collect();
        assert_eq!(reads, [&*format!("LOCK.INFO b TOKEN {}", tokens[999].as_int()); 2]);
        let shown = |token: i64| server.call(("LOCK.INFO", "b", "TOKEN", token));
        assert_eq!(shown(tokens[5].as_int()).field("owners").items()[0], "r1005");
        assert!(shown(tokens[999].as_int()).field("grants").items().is_empty());
        assert_eq!(*shown(1).field("state"), "held");
        assert_eq!(*server.call("LOCK.INFO b").field("holders"), 999);
    }

    fn key_argument_may_be_literal_or_escaped_as_list_prints_it(flavour) {
        let server = Server::start(flavour);
        for key in [&br"App\Job"[..], br"App\tasks", br"a\\b", b"z\xff\t", EVIL] {
            let token = server.call(("LOCK.ACQUIRE", key, "alice", 600_000)).as_int();
            let list = redis_lock(&server, "list --json").json(0);
            let printed = list["locks"][0]["key"].as_str().unwrap();
            for argument in [OsStr::new(printed), OsStr::from_bytes(key)] {
                assert_eq!(redis_lock(&server, "show --json").arg(argument).json(0)["holders"][0]["token"], token);
            }
            redis_lock(&server, &format!("release --token {token}")).arg(printed).succeeds();
        }
    }

    fn doctor_exits_1_when_the_server_can_evict_locks(flavour) {
        let server = Server::build(flavour).aof().config("tcp-keepalive", "5").start();
        assert!(redis_lock(&server, "doctor").succeeds().contains("Nothing is wrong"));
        server.call("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru");
        let (text, _) = redis_lock(&server, "doctor").exits(1);
        assert!(has_line(&text, &[&address(&server), "noeviction"]), "{text}");
        assert_eq!(redis_lock(&server, "doctor --json").json(1)["healthy"], false);
    }

    fn doctor_at_best_effort_accepts_only_the_policies_that_evict_locks_last(flavour) needs(own_config) {
        let server = Server::build(flavour).config("tcp-keepalive", "5").config("maxmemory", "1gb").start();
        for (policy, status) in [("allkeys-lru", 0), ("allkeys-lfu", 0), ("allkeys-random", 1), ("volatile-lru", 1), ("volatile-ttl", 1)] {
            assert_eq!(server.call(("CONFIG", "SET", "maxmemory-policy", policy)), "OK");
            let (text, _) = redis_lock(&server, "doctor --best-effort").exits(status);
            assert_eq!(text.contains("noeviction"), status == 1, "{policy}: {text}");
            assert_eq!(text.contains("turns over"), status == 0, "{policy}: {text}");
        }
    }

    fn list_and_top_report_noperm_instead_of_zero_locks(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE order:17 alice 600000");
        for missing in ["resetkeys", "-scan", "-lock.info"] {
            add_documented_user(&server, "viewer");
            server.call(("ACL", "SETUSER", "viewer", missing));
            let text = redis_lock(&server, "top --once").envs(login("viewer")).succeeds();
            assert!(text.contains("held ?") && text.contains("NOPERM"), "{text}");
            redis_lock(&server, "list").envs(login("viewer")).fails(1, "NOPERM");
            server.call("ACL DELUSER viewer");
        }
        add_documented_user(&server, "viewer");
        server.call("ACL SETUSER viewer -lock.slowlog -dbsize");
        assert!(redis_lock(&server, "top --once").envs(login("viewer")).succeeds().contains("keys ?"));
        let text = redis_lock(&server, "show order:17").envs(login("viewer")).succeeds();
        assert!(has_line(&text, &["slow log", "NOPERM"]), "{text}");
        redis_lock(&server, "list --user viewer").fails(77, "authentication");
    }
}
