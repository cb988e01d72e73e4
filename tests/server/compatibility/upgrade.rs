//! A quorum or shard of the last release is upgraded server by server. Its settings and ACL stay unchanged.

use std::fs;
use std::sync::Mutex;
use std::thread;

use testkit::access::documented_rules;
use testkit::quorum_locking::{ask, held, take, token, wait_free, wait_held};
use testkit::waiters::LONG;
use testkit::{Server, address, on_every_server, wait_until};

use super::{current_modules, last_modules, replace_modules, with_last_release};

/// Lets one client of each coordinator compete for a lock. `last` is the token of the latest holder.
fn compete(coordinators: &[Server], last: &Mutex<i64>) {
    thread::scope(|scope| {
        for coordinator in coordinators {
            scope.spawn(move || {
                let owner = coordinator.port();
                for _ in 0..5 {
                    let token = token(&coordinator.call((
                        "LOCK.QACQUIRE",
                        "hot",
                        owner,
                        600_000,
                        "BLOCK",
                        0,
                    )));
                    let mut last = last.try_lock().expect("one holder at a time");
                    assert!(token > *last, "{token} after {last}");
                    *last = token;
                    let renewed =
                        coordinator.call(("LOCK.QRENEW", "hot", owner, 600_000, "TOKEN", token));
                    assert!(renewed.as_int() > 0);
                    drop(last);
                    assert_eq!(
                        coordinator.call(("LOCK.QRELEASE", "hot", owner, "TOKEN", token)),
                        1
                    );
                }
            });
        }
    });
}

/// Asserts that each coordinator refuses the held lock `k` to another owner. Also deletes `k` on each node in turn, and
/// checks that a renewal restores it with `token`.
fn check_held(nodes: &[Server], token: i64) {
    for coordinator in nodes {
        assert!(ask(coordinator, "other").is_nil());
        assert_eq!(*coordinator.call("LOCK.QINFO k").field("token"), token);
        for node in nodes {
            node.call("DEL k");
            wait_until("a renewal to restore the lock", || {
                assert!(
                    coordinator
                        .call(("LOCK.QRENEW", "k", "holder", 600_000, "TOKEN", token))
                        .as_int()
                        > 0
                );
                held(node, "holder") == Some(token)
            });
        }
    }
}

/// Waits until every coordinator is connected to every node, and its earlier messages have arrived.
fn wait_connected(nodes: &[Server]) {
    wait_until("all nodes to be reachable", || {
        nodes
            .iter()
            .all(|node| *node.call("LOCK.QINFO k").field("reachable") == 3)
    });
}

on_every_server! {
    fn a_lock_outlasts_an_upgrade_in_the_journal_and_a_rollback_in_a_snapshot(flavour) needs(last_release, own_config) {
        let (old, new) = (last_modules(), current_modules());
        let server = with_last_release(flavour).without_follower().config("appendonly", "no").start();
        let token = server.call(("LOCK.ACQUIRE", "k", "alice", LONG)).as_int();
        let renewal = ("LOCK.RENEW", "k", "alice", LONG, "TOKEN", token);

        let stopped = server.kill();
        replace_modules(&stopped, &old, &new);
        let server = stopped.start();
        assert_eq!(server.call(renewal), 1);

        assert_eq!(server.call("SAVE"), "OK");
        let stopped = server.shutdown();
        replace_modules(&stopped, &new, &old);
        assert_eq!(stopped.start().call(renewal), 1);
    }

    fn a_shard_is_upgraded_server_by_server_without_a_pause_or_a_lost_lock(flavour) needs(last_release, replicaof, own_config) {
        let (old, new) = (last_modules(), current_modules());
        let build = || with_last_release(flavour).without_follower().config("appendfsync", "everysec");
        let upgrade = |server: Server| {
            // After a full sync, a replica refuses to stop until it has written its AOF.
            wait_until("the AOF", || {
                let info = server.info("persistence");
                info["aof_rewrite_in_progress"] == "0" && info["aof_rewrite_scheduled"] == "0"
            });
            let stopped = server.shutdown();
            replace_modules(&stopped, &old, &new);
            stopped.start()
        };
        for fails_over in [false, true] {
            let primary = build().start();
            let replica = build().replica_of(&primary).start();
            let token = primary.call(("LOCK.ACQUIRE", "k", "alice", 60_000)).as_int();
            let replica = upgrade(replica);
            replica.wait_in_sync_with(&primary);
            let (primary, _replica) = if fails_over {
                wait_until("the failover to begin", || primary.call("FAILOVER") == "OK");
                wait_until("the failover to end", || primary.is_linked());
                assert_eq!(primary.call("CONFIG REWRITE"), "OK");
                (replica, upgrade(primary))
            } else {
                let primary = upgrade(primary);
                replica.wait_in_sync_with(&primary);
                (primary, replica)
            };
            assert_eq!(primary.call(("LOCK.RENEW", "k", "alice", 60_000, "TOKEN", token)), 1);
            assert!(primary.call(("LOCK.ACQUIRE", "free", "bob", 60_000)).as_int() > token);
        }
    }

    fn a_quorum_is_upgraded_and_rolled_back_node_by_node(flavour) needs(last_release, plaintext) {
        let user = format!("coordinator on >secret {}", documented_rules("coordinator", "server"));
        let mut nodes = Vec::from([(); 3].map(|()| {
            with_last_release(flavour)
                .config("user", &user)
                .config("quorum.user", "coordinator")
                .config("quorum.password", "secret")
                .config("quorum.node-timeout", "5000")
                .config("quorum.retry-delay", "5")
                .config("lock.quorum-max-ttl", "600000")
                .start()
                .into_new_node()
        }));
        let addresses = nodes.iter().map(address).collect::<Vec<_>>().join(",");
        for node in &nodes {
            assert_eq!(node.call(("CONFIG", "SET", "quorum.nodes", &addresses)), "OK");
            let file = node.dir().join("server.conf");
            let lines = fs::read_to_string(&file).unwrap();
            fs::write(file, format!("{lines}quorum.nodes {addresses}\n")).unwrap();
        }
        let (old, new) = (last_modules(), current_modules());
        let token = take(&nodes[0], "holder");
        wait_held(&nodes, "holder", token);
        let last = Mutex::new(0);

        for (from, to) in [[(&old, &new); 3], [(&new, &old); 3]].concat() {
            let stopped = nodes.remove(0).shutdown();
            // With one of three nodes stopped, a grant needs the votes of both others. When those two run different
            // versions, this checks that the versions work together.
            compete(&nodes, &last);
            replace_modules(&stopped, from, to);
            let node = stopped.start();
            assert_eq!(node.info("lock")["lock_version"] == env!("CARGO_PKG_VERSION"), *to == new);
            assert_eq!(held(&node, "holder"), Some(token));
            nodes.push(node);
            wait_connected(&nodes);
            check_held(&nodes, token);
            compete(&nodes, &last);
            wait_connected(&nodes);
        }
        assert_eq!(nodes[0].call(("LOCK.QRELEASE", "k", "holder", "TOKEN", token)), 1);
        wait_free(&nodes);
    }
}
