//! The ACL rules that the documentation recommends for viewers, operators, applications and the Prometheus exporter.
//! The conformance suite also checks the rules for applications with each client package.

use std::fs;

use testkit::access::documented_rules;
use testkit::waiting::waiter;
use testkit::{Raw, Server, on_every_server, root};

/// Creates `user` with its documented ACL rules, and returns a connection authenticated as that user.
fn login(server: &Server, user: &str) -> Raw {
    let rules = documented_rules(user, "server");
    assert_eq!(
        server.call(format!("ACL SETUSER {user} on nopass {rules}")),
        "OK"
    );
    let mut client = server.raw();
    assert_eq!(client.call(format!("AUTH {user} any")), "OK");
    client
}

on_every_server! {
    fn viewer_acl_can_only_inspect_and_operator_acl_can_release(flavour) {
        let server = Server::start(flavour);
        server.call("CONFIG SET lock.slowlog-wait-time 0");
        let mut alice = server.raw();
        alice.call("LOCK.ACQUIRE k alice 600000 WATCHDOG");
        server.call("LOCK.ACQUIRE k carol 600000 BLOCK 1");
        let mut bob = waiter(&server, "LOCK.ACQUIRE k bob 600000 BLOCK 0");

        let mut viewer = login(&server, "viewer");
        for command in ["INFO k", "CONTENDED", "WATCHED", "SLOWLOG", "DOCTOR"] {
            assert!(!viewer.call(format!("LOCK.{command}")).items().is_empty(), "{command}");
        }
        assert!(viewer.call("INFO lock").as_text().contains("lock_waiters:1"));
        assert_eq!(viewer.call("LOCK.RELEASE k alice").error_code(), Some("NOPERM"));

        let mut operator = login(&server, "operator");
        let id = operator.call("LOCK.QUEUE k").items()[0].field("client-id").as_int();
        assert!(operator.call(("CLIENT", "LIST", "ID", id)).as_text().contains("flags=b"));
        assert_eq!(operator.call(("CLIENT", "UNBLOCK", id)), 1);
        assert!(bob.read().is_nil());
        assert_eq!(operator.call("LOCK.RELEASE k alice"), 1);
    }

    fn application_acl_allows_acquire_but_denies_del_and_admin_commands(flavour) {
        let server = Server::start(flavour);
        let mut application = login(&server, "application");
        assert!(application.call("LOCK.ACQUIRE order:1 alice 600000").as_int() > 0);
        assert!(application.call("LOCK.ACQUIRE lock:order:17 alice 600000").as_int() > 0);
        assert_eq!(server.call("ACL SETUSER application +lock.racquire"), "OK");
        assert!(application.call("LOCK.RACQUIRE lock:order:17 alice 600000").as_int() > 0);
        for command in ["DEL order:1", "CLIENT PAUSE 1", "CLIENT UNBLOCK 1", "CLIENT KILL ID 1", "PUBLISH redis-lock:a b"] {
            assert_eq!(application.call(command).error_code(), Some("NOPERM"), "{command}");
        }
    }

    fn the_exporter_gets_its_metrics_during_an_outage(flavour) {
        let server = Server::build(flavour).without_follower().start();
        let script = fs::read_to_string(root().join("packaging/prometheus/redis-lock.lua")).unwrap();
        let mut exporter = login(&server, "exporter");
        assert_eq!(server.call("CONFIG SET min-replicas-to-write 1 maxmemory 1"), "OK");
        assert_eq!(server.call("CLIENT PAUSE 600000 WRITE"), "OK");
        assert_eq!(exporter.call(("EVAL", script, 0)).items()[0], "lock_grants");
        server.call("CLIENT UNPAUSE");
    }
}
