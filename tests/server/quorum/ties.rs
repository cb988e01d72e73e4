//! Non-blocking requests that compete for a free quorum lock. One should win even if the votes are split, but a lock
//! that is really held must still be refused.

use super::relay::{Relay, behind};
use super::setup::{coordinator, listed, node, set, wait_voting};
use std::assert_matches;
use testkit::quorum_locking::{ask, take, wait_free, wait_held};
use testkit::waiters::LONG;
use testkit::{Flavour, Raw, Reply, Server, on_every_server, on_servers, unix_micros, wait_until};

/// In each round, requests a new lock through all coordinators in `hosts` at once, and asserts that exactly one request
/// is granted.
fn race(hosts: &[Server], name: &str, rounds: usize) {
    let mut clients: Vec<Raw> = hosts.iter().map(Server::raw).collect();
    for round in 0..rounds {
        let key = format!("{name}:{round}");
        for client in &mut clients {
            client.send(("LOCK.QACQUIRE", &key, "*", LONG));
        }
        let replies: Vec<Reply> = clients.iter_mut().map(Raw::read).collect();
        let winners = replies.iter().filter(|reply| !reply.is_nil());
        let winners: Vec<&Reply> = winners.collect();
        assert_matches!(winners[..], [Reply::Array(_)], "{key}: {replies:?}");
    }
}

/// Starts three coordinators, each close to a different node and 5 ms from the other two. Simultaneous requests are
/// then likely to get one vote each, so that none has a majority at first.
fn spread(flavour: Flavour, nodes: &[Server]) -> (Vec<Server>, Vec<[Relay; 2]>) {
    let relays: Vec<[Relay; 2]> = (nodes.iter())
        .map(|node| [(); 2].map(|()| Relay::to(node.port())))
        .collect();
    for [_, far] in &relays {
        far.set_round_trip(10);
    }
    let host = |own: usize| {
        let ways = (0..3).map(|node| &relays[node][usize::from(node != own)]);
        let host = coordinator(flavour, &behind(ways)).start();
        wait_voting(&host, 3);
        host
    };
    ((0..3).map(host).collect(), relays)
}

on_servers! {
    [redis_8_8, valkey_9_1]

    /// When three coordinators compete with one of three nodes down, exactly one gets the lock in every round
    /// (node-redlock#369).
    fn exactly_one_of_three_racing_coordinators_wins_with_a_node_down(flavour) {
        let mut nodes = Vec::from([(); 3].map(|()| node(flavour)));
        let hosts = [(); 3].map(|()| coordinator(flavour, &listed(&nodes)).start());
        nodes.pop().unwrap().kill();
        race(&hosts, "job", 1_000);
    }

    fn exactly_one_racing_coordinator_wins_when_each_is_nearest_a_different_node(flavour) needs(plaintext) {
        let mut nodes = Vec::from([(); 3].map(|()| node(flavour)));
        let (hosts, _relays) = spread(flavour, &nodes);
        race(&hosts, "all", 15);
        nodes.pop().unwrap().kill();
        race(&hosts, "two", 15);
    }
}

on_every_server! {
    /// A non-blocking request is granted if a competing vote on one node is withdrawn shortly afterwards. The test acts
    /// as the competing coordinator by sending `VOTE` and `UNVOTE` itself.
    fn nonblocking_qacquire_succeeds_if_competing_vote_is_soon_undone(flavour) {
        let nodes = [node(flavour), node(flavour)];
        let host = coordinator(flavour, &listed(&nodes)).start();
        let mut client = host.raw();
        wait_until("a round in which the test is in time", || {
            let (attempt, before) = (unix_micros(), nodes[1].info_number("lock", "lock_refused_votes"));
            wait_until("the other vote", || {
                !nodes[1].call(("LOCK.NODE", "VOTE", "k", "x", LONG, attempt, attempt)).is_nil()
            });
            client.send(("LOCK.QACQUIRE", "k", "o", LONG));
            wait_until("a refusal", || nodes[1].info_number("lock", "lock_refused_votes") > before + 1);
            nodes[1].call(("LOCK.NODE", "UNVOTE", "k", "x", attempt));
            !client.read().is_nil()
        });
    }

    fn qacquire_of_lock_held_on_all_nodes_returns_nil_without_retry(flavour) {
        let nodes = [(); 3].map(|()| node(flavour));
        let host = coordinator(flavour, &listed(&nodes)).start();
        wait_held(&nodes, "o", take(&host, "o"));
        assert!(ask(&host, "x").is_nil());
        assert_eq!(host.call("LOCK.QINFO k").field("reachable"), 3);
        for node in &nodes {
            assert_eq!(node.info_number("lock", "lock_refused_votes"), 1);
        }
    }

    fn qacquire_of_lock_missing_on_one_node_returns_nil_and_leaves_no_queue_entry(flavour) {
        let nodes = [(); 3].map(|()| node(flavour));
        let host = coordinator(flavour, &listed(&nodes)).start();
        wait_held(&nodes, "o", take(&host, "o"));
        nodes[0].call("DEL k");
        assert!(ask(&host, "x").is_nil());
        assert_eq!(host.call("LOCK.QRELEASE k o"), 1);
        wait_free(&nodes);
        // Check that the refused request of `x` left no entry in a node's queue, by asking each node to vote for
        // another owner. A leftover entry would be first in line, and block that vote for the node timeout of one
        // minute.
        set(&host, "quorum.nodes", "");
        for node in &nodes {
            wait_until("a vote", || {
                !node.call(("LOCK.NODE", "VOTE", "k", "p", LONG, unix_micros(), 7)).is_nil()
            });
        }
    }
}
