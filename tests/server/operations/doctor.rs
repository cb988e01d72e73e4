//! What `LOCK.DOCTOR` says of a server that is set up for locks, and of others.

use testkit::{Flavour, Server, on_every_server};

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

on_every_server! {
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
        assert_eq!(advice(&server, flavour), healthy);
    }
}
