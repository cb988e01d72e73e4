//! Released client packages, coordinators and `redis-lock` look for these phrases in replies, so the wording must not
//! change. `doctor_words.rs` has the phrases of `LOCK.DOCTOR`.

use testkit::{Quorum, Reply, Server, on_every_server, wait_until};

fn assert_says(reply: &Reply, code: &str, words: &str) {
    assert_eq!(reply.error_code(), Some(code), "{reply:?}");
    assert!(format!("{reply:?}").contains(words), "{reply:?}");
}

on_every_server! {
    fn error_for_too_long_ttl_names_max_ttl_and_its_value(flavour) {
        let server = Server::start(flavour);
        assert!(server.call("LOCK.ACQUIRE k a 90000").as_int() > 0);
        assert_eq!(server.call("CONFIG SET lock.max-ttl 50000"), "OK");
        for request in ["LOCK.ACQUIRE k b 90000 REQID r QUEUE 1000", "LOCK.RENEW k a 90000"] {
            assert_says(&server.call(request), "ERR", "ERR ttl is longer than lock.max-ttl allows: 50000 ms");
        }
    }

    fn noquorum_error_for_too_long_ttl_names_quorum_max_ttl_and_its_value(flavour) {
        let quorum = Quorum::start(flavour, 3);
        assert_eq!(quorum[0].call("LOCK.QACQUIRE k a 60000").items().len(), 2);
        quorum.set("lock.quorum-max-ttl", "50000");
        for request in ["LOCK.QACQUIRE other b 60000", "LOCK.QRENEW k a 60000"] {
            assert_says(&quorum[0].call(request), "NOQUORUM", "lock.quorum-max-ttl allows: 50000 ms");
        }
    }

    fn noquorum_error_quotes_no_key_that_could_pass_for_a_limit(flavour) {
        let start = || Server::build(flavour).aof();
        let quorum = Quorum::start_all([start(), start().without_module()]);
        let refusal = quorum[0].call(("LOCK.QACQUIRE", "max-ttl allows: 5 ms", "a", 60_000));
        assert_says(&refusal, "NOQUORUM", "unknown command 'LOCK.NODE'");
        assert!(!refusal.as_text().contains("max-ttl"), "{refusal:?}");
    }

    /// `redis-lock doctor` compares the whole text.
    fn qinfo_error_of_a_node_that_does_not_reply_is_timed_out(flavour) {
        let quorum = Quorum::start(flavour, 3);
        assert_eq!(quorum[0].call("CONFIG SET quorum.node-timeout 100"), "OK");
        let _paused = quorum[2].pause();
        wait_until("the timeout", || *quorum[0].call("LOCK.QINFO k").field("nodes").items()[2].field("error") == "timed out");
    }

    fn acquire_on_list_key_gets_the_standard_wrongtype_message(flavour) {
        let server = Server::start(flavour);
        assert_eq!(server.call("RPUSH k item"), 1);
        assert_says(&server.call("LOCK.ACQUIRE k a 1000"), "WRONGTYPE", "wrong kind of value");
    }

    /// Checks the wording of the errors for a missing module and for reaching `maxclients`. Both come from the server
    /// itself.
    fn errors_for_missing_module_and_maxclients_have_the_expected_wording(flavour) needs(plaintext, own_config) {
        let server = Server::build(flavour).without_follower().without_module().start();
        let mut only = server.raw();
        assert_says(&only.call("LOCK.ACQUIRE k a 1000"), "ERR", "unknown command 'LOCK.ACQUIRE'");
        assert_eq!(only.call("CONFIG SET maxclients 1"), "OK");
        assert_says(&server.raw().read(), "ERR", "max number of clients");
    }
}
