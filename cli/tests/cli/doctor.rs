//! Tests `redis-lock doctor` on deployments with several servers. `tests/runbooks/advice.py` checks that following the
//! doctor's advice works.

#[path = "../../../tests/server/quorum/relay.rs"]
mod relay;

use crate::support::{
    Expect, add_documented_user, has_line, login, redis_lock, redis_lock_at, urls,
};
use testkit::{
    Quorum, Raw, Sentinels, Server, SetClock, address, free_port, module_path, on_servers,
    wait_until,
};

on_servers! {
    [redis_7_0, valkey_9_1]

    fn doctor_best_effort_fails_if_clocks_differ(flavour) needs(replicaof, own_config) {
        let clock = SetClock::new();
        let primary = Server::build(flavour).without_follower().start();
        let _replica = Server::build(flavour).without_follower().clock(&clock).replica_of(&primary).start();
        clock.set_ahead(30_000);
        let (text, _) = redis_lock(&primary, "doctor --best-effort").exits(1);
        assert!(text.contains("Synchronise the clocks") && text.contains("\n1 problem found"), "{text}");
    }

    fn doctor_warns_after_module_load_until_setup_has_added_the_line(flavour) needs(own_config) {
        let server = Server::build(flavour).without_module().start();
        let module = module_path();
        assert_eq!(server.call(("MODULE", "LOAD", module.to_str().unwrap())), "OK");
        let line = format!("loadmodule {}", module.display());
        let text = redis_lock(&server, "doctor --best-effort").succeeds();
        assert!(has_line(&text, &["WARNING: A restart will drop the lock module", &line]), "{text}");

        let file = server.dir().join("server.conf");
        redis_lock(&server, "setup --best-effort --yes --force --module").args([&module, &file]).succeeds();
        assert!(std::fs::read_to_string(file).unwrap().contains(&line));
        let text = redis_lock(&server, "doctor --best-effort").succeeds();
        assert!(!text.contains("loadmodule"), "{text}");
    }

    fn doctor_forecasts_the_pause_after_a_crash_only_with_a_journal(flavour) needs(own_config) {
        for (journal, pause_ms) in [("yes", 30_302), ("no", 0)] {
            let server = Server::build(flavour).without_follower().config("lock.journal", journal).start();
            let report = redis_lock(&server, "doctor --best-effort --json").json(0);
            assert_eq!(report["crash"]["no_grants_ms"], pause_ms, "{report}");
        }
    }

    fn doctor_best_effort_accepts_a_server_without_config(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().config("rename-command CONFIG", "").start();
        redis_lock(&server, "doctor").exits(1);
        assert!(redis_lock(&server, "doctor --best-effort").exits(0).0.contains("second holder"));
    }

    fn doctor_fails_for_a_replica_that_is_unreachable_or_lacks_the_module(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let bare = Server::build(flavour).without_module().replica_of(&primary).start();
        let closed = free_port().to_string();
        let hidden = Server::build(flavour).config("replica-announce-port", &closed).replica_of(&primary).start();
        let (text, _) = redis_lock(&hidden, "doctor").exits(1);
        assert!(has_line(&text, &[&address(&bare), "module is not loaded"]), "{text}");
        assert!(has_line(&text, &[&format!("127.0.0.1:{closed}: "), "refused"]), "{text}");
        assert!(has_line(&text, &[&address(&primary), "two holders are possible"]), "{text}");
    }

    fn doctor_finds_differing_max_ttl_when_config_is_disabled(flavour) needs(replicaof, own_config) {
        let build = |max_ttl| {
            let server = Server::build(flavour).without_follower().config("rename-command CONFIG", "");
            server.config("lock.max-ttl", max_ttl).config("min-replicas-to-write", "1")
        };
        let primary = build("60000").start();
        let replica = build("1000").replica_of(&primary).start();
        for server in [&primary, &replica] {
            add_documented_user(server, "operator");
        }
        let (text, _) = redis_lock(&primary, "doctor").envs(login("operator")).exits(1);
        assert!(has_line(&text, &[&address(&replica), "Put lock.max-ttl 60000 into"]), "{text}");
        assert!(has_line(&text, &[&address(&primary), "WARNING: CONFIG is disabled"]), "{text}");
    }

    fn doctor_says_what_a_restart_would_lose_without_an_append_only_file(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower().config("lock.max-ttl", "60000").config("appendfsync", "everysec");
        let forecast = |server: &Server| {
            let report = redis_lock(server, "doctor --json").json(0);
            report["crash"]["summary"][0].as_str().unwrap().to_owned()
        };
        let switch_on = |server: &Server| {
            assert_eq!(server.call("CONFIG SET appendonly yes"), "OK");
            wait_until("the file", || {
                let fields = server.info("persistence");
                fields["aof_rewrite_in_progress"] == "0" && fields["aof_rewrite_scheduled"] == "0"
            });
        };
        let primary = build().start();
        primary.call("LOCK.QUIET END");
        let text = forecast(&primary);
        assert!(text.contains("the restart loses all writes since its last snapshot"), "{text}");

        let replica = build().replica_of(&primary).start();
        for server in [&primary, &replica] {
            assert_eq!(server.call("CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 60"), "OK");
        }
        wait_until("the replica", || primary.info_number("replication", "min_slaves_good_slaves") == 1);
        primary.call("LOCK.QUIET END");
        let text = forecast(&primary);
        let mut names = [&primary, &replica].map(address);
        names.sort();
        assert!(text.contains(&format!("is off on {}.", names.join(", "))), "{text}");
        assert!(text.contains("its replicas then erase their newer data"), "{text}");
        switch_on(&primary);
        let text = forecast(&primary);
        assert!(text.contains(&format!("is off on {}. After a failover", address(&replica))), "{text}");
        switch_on(&replica);
        let text = forecast(&primary);
        assert!(!text.contains("append-only"), "{text}");
    }

    fn doctor_reports_a_wrong_coordinator_password_on_another_quorum_node(flavour) needs(own_config) {
        let quorum = Quorum::start_all([(); 3].map(|()| Server::build(flavour).aof().without_follower()));
        redis_lock(&quorum[0], "doctor").succeeds();
        for node in quorum.iter() {
            node.call("ACL SETUSER coordinator on >new ~* &* +@all");
        }
        quorum[2].call("CONFIG SET quorum.user coordinator quorum.password old");
        let (text, _) = redis_lock(&quorum[0], "doctor").exits(1);
        let stale = format!("{}: This coordinator gets no vote", address(&quorum[2]));
        assert!(has_line(&text, &[&stale, "WRONGPASS"]), "{text}");
        assert!(has_line(&text, &[&address(&quorum[1]), "Nothing is wrong"]), "{text}");
    }

    fn ready_and_doctor_fail_until_the_nodes_of_a_quorum_have_hello(flavour) needs(own_config) {
        const LINE: &str = "rename-command HELLO \"\"";
        let nodes = [(); 3].map(|()| {
            let node = Server::build(flavour).aof().without_follower().config("quorum.node-timeout", "60000");
            node.config("rename-command HELLO", "").start().into_new_node()
        });
        let list = nodes.each_ref().map(address).join(",");
        for node in &nodes {
            assert_eq!(node.call(("CONFIG", "SET", "quorum.nodes", &list)), "OK");
        }
        let remedy = "log in with HELLO: delete the rename-command line for it on that node, and restart the node";
        redis_lock(&nodes[0], "ready").fails(1, remedy);
        let (text, _) = redis_lock(&nodes[0], "doctor").exits(1);
        for node in &nodes {
            assert!(has_line(&text, &[&format!("no vote from {}", address(node)), remedy]), "{text}");
        }

        let nodes = nodes.map(|node| {
            let file = node.dir().join("server.conf");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(file, text.replace(LINE, &format!("quorum.nodes {list}"))).unwrap();
            node.restart().into_new_node()
        });
        for check in ["ready", "doctor"] {
            wait_until(check, || redis_lock(&nodes[0], check).output().unwrap().status.success());
        }
    }

    fn doctor_says_that_renewed_locks_can_end_before_sentinel_promotes_a_replica(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
        let forecast = || {
            let report = redis_lock_at(&urls([sentinels.ports()[0]]), "doctor --best-effort --json").json(0);
            report["crash"]["summary"][0].as_str().unwrap().to_owned()
        };
        sentinels.find_down_after(30_000);
        let text = forecast();
        let parts = ["can lose locks with a TTL below 1m30s", "Raise their TTL", "down-after-milliseconds to 5000"];
        assert!(has_line(&text, &parts), "{text}");

        sentinels.find_down_after(5_000);
        let text = forecast();
        assert!(text.contains("until Sentinel has promoted") && !text.contains("can lose locks"), "{text}");
    }

    fn doctor_forecasts_the_pause_by_ttl_and_warns_if_it_is_off(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let report = redis_lock(&primary, "doctor --best-effort --json").json(0);
        assert_eq!(report["crash"]["no_grants_ms"], 37_302);
        assert!(report["crash"]["summary"][0].as_str().unwrap().contains("plus its TTL"), "{report}");

        assert_eq!(replica.call("CONFIG SET lock.failover-quiet 0"), "OK");
        let (text, _) = redis_lock(&primary, "doctor --best-effort").exits(0);
        assert!(has_line(&text, &[&address(&replica), "any failover can grant a lock twice"]), "{text}");
        assert!(!text.contains("plus its TTL"), "{text}");

        assert_eq!(replica.call("CONFIG SET lock.failover-quiet 60000"), "OK");
        assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
        let left: i64 = replica.call("LOCK.ACQUIRE k a 30000").as_text().split(' ').nth(1).unwrap().parse().unwrap();
        assert!((30_000..=37_302).contains(&left), "{left}");
    }

    fn doctor_forecasts_only_the_journals_pause_for_a_restart_under_sentinel_while_the_replica_is_down(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
        drop(replica);
        let report = redis_lock_at(&urls([sentinels.ports()[0]]), "doctor --best-effort --json").json(1);
        assert_eq!(report["crash"]["no_grants_ms"], 30_302, "{report}");
    }

    fn doctor_warns_of_a_sentinel_that_is_quicker_than_the_fence(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
        for (ms, warns) in [(4_999, true), (5_000, false)] {
            sentinels.find_down_after(ms);
            let output = redis_lock_at(&urls([sentinels.ports()[0]]), "doctor --best-effort").output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert_eq!(text.contains("down-after-milliseconds 5000"), warns, "{text}");
        }
    }

    fn doctor_warns_if_one_host_has_a_replica_and_most_sentinels(flavour) needs(replicaof, own_config) {
        let primary = Server::build(flavour).without_follower().config("bind", "127.0.0.1 127.0.0.2").start();
        let replica = Server::build(flavour).without_follower().replica_of(&primary).start();
        let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
        let warns = || {
            let output = redis_lock_at(&urls([sentinels.ports()[0]]), "doctor --best-effort").output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            has_line(&text, &[&address(&replica), "Its host 127.0.0.1 also has 3 of the 3 Sentinels"])
        };
        assert!(!warns());
        assert_eq!(replica.call(("REPLICAOF", "127.0.0.2", primary.port())), "OK");
        for port in sentinels.ports() {
            let monitor = format!("SENTINEL MONITOR locks 127.0.0.2 {} 2", primary.port());
            assert_eq!(Raw::connect(port).unwrap().pipeline(["SENTINEL REMOVE locks", &monitor]), ["OK"; 2]);
        }
        sentinels.wait_until_ready(&[replica.port()]);
        assert!(warns());
    }

    fn doctor_reports_a_high_latency_node_once_and_passes_after_its_advice(flavour) needs(own_config) {
        let nodes = [(); 3].map(|()| Server::build(flavour).aof().without_follower().start());
        let far = relay::Relay::to(nodes[2].port());
        far.set_round_trip(300);
        let list = format!("{},{},{}", address(&nodes[0]), address(&nodes[1]), relay::behind([&far]));
        let coordinator = Server::build(flavour).coordinator_only();
        let coordinator = coordinator.config("quorum.nodes", &list).config("quorum.node-timeout", "100").start();
        for node in &nodes {
            node.call("LOCK.QUIET END");
        }
        let finding = format!("no vote from {}: timed out", far.address);
        let mut text = String::new();
        wait_until("a slow vote, and only one node to time out", || {
            coordinator.call("LOCK.QACQUIRE k alice 100");
            let is_slow = coordinator.info_number("quorum", "quorum_slow_nodes") == 1;
            text = String::from_utf8(redis_lock(&coordinator, "doctor").output().unwrap().stdout).unwrap();
            is_slow && text.contains(&finding) && text.contains("2 of 3 nodes vote")
        });
        assert!(has_line(&text, &[&finding, "raise quorum.node-timeout"]), "{text}");
        assert!(!text.contains(&format!("slow votes from {}", far.address)), "{text}");
        assert!(text.contains("Grants go on for now"), "{text}");

        coordinator.call("CONFIG SET quorum.node-timeout 1000");
        wait_until("all nodes to be reached", || *coordinator.call("LOCK.QINFO any").field("reachable") == 3);
        wait_until("a clean bill", || {
            // A stall can make a near node slow too. It counts as slow until it has stored some votes in time.
            if coordinator.info_number("quorum", "quorum_slow_nodes") > 1 {
                coordinator.call("LOCK.QACQUIRE other alice 10000");
                coordinator.call("LOCK.QRELEASE other alice");
            }
            redis_lock(&coordinator, "doctor").output().unwrap().status.success()
        });
    }

    fn doctor_names_unreachable_servers_under_sentinel(flavour) needs(replicaof, own_config) {
        let build = || Server::build(flavour).without_follower();
        let primary = build().start();
        let [replica, lost] = [(); 2].map(|()| build().replica_of(&primary).start());
        let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port(), lost.port()]);
        let ports = sentinels.ports();
        let doctor = || redis_lock_at(&urls([ports[0]]), "doctor --sentinel locks");

        let name = address(&lost);
        lost.kill();
        wait_until("the primary to notice", || primary.info_number("replication", "connected_slaves") == 1);
        let (text, _) = doctor().exits(1);
        assert!(has_line(&text, &[&format!("{name}: "), "cannot be reached"]), "{text}");
        assert!(text.contains("until Sentinel has promoted"), "{text}");

        for port in &ports[1..] {
            let mut sentinel = redis::Client::open(urls([*port])).unwrap();
            redis::cmd("SHUTDOWN").exec(&mut sentinel).unwrap_err();
        }
        let mut last = Raw::connect(ports[0]).unwrap();
        last.call("SENTINEL RESET locks");
        wait_until("only the replica to be found", || {
            let has_replica = !last.call("SENTINEL REPLICAS locks").items().is_empty();
            // The remaining Sentinel must forget the peers that were shut down. A delayed hello message can make it
            // rediscover one after the reset, so reset it again if it lists any.
            let has_peers = !last.call("SENTINEL SENTINELS locks").items().is_empty();
            if has_peers {
                last.call("SENTINEL RESET locks");
            }
            has_replica && !has_peers
        });
        let (text, _) = doctor().exits(1);
        assert!(text.contains("1 of the 2 Sentinels") && !text.contains("RESET"), "{text}");
        assert!(text.contains("can promote no replica now"), "{text}");

        let name = address(&primary);
        primary.kill();
        let (text, _) = doctor().exits(1);
        assert!(has_line(&text, &[&format!("{name}: "), "refused"]) && text.contains(&address(&replica)), "{text}");
        redis_lock_at(&urls([ports[0]]), "list --sentinel locks").fails(69, "the primary that Sentinel names for locks");
    }

    fn doctor_on_a_coordinator_also_checks_its_quorum_nodes(flavour) needs(replicaof, own_config) {
        let coordinator = Server::build(flavour).coordinator_only().config("quorum.node-timeout", "4000").start();
        assert!(redis_lock(&coordinator, "doctor").exits(1).0.contains("Set quorum.nodes"));

        let quorum = Quorum::start_all([(); 3].map(|()| Server::build(flavour).aof().without_follower()));
        coordinator.call(("CONFIG", "SET", "quorum.nodes", quorum.addresses()));
        let report = redis_lock(&coordinator, "doctor --json").json(0);
        assert_eq!(report["nodes"].as_array().unwrap().len(), 4);
        assert_eq!(report["crash"]["no_grants_ms"], 0);

        quorum[1].call(("CONFIG", "SET", "quorum.nodes", address(&quorum[1])));
        let _replica = Server::build(flavour).replica_of(&quorum[2]).start();
        let (text, _) = redis_lock(&coordinator, "doctor").exits(1);
        assert!(has_line(&text, &[&address(&quorum[1]), "quorum.nodes differs"]), "{text}");
        assert!(has_line(&text, &[&address(&quorum[2]), "is or has a replica"]), "{text}");
        assert!(text.contains("two holders are possible"), "{text}");
    }
}
