//! Quorum locks when nodes are slow, down, have lost data or hold other values, and when clients disconnect before
//! their reply.

use std::assert_matches;
use testkit::quorum_locking::{ask, held, take, token, wait_asking, wait_free, wait_held};
use testkit::waiters::{LONG, unload_module};
use testkit::{
    Flavour, Paused, Quorum, Reply, Server, SilentResolver, address, deadline, on_every_server,
    on_servers, wait_for, wait_until,
};

/// A short `quorum.node-timeout` for tests with unresponsive nodes: 200 ms, or more under Valgrind.
fn short() -> String {
    (deadline().as_millis() / 50).to_string()
}

/// Suspends the nodes until the returned guards are dropped.
fn pause(nodes: &[Server]) -> Vec<Paused> {
    nodes.iter().map(Server::pause).collect()
}

/// Asserts that the reply is a `NOQUORUM` error.
fn no_quorum(reply: &Reply) {
    assert_eq!(reply.error_code(), Some("NOQUORUM"), "{reply:?}");
}

/// Retries `call` while it returns `NOQUORUM`, since even live nodes can time out on a loaded machine.
fn in_time(mut call: impl FnMut() -> Reply) -> Reply {
    wait_for("nodes that answer in time", || {
        Some(call()).filter(|reply| reply.error_code() != Some("NOQUORUM"))
    })
}

/// Acquires and releases a lock while one node is suspended, and checks that the node is empty after it has caught up.
/// Returns false if the acquire or the release got `NOQUORUM`, which can happen under load with a short `timeout`.
fn release_past_a_slow_node(flavour: Flavour, timeout: &str, has_token: bool) -> bool {
    let quorum = Quorum::start(flavour, 5);
    // Node 4 will be the suspended one. Give it a token 9 s in the future, so that its late vote has a higher token
    // than the votes of the others.
    let ahead = testkit::unix_micros() + 9_000_000;
    quorum[4].call(("LOCK.NODE", "VOTE", "k", "o", LONG, ahead, 7));
    quorum[4].call("LOCK.NODE UNVOTE k o 7");
    quorum.set("quorum.node-timeout", timeout);
    wait_until("both coordinators to be connected to all nodes", || {
        quorum[..2]
            .iter()
            .all(|node| node.call("LOCK.QINFO k").field("reachable") == 5)
    });
    let asked = || {
        let count = |name| quorum[4].info_number("lock", name);
        count("lock_votes") + count("lock_refused_votes")
    };
    let before = asked();
    let slow = quorum[4].pause();
    let granted = ask(&quorum[0], "o");
    if granted.error_code() == Some("NOQUORUM") {
        return false;
    }
    let token = token(&granted);
    let released = quorum[1].call(if has_token {
        format!("LOCK.QRELEASE k o TOKEN {token}")
    } else {
        "LOCK.QRELEASE k o".to_owned()
    });
    if released.error_code() == Some("NOQUORUM") {
        return false;
    }
    assert_eq!(released, 1);
    wait_free(&quorum[..4]);
    if timeout == short() {
        // Keep the node suspended until the earlier requests to it have timed out. They have once a later `LOCK.QINFO`
        // reports the node as unreachable.
        wait_until("all but the slow node to be reachable", || {
            quorum[1].call("LOCK.QINFO k").field("reachable") == 4
        });
    }
    drop(slow);
    wait_until("the vote to arrive", || asked() > before);
    wait_free(&quorum);
    true
}

/// Waits until each node has granted exactly `votes` votes.
fn wait_voted(nodes: &[Server], votes: u64) {
    wait_until("the votes", || {
        nodes
            .iter()
            .all(|node| node.info_number("lock", "lock_votes") == votes)
    });
}

on_every_server! {
    fn locking_works_with_three_of_five_nodes_and_gets_noquorum_with_two(flavour) {
        let mut quorum = Quorum::start(flavour, 5);
        let first = take(&quorum[0], "o");
        wait_held(&quorum, "o", first);
        quorum.kill_last();
        quorum.kill_last();
        assert!(quorum[1].call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        assert!(ask(&quorum[1], "x").is_nil());
        assert_eq!(quorum[2].call("LOCK.QRELEASE k o"), 1);
        let second = take(&quorum[1], "p");
        assert!(second > first);
        wait_held(&quorum, "p", second);
        quorum.set("quorum.node-timeout", &short());
        quorum.kill_last();
        // Fewer than a majority of the nodes are still running, so the renewal gets `NOQUORUM`. Those nodes must keep
        // the lock nevertheless.
        no_quorum(&quorum[0].call(("LOCK.QRENEW", "k", "p", LONG)));
        wait_held(&quorum, "p", second);
        for node in quorum.iter() {
            node.call("DEL k");
        }
        no_quorum(&ask(&quorum[0], "x"));
        no_quorum(&quorum[1].call(("LOCK.QACQUIRE", "k", "x", LONG, "BLOCK", 20)));
        wait_free(&quorum);
    }

    fn qacquire_gets_noquorum_with_two_of_four_nodes(flavour) {
        let mut quorum = Quorum::start(flavour, 4);
        quorum.kill_last();
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
        assert_eq!(quorum[1].call("LOCK.QRELEASE k o"), 1);
        wait_free(&quorum);
        quorum.set("quorum.node-timeout", &short());
        quorum.kill_last();
        no_quorum(&ask(&quorum[0], "o"));
        wait_free(&quorum);
        // Two of the four nodes are running, and neither has the lock. The two dead nodes are not a majority, so the
        // lock cannot be held. The reply is therefore -1 (free) rather than `NOQUORUM`.
        assert_eq!(in_time(|| quorum[1].call(("LOCK.QRENEW", "k", "o", LONG))), -1);
        assert_eq!(in_time(|| quorum[1].call("LOCK.QRELEASE k o")), -1);
        wait_until("the lock to be free for all who are asked", || {
            *quorum[1].call("LOCK.QINFO k").field("state") == *"free"
        });
    }

    fn restarted_node_drops_stale_lock_and_gets_current_one_on_renewal(flavour) {
        let mut quorum = Quorum::start_all([(); 3].map(|()| Server::build(flavour).trusted_aof()));
        let addresses = quorum.addresses();
        let first = take(&quorum[0], "o");
        wait_held(&quorum, "o", first);
        let gone = quorum.kill_last();
        // Release the lock on the live nodes directly. After a `LOCK.QRELEASE`, the coordinator would also release it
        // on the third node when that node returns.
        for node in &quorum[..2] {
            assert_eq!(node.call("LOCK.NODE END k o").error_code(), None);
        }
        assert_eq!(*quorum[1].call("LOCK.QINFO k").field("voting"), 2);
        wait_free(&quorum);
        // The next grant needs the votes of both remaining nodes. The third node then restarts, and still stores the
        // released lock of `o`.
        let second = take(&quorum[0], "p");
        assert!(second > first);
        quorum.rejoin(gone.start(), &addresses);
        assert_eq!(held(&quorum[2], "o"), Some(first));
        assert_eq!(quorum[2].call("LOCK.QRELEASE k o"), 0);
        wait_held(&quorum[..2], "p", second);
        // Once the restarted node has dropped the stale lock of `o`, a renewal by the current holder `p` must copy its
        // lock to that node.
        wait_until("the node to have what the others have", || {
            quorum[0].call(("LOCK.QRENEW", "k", "p", LONG)).as_int() > 0
                && held(&quorum[2], "p") == Some(second)
        });
    }

    fn paused_minority_does_not_block_requests_and_catches_up_after_resuming(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let slow = pause(&quorum[3..]);
        let first = take(&quorum[0], "o");
        wait_held(&quorum[..3], "o", first);
        assert!(quorum[2].call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        drop(slow);
        wait_held(&quorum, "o", first);
        // A rival asks only now. A slow node may read its vote first, and would then refuse the holder's.
        let slow = pause(&quorum[3..]);
        assert!(ask(&quorum[1], "x").is_nil());
        drop(slow);
        let slow = pause(&quorum[..2]);
        assert_eq!(quorum[4].call(("LOCK.QRELEASE", "k", "o", "TOKEN", first)), 1);
        drop(slow);
        wait_free(&quorum);
    }

    fn nodes_that_voted_different_tokens_all_store_the_granted_one(flavour) {
        let quorum = Quorum::start(flavour, 3);
        // Give the third node a token 9 s in the future, so that it votes with higher tokens than the other two.
        let ahead = testkit::unix_micros() + 9_000_000;
        assert_eq!(quorum[2].call(("LOCK.NODE", "VOTE", "k", "o", LONG, ahead, 7)), ahead);
        assert_eq!(quorum[2].call("LOCK.NODE UNVOTE k o 7"), 1);
        let slow = pause(&quorum[2..]);
        let low = take(&quorum[0], "o");
        assert!(low < ahead);
        wait_held(&quorum[..2], "o", low);
        drop(slow);
        wait_held(&quorum, "o", low);
        assert_eq!(quorum[1].call("LOCK.QRELEASE k o"), 1);
        wait_free(&quorum);
        // With the second node paused, the majority includes the third node, so all nodes adopt its higher token.
        let slow = pause(&quorum[1..2]);
        let high = take(&quorum[0], "o");
        assert!(high > ahead);
        drop(slow);
        wait_held(&quorum, "o", high);
    }

    /// A released lock does not remain on a node that was suspended during both the acquire and the release. The
    /// messages of the two operations can reach that node in any order.
    fn released_lock_does_not_remain_on_node_paused_during_acquire_and_release(flavour) {
        for has_token in [true, false] {
            assert!(release_past_a_slow_node(flavour, "60000", has_token));
            wait_until("the other nodes to be in time", || {
                release_past_a_slow_node(flavour, &short(), has_token)
            });
        }
    }

    fn plain_locks_on_nodes_stay_untouched_and_block_qacquire_only_as_a_majority(flavour) {
        let quorum = Quorum::start(flavour, 5);
        for node in &quorum[..3] {
            assert!(node.call(("LOCK.ACQUIRE", "k", "x", LONG)).as_int() > 0);
        }
        let snapshots: Vec<_> = quorum[..3].iter().map(Server::snapshot).collect();
        for node in quorum.iter() {
            assert!(ask(node, "o").is_nil());
            assert!(node.call(("LOCK.QACQUIRE", "k", "o", LONG, "SHARED")).is_nil());
            wait_free(&quorum[3..]);
        }
        for (node, snapshot) in quorum.iter().zip(snapshots) {
            assert_eq!(node.snapshot(), snapshot);
        }
        // A single-server lock on a minority of nodes does not prevent a grant.
        quorum[0].call("DEL k");
        let token = take(&quorum[4], "o");
        wait_held(&quorum[3..], "o", token);
        wait_held(&quorum[..1], "o", token);
        assert!(held(&quorum[1], "x").is_some());
        assert_eq!(quorum[4].call("LOCK.QRELEASE k o"), 1);
        assert!(held(&quorum[1], "x").is_some());
    }

    fn qacquire_gets_noquorum_when_ttl_passes_before_majority_replies(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let slow = pause(&quorum[..3]);
        // The node timeout is a minute, but the coordinator gives up much sooner, because votes are useless once the
        // requested 100 ms lease is over.
        no_quorum(&quorum[3].call("LOCK.QACQUIRE k o 100"));
        wait_free(&quorum[3..]);
        no_quorum(&quorum[4].call("LOCK.QRENEW k o 100"));
        drop(slow);
        wait_voted(&quorum[..3], 1);
        wait_free(&quorum);
    }

    fn qrenew_fails_and_restores_nothing_once_a_majority_lost_the_lock(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let token = take(&quorum[0], "o");
        wait_held(&quorum, "o", token);
        for (lost, renewed) in [(1, true), (2, true), (3, false)] {
            for node in &quorum[..lost] {
                node.call("DEL k");
            }
            let reply = quorum[4].call(("LOCK.QRENEW", "k", "o", LONG)).as_int();
            assert_eq!(reply > 0, renewed, "{lost} {reply}");
            if renewed {
                wait_held(&quorum, "o", token);
            }
        }
        assert_eq!(quorum[4].call(("LOCK.QRENEW", "k", "o", LONG)), -1);
        wait_held(&quorum[3..], "o", token);
        wait_free(&quorum[..3]);
        // Nodes 0-2 have lost the lock of `o`, and grant it to `x`. A renewal or release by `o` then gets 0 (held by
        // another owner).
        let next = take(&quorum[0], "x");
        assert!(next > token);
        assert_eq!(quorum[4].call(("LOCK.QRENEW", "k", "o", LONG)), 0);
        assert_eq!(quorum[4].call(("LOCK.QRELEASE", "k", "o", "TOKEN", token)), 0);
        wait_held(&quorum[..3], "x", next);
        // The old holder's release still removes its lock from nodes 3 and 4. Wait for that, since the coordinator can
        // reply before those nodes have processed the release.
        wait_free(&quorum[3..]);
    }

    fn qrenew_restores_lost_share_in_shared_mode(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let grant = quorum[0].call(("LOCK.QACQUIRE", "k", "o", LONG, "SHARED"));
        let token = token(&grant);
        wait_held(&quorum, "o", token);
        quorum[1].call("DEL k");
        assert!(quorum[2].call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
        wait_held(&quorum, "o", token);
        for node in quorum.iter() {
            assert_eq!(*node.call("LOCK.INFO k").field("mode"), *"shared");
        }
    }

    fn qrenew_restores_each_live_share_on_a_node_but_no_ended_one(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let [first, second, released, evicted] = ["first", "second", "released", "evicted"].map(|owner| {
            let token = token(&quorum[0].call(("LOCK.QACQUIRE", "k", owner, LONG, "SHARED")));
            wait_held(&quorum, owner, token);
            (owner, token)
        });
        let renew = |(owner, token): (&str, i64)| quorum[2].call(("LOCK.QRENEW", "k", owner, LONG, "TOKEN", token)).as_int();
        quorum[1].call("DEL k");
        assert!(renew(first) > 0);
        wait_held(&quorum, first.0, first.1);

        assert_eq!(quorum[2].call("LOCK.QRELEASE k released"), 1);
        // Node 1 lost the share of `evicted` in the `DEL` above. Remove it from node 0 too. Only node 2 then has it,
        // which is not a majority, so its renewal must fail.
        assert_eq!(quorum[0].call("LOCK.RELEASE k evicted"), 1);
        assert_eq!([renew(released), renew(evicted)], [-1, -1]);

        assert!(renew(second) > 0);
        wait_held(&quorum, second.0, second.1);
        for node in &quorum[..2] {
            assert_eq!([held(node, "released"), held(node, "evicted")], [None, None]);
        }
    }

    fn qrenew_does_not_restore_exclusive_lock_on_node_that_has_a_reader(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let token = take(&quorum[0], "writer");
        wait_held(&quorum, "writer", token);
        quorum[1].call("DEL k");
        assert!(quorum[1].call(format!("LOCK.NODE VOTE k reader {LONG} 5 7 SHARED")).as_int() > 0);
        let refused = || quorum[1].info_number("lock", "lock_refused_votes");
        let before = refused();
        assert!(quorum[2].call(("LOCK.QRENEW", "k", "writer", LONG)).as_int() > 0);
        wait_until("the copy to be refused", || refused() > before);
        assert_eq!(held(&quorum[1], "writer"), None);
    }

    fn tokens_rise_across_changing_majorities_and_coordinators(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let mut last = 0;
        for round in 0..10 {
            let slow = [quorum[round % 5].pause(), quorum[(round + 2) % 5].pause()];
            let node = &quorum[(round + 1) % 5];
            // Use `BLOCK`, because nodes that have just resumed may not have processed the previous round's release
            // yet, and would refuse the request.
            let owner = format!("o{round}");
            let grant = node.call(("LOCK.QACQUIRE", "k", &owner, LONG, "BLOCK", 0));
            let token = token(&grant);
            assert!(token > last, "{token} after {last}");
            last = token;
            assert_eq!(node.call(("LOCK.QRELEASE", "k", &owner, "TOKEN", token)), 1);
            drop(slow);
        }
        wait_free(&quorum);
    }

    fn votes_are_undone_when_client_disconnects_or_is_unblocked(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let coordinator = &quorum[0];
        for (round, leave) in ["hang up", "KILL ID", "UNBLOCK", "UNBLOCK ERROR"].iter().enumerate() {
            let slow = pause(&quorum[1..4]);
            let mut client = coordinator.raw();
            let id = client.id();
            client.send(("LOCK.QACQUIRE", "k", "o", LONG, "BLOCK", 0));
            wait_until("two votes", || {
                held(&quorum[0], "o").is_some() && held(&quorum[4], "o").is_some()
            });
            match *leave {
                "hang up" => client.close(),
                "KILL ID" => {
                    assert_eq!(coordinator.call(("CLIENT", "KILL", "ID", id)), 1);
                    client.wait_until_closed();
                }
                "UNBLOCK" => {
                    assert_eq!(coordinator.call(("CLIENT", "UNBLOCK", id)), 1);
                    assert!(client.read().is_nil());
                    assert_eq!(client.call("PING"), "PONG");
                }
                _ => {
                    assert_eq!(coordinator.call(("CLIENT", "UNBLOCK", id, "ERROR")), 1);
                    assert_eq!(client.read().error_code(), Some("UNBLOCKED"));
                    assert_eq!(client.call("PING"), "PONG");
                }
            }
            wait_asking(coordinator, 0);
            wait_free(&quorum[..1]);
            wait_free(&quorum[4..]);
            drop(slow);
            wait_voted(&quorum, u64::try_from(round).unwrap() + 1);
            wait_free(&quorum);
        }
        assert_eq!(coordinator.info_number("quorum", "quorum_grants"), 0);
    }

    fn waiter_that_disconnects_between_retries_is_not_granted(flavour) {
        let quorum = Quorum::start(flavour, 3);
        let token = take(&quorum[1], "a");
        wait_held(&quorum, "a", token);
        quorum.set("quorum.retry-delay", "86400000");
        let mut client = quorum[0].raw();
        client.send(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", 0));
        wait_until("the attempt to fail", || {
            quorum.iter().all(|node| node.info_number("lock", "lock_refused_votes") == 1)
        });
        client.close();
        wait_asking(&quorum[0], 0);
        quorum[0].wait_for_blocked(0);
        assert_eq!(quorum[1].call("LOCK.QRELEASE k a"), 1);
        wait_free(&quorum);
    }

    fn grant_is_released_if_client_disconnects_before_reply(flavour) {
        let quorum = Quorum::start(flavour, 5);
        let (coordinator, others) = quorum.split_first().unwrap();
        assert_eq!(coordinator.call("LOCK.QINFO k").field("reachable"), 5);
        wait_until("a disconnect before the reply", || {
            let slow = pause(others);
            let mut client = coordinator.raw();
            client.send(("LOCK.QACQUIRE", "k", "o", LONG));
            wait_asking(coordinator, 1);
            // Suspend the coordinator, so that it sees the votes and the disconnect together.
            let busy = coordinator.pause();
            drop(slow);
            wait_until("the lock on all other nodes", || {
                others.iter().all(|node| held(node, "o").is_some())
            });
            client.close_sending();
            drop(busy);
            // A coordinator that was suspended just before a timer can read the votes first, and send the grant.
            let reply = client.try_read();
            if let Ok(grant) = &reply {
                assert_eq!(coordinator.call(("LOCK.QRELEASE", "k", "o", "TOKEN", token(grant))), 1);
            }
            wait_asking(coordinator, 0);
            wait_free(&quorum);
            reply.is_err()
        });
    }

    fn blocked_qacquire_gets_unblocked_error_when_coordinator_becomes_replica(flavour) needs(replicaof) {
        let quorum = Quorum::start(flavour, 3);
        let token = take(&quorum[1], "a");
        wait_held(&quorum, "a", token);
        let mut client = quorum[0].raw();
        client.send(("LOCK.QACQUIRE", "k", "b", LONG, "BLOCK", 0));
        wait_asking(&quorum[0], 1);
        assert_eq!(quorum[0].call("REPLICAOF 127.0.0.1 1"), "OK");
        assert_eq!(client.read().error_code(), Some("UNBLOCKED"));
        // A demoted server disconnects its blocked clients.
        client.wait_until_closed();
        wait_asking(&quorum[0], 0);
        let mut client = quorum[0].raw();
        assert_eq!(client.call(("LOCK.QACQUIRE", "k", "b", LONG)).error_code(), Some("READONLY"));
        assert_eq!(*client.call("LOCK.QINFO k").field("state"), *"held");
        // The replica does not vote, but the other two nodes are a majority.
        assert_eq!(quorum[1].call("LOCK.QRELEASE k a"), 1);
        let second = take(&quorum[2], "b");
        wait_held(&quorum[1..], "b", second);
        assert_eq!(quorum[0].call("REPLICAOF NO ONE"), "OK");
        assert_eq!(client.call("LOCK.QRELEASE k b"), 1);
        wait_free(&quorum[1..]);
    }

    fn nodes_without_the_module_do_not_count_towards_majority(flavour) {
        for (without, is_enough) in [(2, true), (3, false)] {
            let quorum = Quorum::start_all((0..5).map(|index| {
                let node = Server::build(flavour).aof();
                if index < without { node.without_module() } else { node }
            }));
            let nodes = &quorum[without..];
            if is_enough {
                let token = take(&nodes[0], "o");
                wait_held(nodes, "o", token);
                assert!(nodes[1].call(("LOCK.QRENEW", "k", "o", LONG)).as_int() > 0);
                assert_eq!(nodes[1].call("LOCK.QRELEASE k o"), 1);
            } else {
                for command in ["LOCK.QACQUIRE k o 1000", "LOCK.QRENEW k o 1000", "LOCK.QRELEASE k o"] {
                    let reply = nodes[0].call(command);
                    no_quorum(&reply);
                    let text = format!("{reply:?}");
                    for node in &quorum[..without] {
                        assert!(text.contains(&address(node)), "{text}");
                    }
                    assert!(text.contains("unknown command"), "{text}");
                }
            }
            wait_free(nodes);
            let info = nodes[0].call("LOCK.QINFO k");
            assert_eq!(info.field("reachable"), i64::try_from(5 - without).unwrap());
            for line in &info.field("nodes").items()[..without] {
                let error = line.field("error").as_text().to_owned();
                assert!(error.contains("unknown command"), "{error}");
            }
        }
    }

    fn noquorum_error_and_qinfo_give_each_nodes_failure_reason(flavour) needs(replicaof) {
        /// Retries until the `NOQUORUM` error gives the expected reason for each of the last three nodes.
        fn told(addresses: &str, coordinator: &Server, reasons: [&str; 3]) {
            let addresses: Vec<&str> = addresses.split(',').collect();
            wait_until("the reasons", || {
                let reply = ask(coordinator, "o");
                no_quorum(&reply);
                let text = format!("{reply:?}");
                assert!(text.contains("of 5 nodes agreed, 0 refused, 3 are needed: "), "{text}");
                let expected = addresses[2..].iter().zip(reasons);
                expected.map(|(address, reason)| format!("{address} {reason}")).all(|part| text.contains(&part))
            });
        }
        let start = || Server::build(flavour).aof();
        let mut quorum = Quorum::start_all([start(), start(), start().without_module(), start(), start()]);
        let addresses = quorum.addresses();
        quorum[0].call("CONFIG SET quorum.node-timeout 1000");
        let paused = quorum[3].pause();
        let gone = quorum.kill_last();
        told(&addresses, &quorum[0], ["ERR unknown command", "timed out", "Connection refused"]);
        let info = quorum[0].call("LOCK.QINFO k");
        let error = |index: usize| info.field("nodes").items()[index].field("error").clone();
        assert!(error(0).is_nil());
        for (index, reason) in [(2, "unknown command"), (3, "timed out"), (4, "Connection refused")] {
            assert!(error(index).as_text().contains(reason), "{info:?}");
        }
        drop((paused, gone, quorum));

        let quorum = Quorum::start(flavour, 5);
        let addresses = quorum.addresses();
        for (node, password) in quorum.iter().zip(["sesame", "sesame", "barley", "sesame", "sesame"]) {
            node.call(format!("ACL SETUSER coordinator on >{password} ~* +@all"));
        }
        quorum[3].call("ACL SETUSER coordinator -lock.node");
        assert_eq!(quorum[4].call("CONFIG SET maxmemory 1"), "OK");
        quorum.set("quorum.user", "coordinator");
        quorum.set("quorum.password", "sesame");
        told(&addresses, &quorum[0], ["WRONGPASS", "NOPERM", "OOM"]);
        let info = quorum[0].call("LOCK.QINFO k");
        let error = info.field("nodes").items()[2].field("error");
        assert!(error.as_text().starts_with("WRONGPASS"), "{info:?}");
        for (node, command) in [
            (2, "ACL SETUSER coordinator >sesame"),
            (2, "REPLICAOF 127.0.0.1 1"),
            (3, "ACL SETUSER coordinator +lock.node"),
            (3, "RPUSH k x"),
            (4, "CONFIG SET maxmemory 0"),
            (4, "REPLICAOF 127.0.0.1 1"),
            (4, "REPLICAOF NO ONE"),
        ] {
            assert_eq!(quorum[node].call(command).error_code(), None, "{command}");
        }
        told(&addresses, &quorum[0], ["READONLY", "WRONGTYPE", "NOVOTE"]);
        wait_free(&quorum[..3]);
    }

    /// One of five nodes refuses an acquire. The reply is nil while three nodes are running. With only two, it is
    /// `NOQUORUM` despite the refusal.
    fn refused_qacquire_returns_nil_if_majority_replied_and_otherwise_noquorum(flavour) {
        let mut quorum = Quorum::start(flavour, 5);
        quorum.set("quorum.node-timeout", &short());
        quorum[1].call("SET k x");
        quorum.kill_last();
        quorum.kill_last();
        wait_until("nil", || ask(&quorum[0], "o").is_nil());
        quorum.kill_last();
        no_quorum(&ask(&quorum[0], "o"));
        wait_free(&quorum[..1]);
    }

    fn nodes_restarted_without_appendfsync_always_do_not_count_towards_majority(flavour) {
        let mut quorum = Quorum::start_all([(); 5].map(|()| Server::build(flavour).trusted_aof()));
        let addresses = quorum.addresses();
        let first = take(&quorum[0], "o");
        wait_held(&quorum, "o", first);
        // A node with `appendfsync always` keeps its vote across a crash.
        for _ in 0..3 {
            let again = quorum.kill_last().start();
            assert_eq!(held(&again, "o"), Some(first));
            quorum.rejoin(again, &addresses);
        }
        assert!(ask(&quorum[4], "x").is_nil());
        assert_eq!(quorum[4].call("LOCK.QRELEASE k o"), 1);
        wait_free(&quorum);
        // A node with `appendfsync everysec` may lose votes in a crash, so it does not vote for a while after it
        // restarts. Kill three of the five nodes one by one, and restart each with that setting. After the third, no
        // majority can vote.
        let mut forgetful = Vec::new();
        for count in 1..=3 {
            let port = quorum.last().unwrap().port();
            let gone = quorum.kill_last();
            let node = Server::build(flavour)
                .config("appendonly", "yes")
                .config("appendfsync", "everysec")
                .dir_of(gone)
                .start_on([port]);
            assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 1000000"), "OK");
            forgetful.push(node);
            let reply = ask(&quorum[0], "o");
            if count < 3 {
                let token = token(&reply);
                wait_held(&quorum, "o", token);
                assert_eq!(quorum[1].call("LOCK.QRELEASE k o"), 1);
            } else {
                no_quorum(&reply);
                assert!(format!("{reply:?}").contains("NOVOTE"), "{reply:?}");
            }
            wait_free(&quorum);
        }
        assert!(forgetful.iter().all(|node| node.call("EXISTS k") == 0));
    }

    fn node_does_not_vote_for_ttl_over_its_quorum_max_ttl(flavour) {
        let quorum = Quorum::start(flavour, 3);
        for node in &quorum[1..] {
            assert_eq!(node.call("CONFIG SET lock.quorum-max-ttl 1000"), "OK");
        }
        no_quorum(&ask(&quorum[0], "o"));
        wait_free(&quorum);
        let reply = ask(&quorum[1], "o");
        assert_matches!(&reply, Reply::Error(text) if text.contains("lock.quorum-max-ttl"));
        assert_eq!(quorum[1].call("CONFIG SET lock.quorum-max-ttl 1000000"), "OK");
        let token = take(&quorum[0], "o");
        wait_held(&quorum[..2], "o", token);
    }
}

on_servers! {
    [redis_7_0, redis_7_2, redis_7_4, redis_8_0, redis_8_2, redis_8_8, redis_8_10]

    /// The server keeps responding while DNS lookups of its nodes hang, because they run on background threads.
    ///
    /// Redis only: on Valkey, the test cannot replace the resolver that a module uses.
    fn hanging_dns_lookups_do_not_block_the_server(flavour) needs(fake_resolver) {
        let resolver = SilentResolver::new();
        let server = Server::build(flavour).resolver(&resolver).start();
        let nodes = "silent-a:1,silent-b:2,silent-c:3";
        assert_eq!(server.call(("CONFIG", "SET", "quorum.nodes", nodes)), "OK");
        let mut client = server.raw();
        for command in ["LOCK.QACQUIRE k o 1000", "LOCK.QINFO k"] {
            client.send(command);
            for _ in 0..100 {
                assert_eq!(server.call("PING"), "PONG");
            }
            let reply = client.read();
            assert!(
                reply.error_code() == Some("NOQUORUM") || command.contains("QINFO"),
                "{reply:?}"
            );
        }
        // The module must not be unloaded while the DNS lookup threads still run its code.
        let refused = server.call("MODULE UNLOAD quorum");
        assert_eq!(refused.error_code(), Some("ERR"), "{refused:?}");
        resolver.answer();
        unload_module(&server, "quorum");
    }
}
