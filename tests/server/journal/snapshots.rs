//! A snapshot has locks that were released since, and lacks writes that were made under its locks.

use testkit::guarding::guard;
use testkit::waiters::{LONG, unload, waiter};
use testkit::{Server, module_path, on_every_server, unix_millis, wait_until};

use super::{SHORT, build, crash, hold, is_in_file, journal_field, renews};

fn save(server: Server) -> Server {
    assert_eq!(server.call("SAVE"), "OK");
    server
}

fn save_in_background(server: Server) -> Server {
    assert_eq!(server.call("BGSAVE").error_code(), None);
    wait_until("the snapshot", || {
        server.info_number("persistence", "rdb_bgsave_in_progress") == 0
    });
    server
}

on_every_server! {
    fn released_locks_of_every_kind_do_not_come_back_from_a_snapshot(flavour) needs(own_config) {
        for snapshot in [save, save_in_background, Server::restart] {
            let server = build(flavour).start();
            let take = |request: &str| server.call(request.replace("TTL", &LONG.to_string())).as_int();
            let [kept, ..] = ["kept", "plain", "later", "k"].map(|key| hold(&server, key));
            let pooled = take("LOCK.ACQUIRE pool alice TTL LIMIT 4 PERMITS 2");
            let kept_share = take("LOCK.ACQUIRE pool bob TTL LIMIT 4");
            take("LOCK.ACQUIRE read alice TTL SHARED");
            take("LOCK.MACQUIRE 2 from to alice TTL");
            let [nested, _] = [(); 2].map(|()| take("LOCK.RACQUIRE nested alice TTL"));

            let mut server = snapshot(server);
            let mut bob = waiter(&server, "bob");
            for key in ["plain", "later", "k", "pool", "read", "from", "to", "nested"] {
                assert_eq!(server.call(("LOCK.RELEASE", key, "alice")), 1, "{key}");
            }
            assert!(bob.read().as_int() > 0);
            assert_eq!(server.call("LOCK.RELEASE k bob"), 1);
            let later = hold(&server, "later");
            for _ in 0..2 {
                server = crash(server);
                for (key, owner, token) in [("kept", "alice", kept), ("later", "alice", later), ("nested", "alice", nested), ("pool", "bob", kept_share)] {
                    assert!(renews(&server, key, owner, token), "{key}");
                }
                assert!(!renews(&server, "pool", "alice", pooled));
                assert_eq!(server.call("EXISTS plain k read from to"), 0);
            }
            assert_eq!(server.call("LOCK.RELEASE later alice"), 1);
            hold(&crash(server), "later");
        }
    }

    fn tombstone_goes_once_a_later_snapshot_is_saved(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "finished");
        let server = save(server);
        assert_eq!(server.call("LOCK.RELEASE finished alice"), 1);
        assert!(is_in_file(&server, "finished"));
        assert_eq!(journal_field(&server, "holds"), 0);
        wait_until("the tombstone to go", || server.call("SAVE") == "OK" && !is_in_file(&server, "finished"));
    }

    fn tombstone_outlasts_the_sweep_until_a_background_save_has_ended(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "finished");
        let server = save(server);
        assert_eq!(server.call("LOCK.RELEASE finished alice"), 1);
        hold(&server, "deleted");
        assert_eq!(server.call("DEL deleted"), 1);
        wait_until("a sweep", || !is_in_file(&server, "deleted"));
        assert!(is_in_file(&server, "finished"));

        // Two saves within one second look like one.
        wait_until("the next second", || unix_millis() / 1_000 > server.call("LASTSAVE").as_int());
        let server = save_in_background(server);
        wait_until("the tombstone to go", || !is_in_file(&server, "finished"));
    }

    fn released_lock_does_not_come_back_from_the_snapshot_of_a_full_sync(flavour) needs(own_config, replicaof) {
        let [primary, server] = [(); 2].map(|()| build(flavour).config("repl-diskless-load", "disabled").start());
        hold(&primary, "k");
        assert_eq!(server.call(("REPLICAOF", "127.0.0.1", primary.port())), "OK");
        wait_until("the link", || server.is_linked());
        assert!(server.dir().join("dump.rdb").exists());
        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(server.call("LOCK.RELEASE k alice"), 1);
        let server = crash(server);
        wait_until("the tombstone to free the lock", || server.call("EXISTS k") == 0);
    }

    fn released_lock_does_not_come_back_from_a_snapshot_that_is_older_than_the_module(flavour) needs(own_config) {
        let server = build(flavour).without_coordinator().start();
        hold(&server, "k");
        let server = save(server);
        unload(&server);
        assert_eq!(server.call(("MODULE", "LOAD", module_path().to_str().unwrap())), "OK");
        assert_eq!(server.call("LOCK.RELEASE k alice"), 1);
        let server = crash(server);
        wait_until("the tombstone to free the lock", || server.call("EXISTS k") == 0);
    }

    fn server_with_an_aof_writes_no_tombstone(flavour) needs(own_config) {
        let server = build(flavour).config("appendonly", "yes").start();
        hold(&server, "finished");
        let server = save(server);
        assert_eq!(server.call("LOCK.RELEASE finished alice"), 1);
        assert!(!is_in_file(&server, "finished"));
    }

    fn tombstone_does_not_free_a_lock_that_was_put_back_and_renewed(flavour) needs(own_config) {
        let server = build(flavour).start();
        let token = hold(&server, "k");
        let server = save(server);
        assert_eq!(server.call("COPY k copy"), 1);
        assert_eq!(server.call("LOCK.RELEASE k alice"), 1);
        assert_eq!(server.call("RENAME copy k"), "OK");
        // The lease is shortened, and its slot must come before the tombstone's.
        assert_eq!(server.call(("LOCK.RENEW", "k", "alice", LONG - 10_000)), 1);
        assert!(renews(&crash(server), "k", "alice", token));
    }

    fn guard_refuses_after_a_clean_restart_and_a_crash_that_undid_its_write(flavour) needs(own_config) {
        let server = build(flavour).start();
        let requests = [("long", LONG, ""), ("short", SHORT, ""), ("shared", SHORT, "SHARED")];
        let holds = requests.map(|(key, ttl, mode)| {
            (key, server.call(format!("LOCK.ACQUIRE {key} alice {ttl} {mode}").trim_end()).as_int())
        });
        let server = server.restart();
        for (key, token) in holds {
            assert!(server.call(guard(key, token, "INCR steps")).as_int() > 0);
        }
        let server = crash(server);
        for (key, token) in holds {
            assert_eq!(server.call(guard(key, token, "INCR steps")).error_code(), Some("RESTARTED"), "{key}");
        }
    }
}
