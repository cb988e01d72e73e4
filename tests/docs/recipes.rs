//! Checks what the recipes in `docs/reference/packages.md` and `docs/reference/commands.md` say about several clients.
//! `tests/clients/guide.py` runs the recipes' Python code, which has only one.

use testkit::{Server, on_every_server};

/// The keys that [`hold_each_kind`] acquires.
const KINDS: [&str; 4] = ["exclusive", "reentered", "shared", "semaphore"];

/// Gives `alice` one lock of each kind. `bob` shares the last two with her, and has their latest token.
fn hold_each_kind(server: &Server) {
    for command in [
        "LOCK.ACQUIRE exclusive alice 600000",
        "LOCK.RACQUIRE reentered alice 600000",
        "LOCK.RACQUIRE reentered alice 600000",
        "LOCK.ACQUIRE shared alice 600000 SHARED",
        "LOCK.ACQUIRE shared bob 600000 SHARED",
        "LOCK.ACQUIRE semaphore alice 600000 LIMIT 4 PERMITS 2",
        "LOCK.ACQUIRE semaphore bob 600000 LIMIT 4",
    ] {
        assert!(server.call(command).as_int() > 0, "{command}");
    }
}

/// The token of `owner` in the field `grants` of `LOCK.INFO`.
fn token_of(server: &Server, key: &str, owner: &str) -> Option<i64> {
    let info = server.call(("LOCK.INFO", key));
    let mut grants = info.field("grants").items().iter();
    let grant = grants.find(|grant| *grant.field("owner") == owner)?;
    Some(grant.field("token").as_int())
}

on_every_server! {
    fn repeated_release_with_token_and_new_reqid_evicts_one_holder_of_each_kind(flavour) {
        let server = Server::start(flavour);
        hold_each_kind(&server);
        for (key, holds) in KINDS.into_iter().zip([1, 2, 1, 1]) {
            let bob = token_of(&server, key, "bob");
            let token = token_of(&server, key, "alice").unwrap();
            let release = format!("LOCK.RELEASE {key} alice TOKEN {token}");
            let succeeds = |id: &usize| server.call(format!("{release} REQID ops-{id}")) == 1;
            assert_eq!((0..10).take_while(succeeds).count(), holds, "{key}");

            assert_eq!(token_of(&server, key, "alice"), None, "{key}");
            assert_eq!(token_of(&server, key, "bob"), bob, "{key}");
            let lost = if bob.is_some() { 0 } else { -1 };
            assert_eq!(server.call(release), lost, "{key}");
        }
    }

    fn reader_waits_only_for_exclusive_holders_and_writer_for_all(flavour) {
        let server = Server::start(flavour);
        hold_each_kind(&server);
        for (key, is_exclusive) in KINDS.into_iter().zip([true, true, false, false]) {
            assert!(server.call(format!("LOCK.ACQUIRE {key} writer 600000")).is_nil(), "{key}");
            let reader = server.call(format!("LOCK.ACQUIRE {key} reader 600000 SHARED"));
            assert_eq!(reader.is_nil(), is_exclusive, "{key}");
        }
    }

    fn second_connection_with_the_same_owner_counts_as_the_holder(flavour) {
        let server = Server::start(flavour);
        let (mut first, mut second) = (server.raw(), server.raw());
        let token = first.call("LOCK.ACQUIRE job pod-0 600000").as_int();

        assert!(second.call("LOCK.ACQUIRE job pod-0 600000").is_nil());
        assert_eq!(second.call("LOCK.ACQUIRE job pod-0 600000 BLOCK 0").error_code(), Some("DEADLOCK"));
        assert_eq!(second.call("LOCK.RACQUIRE job pod-0 600000"), token);
        assert_eq!(second.call("LOCK.RENEW job pod-0 600000"), 1);
        assert_eq!(second.call(format!("LOCK.RELEASE job pod-0 TOKEN {}", token + 1)), 0);
        assert_eq!(second.call("LOCK.RELEASE job pod-0"), 1);
    }

    fn subscriber_gets_handover_event_and_reads_new_leader_from_lock_info(flavour) {
        let server = Server::build(flavour).config("notify-keyspace-events", "Kd").start();
        server.call("LOCK.ACQUIRE leader host-a:80 60000");
        let mut candidate = server.raw();
        candidate.send("LOCK.ACQUIRE leader host-b:80 60000 BLOCK 0");
        server.wait_for_blocked(1);
        let mut observer = server.raw();
        observer.call("SUBSCRIBE __keyspace@0__:leader");

        assert_eq!(server.call("LOCK.RELEASE leader host-a:80"), 1);
        while observer.read().items()[2] != "lock.handover" {}
        let info = server.call("LOCK.INFO leader");
        assert_eq!(*info.field("grants").items()[0].field("owner"), "host-b:80");
    }

    fn release_grants_all_blocked_shared_waiters_together(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE rebuild writer 60000");
        let mut readers = ["a", "b", "c"].map(|owner| {
            let mut reader = server.raw();
            reader.send(format!("LOCK.ACQUIRE rebuild {owner} 600000 SHARED BLOCK 0"));
            reader
        });
        server.wait_for_blocked(3);

        assert_eq!(server.call("LOCK.RELEASE rebuild writer"), 1);
        for reader in &mut readers {
            assert!(reader.read().as_int() > 0);
        }
    }

    fn waiter_with_smaller_limit_blocks_later_acquire_with_larger_limit(flavour) {
        let server = Server::start(flavour);
        server.call("LOCK.ACQUIRE printers a 60000 LIMIT 1");
        assert!(server.call("LOCK.ACQUIRE printers b 60000 LIMIT 3").as_int() > 0);
        let mut old = server.raw();
        old.send("LOCK.ACQUIRE printers c 60000 LIMIT 1 BLOCK 0");
        server.wait_for_blocked(1);

        assert!(server.call("LOCK.ACQUIRE printers d 60000 LIMIT 3").is_nil());
        assert_eq!(*server.call("LOCK.INFO printers").field("holders"), 2);
    }
}
