//! What `LOCK.DOCTOR` says of a server that is set up for locks, and of others.

use testkit::{Flavour, Server, on_every_server, wait_until};

/// What is said, without what only a newer version of the server mends.
fn advice(server: &Server, flavour: Flavour) -> Vec<String> {
    let reply = server.call("LOCK.DOCTOR");
    let mut lines: Vec<String> = reply
        .items()
        .iter()
        .map(|line| line.as_text().to_owned())
        .collect();
    if flavour.misleads_clients() {
        lines.retain(|line| !line.contains("This version of Valkey"));
        assert_eq!(lines.len() + 1, reply.items().len(), "{reply:?}");
    }
    lines
}

/// The cause that the doctor gives for granting no locks, if any.
fn outage(server: &Server) -> Option<String> {
    let reply = server.call("LOCK.DOCTOR");
    let cause = reply.items()[0]
        .as_text()
        .strip_prefix("This server grants no locks now: ");
    cause.map(str::to_owned)
}

on_every_server! {
    fn the_doctor_reports_a_server_that_cannot_grant(flavour) {
        let server = Server::build(flavour).without_follower().start();
        for (setting, code) in [("min-replicas-to-write", "NOREPLICAS"), ("maxmemory", "OOM")] {
            assert_eq!(server.call(("CONFIG", "SET", setting, 1)), "OK");
            assert_eq!(server.call("LOCK.ACQUIRE k o 1000").error_code(), Some(code));
            assert!(outage(&server).unwrap().contains(code));
            assert_eq!(server.call(("CONFIG", "SET", setting, 0)), "OK");
            assert_eq!(outage(&server), None);
        }
        assert_eq!(server.call("CLIENT PAUSE 600000 WRITE"), "OK");
        assert!(outage(&server).unwrap().contains("paused"));
        assert_eq!(server.call("CLIENT UNPAUSE"), "OK");
        assert_eq!(outage(&server), None);
        assert_eq!(server.dbsize(), 0);
    }

    fn the_doctor_reports_a_failed_disk_a_replica_and_a_cluster_that_is_down(flavour) needs(own_config) {
        let server = Server::build(flavour).without_follower().start();
        // A snapshot cannot replace a directory.
        std::fs::create_dir(server.dir().join("dump.rdb")).unwrap();
        server.call(("CONFIG", "SET", "save", "3600 1"));
        server.call("BGSAVE");
        wait_until("the failure", || server.call("LOCK.ACQUIRE k o 1").error_code() == Some("MISCONF"));
        assert!(outage(&server).unwrap().contains("MISCONF"));
        server.call(("CONFIG", "SET", "save", ""));

        let primary = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&primary).start();
        replica.wait_in_sync_with(&primary);
        assert!(outage(&replica).unwrap().contains("is a replica"));

        let bus = testkit::free_port().to_string();
        let node = Server::build(flavour).without_follower().config("cluster-enabled", "yes");
        let node = node.config("cluster-port", &bus).start();
        assert_eq!(node.call("LOCK.ACQUIRE k o 1").error_code(), Some("CLUSTERDOWN"));
        assert!(outage(&node).unwrap().contains("CLUSTERDOWN"));
    }

    fn the_doctor_warns_of_a_long_keepalive_once_the_watchdog_is_used(flavour) {
        let server = Server::start(flavour);
        let warns = || advice(&server, flavour).concat().contains("up to 600 seconds");
        assert!(!warns());
        let mut holder = server.raw();
        holder.call("LOCK.ACQUIRE k o 600000 WATCHDOG");
        assert!(warns());
        server.call("CONFIG SET tcp-keepalive 20");
        assert!(!advice(&server, flavour).concat().contains("tcp-keepalive"));
    }

    fn the_doctor_names_the_setting_that_is_wrong(flavour) {
        let server = Server::build(flavour).aof().without_follower().start();
        let none = ["Nothing is wrong with this server for locks."];
        let healthy = if flavour.misleads_clients() { &[][..] } else { &none[..] };
        assert_eq!(advice(&server, flavour), healthy);
        for (setting, wrong, right) in [
            ("timeout", "300", "0"),
            ("tcp-keepalive", "0", "300"),
            ("appendfsync", "everysec", "always"),
        ] {
            assert_eq!(server.call(("CONFIG", "SET", setting, wrong)), "OK");
            let lines = advice(&server, flavour);
            assert_eq!(lines.len(), 1, "{setting}: {lines:?}");
            assert!(lines[0].contains(setting), "{lines:?}");
            assert_eq!(server.call(("CONFIG", "SET", setting, right)), "OK");
        }
        let eviction = "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lru";
        assert_eq!(server.call(eviction), "OK");
        assert!(advice(&server, flavour)[0].contains("noeviction"));
        assert_eq!(server.call("CONFIG SET maxmemory 0"), "OK");

        let replica = Server::build(flavour).replica_of(&server).start();
        replica.wait_in_sync_with(&server);
        let lines = advice(&server, flavour);
        assert!(lines[0].contains("lock.max-ttl") && lines[1].contains("min-replicas-to-write"), "{lines:?}");
        let settings = "CONFIG SET min-replicas-to-write 1 lock.max-ttl 60000";
        assert_eq!(server.call(settings), "OK");
        // The primary counts its replica a moment after that has loaded the data, and a stall makes it quiet.
        wait_until("the doctor to find nothing", || {
            server.call("LOCK.QUIET END");
            advice(&server, flavour) == healthy
        });
    }
}
