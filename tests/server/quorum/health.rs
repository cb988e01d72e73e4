//! How non-voting nodes are reported to operators, the errors for requests that can never succeed, and the backoff of
//! waiters.

use super::relay::{Relay, behind};
use super::setup::{coordinator, listed, node, set, wait_voting, waiter};
use std::time::Instant;
use testkit::quorum_locking::{take, token, wait_held};
use testkit::{
    Reply, Server, address, latest_server_micros, on_every_server, on_servers, unix_micros,
    wait_until,
};

/// Reads the fields `nodes`, `voting_nodes` and `spare_nodes` from `INFO quorum`.
fn figures(host: &Server) -> [u64; 3] {
    ["nodes", "voting_nodes", "spare_nodes"]
        .map(|name| host.info_number("quorum", &format!("quorum_{name}")))
}

/// The `vote-error` of the last node in `LOCK.QINFO`: why that node cannot vote, or nil if it can.
fn vote_error(host: &Server) -> Reply {
    let info = host.call("LOCK.QINFO k");
    let last = info.field("nodes").items().last().unwrap();
    last.field("vote-error").clone()
}

on_every_server! {
    fn node_status_reports_voting_state_to_user_without_key_permissions(flavour) {
        let node = Server::start(flavour);
        node.call("ACL SETUSER coordinator on nopass +lock.node");
        let mut client = node.raw();
        assert_eq!(client.call("AUTH coordinator any"), "OK");
        assert_eq!(client.call("LOCK.NODE STATUS").error_code(), Some("NOVOTE"));
        let node = node.into_new_node();
        let before = unix_micros();
        let status = client.call("LOCK.NODE STATUS");
        assert!((before..=latest_server_micros()).contains(&status.items()[0].as_int()));
        assert_eq!(status.items()[1].as_text(), node.info("server")["run_id"]);
        assert_eq!(client.call("LOCK.NODE VOTE k o 1000 5 7").error_code(), Some("NOPERM"));
        for wrong in ["LOCK.NODE STATUS k", "LOCK.NODE VOTE", "LOCK.NODE END k"] {
            assert!(format!("{:?}", node.call(wrong)).contains("wrong number of arguments"), "{wrong}");
        }
        set(&node, "maxmemory", "1");
        assert_eq!(client.call("LOCK.NODE STATUS").error_code(), Some("OOM"));
    }

    fn qinfo_counts_node_as_voting_only_if_acl_allows_a_vote_command(flavour) {
        let node = node(flavour);
        node.call("ACL SETUSER coordinator on nopass");
        let host = coordinator(flavour, &listed([&node])).config("quorum.user", "coordinator").start();
        for (rules, votes) in [
            ("~k +lock.info", false),
            // The rules accumulate, so this is tested first with access to one key, and then with access to all keys.
            ("+lock.node", true),
            ("~*", true),
            ("-lock.node", false),
        ] {
            assert_eq!(node.call(format!("ACL SETUSER coordinator {rules}")), "OK");
            let error = vote_error(&host);
            assert_eq!(error.is_nil(), votes, "{rules}: {error:?}");
        }
    }

    fn node_listed_under_two_addresses_counts_as_one_voter(flavour) {
        let nodes = [node(flavour), node(flavour)];
        let again = Relay::to(nodes[1].port());
        let host = coordinator(flavour, &format!("{},{}", listed(&nodes), behind([&again]))).start();
        let expected = format!("is the same server as {}", address(&nodes[1]));
        assert_eq!(vote_error(&host).as_text(), expected);
        assert_eq!(figures(&host), [3, 2, 0]);
    }

    /// A blocking request fails with the cause if the nodes reject it permanently, for example with `WRONGTYPE`. One of
    /// three nodes is down here, so the first error already rules out a majority before the other live node replies.
    /// The coordinator must still recognize that the failure is permanent, rather than retry for ever.
    fn blocking_qacquire_fails_with_cause_when_nodes_reject_it_permanently(flavour) {
        let mut nodes = Vec::from([(); 3].map(|()| node(flavour)));
        let all = listed(&nodes);
        nodes.remove(0).kill();
        for node in &nodes {
            node.call("RPUSH list x");
            node.call("ACL SETUSER coordinator on nopass ~k ~list &* +@all");
        }
        let host = coordinator(flavour, &all).config("quorum.user", "coordinator").start();
        wait_voting(&host, 2);
        for (request, cause) in [
            ("list o 100000", "WRONGTYPE"),
            ("secret o 100000", "NOPERM"),
            ("k o 1000001", "lock.quorum-max-ttl allows"),
        ] {
            let reply = host.call(format!("LOCK.QACQUIRE {request} BLOCK 0"));
            assert_eq!(reply.error_code(), Some("NOQUORUM"), "{reply:?}");
            assert!(format!("{reply:?}").contains(cause), "{reply:?}");
        }
    }

    /// A blocking request fails if its coordinator cannot connect because the only node has reached `maxclients`. The
    /// client can then try another coordinator, which may already have a connection to that node.
    fn a_blocking_request_fails_if_the_nodes_accept_no_more_clients(flavour) needs(plaintext) {
        let nodes = [node(flavour)];
        let mut admin = nodes[0].raw();
        assert_eq!(admin.call("CONFIG SET maxclients 1"), "OK");
        let host = coordinator(flavour, &listed(&nodes)).start();
        let reply = host.call("LOCK.QACQUIRE k o 100000 BLOCK 0");
        assert_eq!(admin.call("CONFIG SET maxclients 100"), "OK");
        assert_eq!(reply.error_code(), Some("NOQUORUM"), "{reply:?}");
        assert!(format!("{reply:?}").contains("max number of clients"), "{reply:?}");
    }
}

on_servers! {
    [redis_7_0, redis_8_8, valkey_9_1]

    fn an_idle_coordinator_counts_and_logs_a_node_that_fails_and_comes_back(flavour) {
        let mut nodes = Vec::from([(); 3].map(|()| node(flavour)));
        let host = coordinator(flavour, &listed(&nodes)).start();
        let last = address(&nodes[2]);
        wait_voting(&host, 3);
        assert_eq!(figures(&host), [3, 3, 1]);

        let gone = nodes.pop().unwrap().kill();
        wait_voting(&host, 2);
        assert_eq!(figures(&host), [3, 2, 0]);

        let empty = gone.start();
        wait_until("the node to answer", || vote_error(&host).as_text().starts_with("NOVOTE"));
        let info = host.call("LOCK.QINFO k");
        assert_eq!(["reachable", "voting", "spare"].map(|name| info.field(name).as_int()), [3, 2, 0]);
        assert_eq!(figures(&host), [3, 2, 0]);

        let _voting = empty.into_new_node();
        wait_voting(&host, 3);
        assert!(vote_error(&host).is_nil());
        assert_eq!(host.call("LOCK.QINFO k").field("spare"), 1);
        wait_until("the log", || host.log().contains("votes again"));
        let log = host.log();
        let lines: Vec<&str> = log.lines().filter(|line| line.contains("redis-quorum: node")).collect();
        assert_eq!(lines.len(), 2, "{log}");
        assert!(lines[0].contains(&format!("node {last} does not vote: ")), "{log}");
        assert!(lines[0].ends_with("(2 of 3 nodes are left, 2 are needed)"), "{log}");
        assert!(lines[1].contains(&format!("node {last} votes again")), "{log}");

        set(&host, "quorum.nodes", "");
        assert_eq!(figures(&host), [0, 0, 0]);
    }
}

on_servers! {
    [redis_8_8]

    /// A coordinator retries a queued request at growing intervals, since the node will notify it when the lock is
    /// free. Without that backoff, 22 rounds at the retry delay of 20 ms would take less than half a second.
    fn queued_qacquire_retries_with_backoff_when_notifications_work(flavour) {
        let nodes = [node(flavour)];
        let host = coordinator(flavour, &listed(&nodes))
            .config("quorum.retry-delay", "20")
            .config("quorum.retry-jitter", "0")
            .start();
        wait_held(&nodes, "holder", take(&host, "holder"));
        let start = Instant::now();
        let mut client = waiter(&host, "next", &nodes);
        wait_until("22 rounds", || nodes[0].info_number("lock", "lock_refused_votes") >= 22);
        assert!(start.elapsed().as_millis() > 1_000, "{:?}", start.elapsed());
        assert_eq!(host.call("LOCK.QRELEASE k holder"), 1);
        token(&client.read());
    }
}
