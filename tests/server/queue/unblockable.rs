//! Requests from clients that a server does not block. Each must get exactly one reply, which a following `ECHO` shows.
//! Otherwise a client takes the next command's reply for a token.

use std::assert_matches;
use testkit::guarding::scripted;
use testkit::quorum_locking::{self, wait_free, wait_held};
use testkit::waiters::{LONG, nobody_waits, queue, take};
use testkit::{Quorum, Raw, Reply, Server, ToWords, on_every_server};

const WAITS: [&str; 5] = [
    "LOCK.ACQUIRE k b 1000 BLOCK 20",
    "LOCK.ACQUIRE k b 1000 SHARED BLOCK 20",
    "LOCK.ACQUIRE k b 1000 WATCHDOG REQID once BLOCK 20",
    "LOCK.RACQUIRE k b 1000 BLOCK 20",
    "LOCK.MACQUIRE 2 k {k}free b 1000 BLOCK 20",
];

const OF_COORDINATOR: [&str; 5] = [
    "LOCK.QACQUIRE {k}free b 1000000",
    "LOCK.QACQUIRE k b 1000 BLOCK 20",
    "LOCK.QRENEW k a 1000000",
    "LOCK.QINFO k",
    "LOCK.QRELEASE k a",
];

fn only_reply(client: &mut Raw, request: impl ToWords) -> Reply {
    let request = request.to_words();
    client.send_all([&request, &"ECHO next".to_words()]);
    let reply = client.read();
    assert!(reply != "next", "no reply to {request}");
    assert_eq!(client.read(), "next", "{request}");
    reply
}

/// One RESP3 connection for each kind of subscription.
fn subscribers(server: &Server) -> [Raw; 3] {
    ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"].map(|command| {
        let mut client = server.raw_resp3();
        assert_matches!(client.call((command, "news")), Reply::Push(_));
        client
    })
}

fn blames_subscription(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR this server can't block a subscribed connection"))
}

on_every_server! {
    fn subscribed_client_blocks_or_is_refused_with_one_reply(flavour) {
        let server = Server::start(flavour);
        take(&server);
        for mut client in subscribers(&server) {
            for request in WAITS {
                let reply = only_reply(&mut client, request);
                assert!(if flavour.blocks_subscribers() { reply.is_nil() } else { blames_subscription(&reply) }, "{reply:?}");
            }
        }
        assert_eq!(server.call("EXISTS {k}free"), 0);
        nobody_waits(&server);
    }

    fn subscribed_client_can_acquire_free_lock_and_wait_with_queue_option(flavour) {
        let server = Server::start(flavour);
        let [mut client, ..] = subscribers(&server);
        let first = only_reply(&mut client, ("LOCK.ACQUIRE", "k", "a", LONG, "BLOCK", 0)).as_int();
        let request = format!("LOCK.ACQUIRE k b {LONG} REQID r QUEUE 60000 BLOCK 20");
        for _ in 0..2 {
            assert_eq!(only_reply(&mut client, &*request), 0);
            assert_eq!(queue(&server), ["b"]);
        }
        assert_eq!(server.call("LOCK.RELEASE k a"), 1);
        assert!(only_reply(&mut client, &*request).as_int() > first);

        client.call("UNSUBSCRIBE");
        assert!(only_reply(&mut client, "LOCK.ACQUIRE k c 1000 BLOCK 20").is_nil());
    }

    fn quorum_commands_from_subscribed_client_run_only_where_it_can_block(flavour) {
        let quorum = Quorum::start(flavour, 1);
        let token = quorum_locking::take(&quorum[0], "a");
        for mut client in subscribers(&quorum[0]) {
            for request in OF_COORDINATOR {
                let reply = only_reply(&mut client, request);
                assert_eq!(blames_subscription(&reply), !flavour.blocks_subscribers(), "{request}: {reply:?}");
            }
        }
        if !flavour.blocks_subscribers() {
            wait_held(&quorum, "a", token);
            assert_eq!(quorum[0].call("EXISTS {k}free"), 0);
            assert_eq!(quorum[0].call("LOCK.QRELEASE k a"), 1);
            wait_free(&quorum);
        }
    }

    /// These are a transaction, a script, a call from another module, and a connection that runs `MONITOR`.
    fn blocking_is_refused_with_one_reply_in_transactions_scripts_modules_and_monitors(flavour) {
        let quorum = Quorum::start(flavour, 1);
        let server = &quorum[0];
        server.load_relay();
        take(server);
        let mut client = server.raw();
        for request in WAITS.into_iter().chain(OF_COORDINATOR) {
            let is_refusal = |reply: &Reply| reply.is_nil() || reply.error_code().is_some();
            client.pipeline(["MULTI", request]);
            let replies = only_reply(&mut client, "EXEC");
            assert_matches!(replies.items(), [reply] if is_refusal(reply), "{request}: {replies:?}");
            assert!(is_refusal(&only_reply(&mut client, scripted("call", &request.to_words()))), "{request}");
            assert!(is_refusal(&only_reply(&mut client, format!("RELAY {request}"))), "{request}");

            let mut monitor = server.raw();
            monitor.call("MONITOR");
            monitor.send_all([request, "ECHO next"]);
            let replies = std::iter::repeat_with(|| monitor.read()).filter(|line| !matches!(line, Reply::Simple(_)));
            let replies: Vec<_> = replies.take(2).collect();
            assert!(is_refusal(&replies[0]) && replies[1] == "next", "{request}: {replies:?}");
        }
        assert_eq!(server.call("EXISTS {k}free"), 0);
        assert!(queue(server).is_empty());
    }
}
