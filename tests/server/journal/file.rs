//! Who keeps a journal, and what becomes of its file.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use testkit::quorum_locking::take;
use testkit::waiters::{LONG, unload};
use testkit::{Quorum, Server, free_port, lock_file, on_every_server, wait_until};

use super::{
    SHORT, assert_grants_at_once, assert_pauses_for, build, crash, doctor_line, hold, is_in_file,
    journal_field, journal_of, renews, wait_in_file,
};

/// The values of `lock_journal_state`.
const OFF: u64 = 0;
const ON: u64 = 1;
const TRUSTED_AOF: u64 = 2;
const REPLICA: u64 = 3;
const FAILING: u64 = 4;

#[track_caller]
fn assert_keeps_none(server: &Server, state: u64, log_line: &str) {
    wait_until(log_line, || server.log().contains(log_line));
    assert_eq!(journal_field(server, "state"), state);
    assert!(!journal_of(server).exists());
}

/// Checks that a server which cannot write its journal grants a lock and says what is wrong. After `remedy`, that lock
/// must survive a crash, and so must the `earlier` ones.
fn reports_failure_and_heals(
    server: Server,
    advice: &str,
    remedy: impl FnOnce(),
    earlier: &[(&str, i64)],
) {
    let token = hold(&server, "k");
    wait_until("a warning", || server.log().contains("cannot be written"));
    assert_eq!(journal_field(&server, "state"), FAILING);
    let line = doctor_line(&server, "cannot be written").unwrap();
    assert!(
        line.starts_with("The journal /") && line.contains(advice),
        "{line}"
    );

    remedy();
    wait_until("the journal to work", || {
        journal_field(&server, "state") == ON
    });
    assert_eq!(doctor_line(&server, "cannot be written"), None);
    let server = crash(server);
    for (key, token) in earlier.iter().chain(&[("k", token)]) {
        assert!(renews(&server, key, "alice", *token), "{key}");
    }
}

on_every_server! {
    fn first_grant_creates_a_file_that_only_the_servers_user_can_read(flavour) needs(own_config) {
        let server = build(flavour).start();
        wait_until("a line in the log", || server.log().contains("held locks go into the journal"));
        assert_eq!(journal_field(&server, "state"), ON);
        assert!(!journal_of(&server).exists());
        hold(&server, "k");
        assert_eq!(fs::metadata(journal_of(&server)).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(journal_field(&server, "holds"), 1);
    }

    fn file_shrinks_when_the_locks_are_released(flavour) needs(own_config) {
        let server = build(flavour).start();
        let size = || fs::metadata(journal_of(&server)).unwrap().len();
        server.raw().pipeline((0..2_000).map(|number| format!("LOCK.ACQUIRE k{number} alice {SHORT}")));
        wait_until("the file to grow", || size() > 100_000);
        server.raw().pipeline((0..2_000).map(|number| format!("LOCK.RELEASE k{number} alice")));
        wait_until("the file to shrink", || size() <= 8_192 && journal_field(&server, "bytes") == size());
        assert_eq!(journal_field(&server, "holds"), 0);
    }

    /// With `hz 1`, the cron alone would sweep 2,048 holds a second.
    fn locks_that_end_without_a_release_do_not_pile_up(flavour) needs(own_config) {
        for (ttl, mode) in [(1, ""), (1, "SHARED"), (SHORT, "")] {
            let server = build(flavour).config("hz", "1").config("dynamic-hz", "no").start();
            for batch in 0..40 {
                let keys = || (0..500).map(|number| format!("k{batch}:{number}"));
                server.raw().pipeline(keys().map(|key| format!("LOCK.ACQUIRE {key} alice {ttl} {mode}").trim_end().to_owned()));
                server.call(format!("DEL {}", keys().collect::<Vec<_>>().join(" ")));
                let holds = journal_field(&server, "holds");
                assert!(holds <= 5_000, "{holds} holds of {ttl} ms {mode}");
            }
        }
    }

    fn deleted_file_is_written_again(flavour) needs(own_config) {
        let server = build(flavour).start();
        let token = hold(&server, "precious");
        fs::remove_file(journal_of(&server)).unwrap();
        wait_in_file(&server, "precious");
        assert!(renews(&crash(server), "precious", "alice", token));
    }

    fn emptied_file_is_written_again_although_a_renewal_gave_it_its_length_back(flavour) needs(own_config) {
        let server = build(flavour).start();
        let token = hold(&server, "k");
        fs::write(journal_of(&server), "").unwrap();
        assert!(renews(&server, "k", "alice", token));
        wait_in_file(&server, "lkj2");
        wait_in_file(&server, "alice");
        assert!(renews(&crash(server), "k", "alice", token));
    }

    fn switching_it_off_deletes_the_file_and_the_doctors_advice_switches_it_on(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "before");
        assert_eq!(server.call("CONFIG SET lock.journal no"), "OK");
        hold(&server, "meanwhile");
        assert_keeps_none(&server, OFF, "lock.journal is no");

        let remedy = "CONFIG SET lock.journal yes";
        assert!(doctor_line(&server, "The journal is switched off").unwrap().contains(remedy));
        assert_eq!(server.call(remedy), "OK");
        assert_eq!(doctor_line(&server, "The journal is switched off"), None);
        let token = hold(&server, "after");
        assert!(renews(&crash(server), "after", "alice", token));
    }

    fn start_with_the_journal_off_deletes_the_file_and_restores_nothing(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "long");
        server.call(("LOCK.ACQUIRE", "short", "alice", SHORT));
        let port = server.port();
        let server = build(flavour).config("lock.journal", "no").dir_of(server.kill()).start_on([port]);
        assert_grants_at_once(&server);
        assert_eq!(server.dbsize(), 0);
        assert_keeps_none(&server, OFF, "lock.journal is no");
    }

    fn start_with_the_journal_off_leaves_a_file_that_another_process_has_locked(flavour) needs(own_config) {
        let server = build(flavour).start();
        hold(&server, "theirs");
        let (port, path, stopped) = (server.port(), journal_of(&server), server.kill());
        let _other_servers_lock = lock_file(&path);
        let server = build(flavour).config("lock.journal", "no").dir_of(stopped).start_on([port]);
        assert!(is_in_file(&server, "theirs"));
    }

    fn unloading_the_module_deletes_the_file(flavour) needs(own_config) {
        let server = build(flavour).without_coordinator().start();
        hold(&server, "k");
        assert!(journal_of(&server).exists());
        unload(&server);
        assert!(!journal_of(&server).exists());
    }

    fn demotion_deletes_the_file_and_promotion_starts_a_new_one(flavour) needs(own_config, replicaof) {
        let [server, successor] = [(); 2].map(|()| build(flavour).start());
        hold(&server, "stale");
        assert!(journal_of(&server).exists());
        assert_eq!(server.call(("REPLICAOF", "127.0.0.1", successor.port())), "OK");
        hold(&successor, "replicated");
        wait_until("the link", || server.is_linked());
        server.wait_in_sync_with(&successor);
        assert_keeps_none(&server, REPLICA, "a replica keeps no locks in a journal");

        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        wait_until("a journal", || journal_field(&server, "bytes") > 0);
        let server = crash(server);
        assert_pauses_for(&server, 60_000);
        assert_eq!(server.call("EXISTS stale"), 0);
    }

    fn start_as_a_replica_keeps_the_locks_and_the_pause_for_a_promotion(flavour) needs(own_config, replicaof) {
        for (has_aof, restart) in [("no", crash as fn(Server) -> Server), ("yes", Server::restart)] {
            let build = || build(flavour).config("appendonly", has_aof).config("lock.failover-quiet", "0");
            let server = build().start();
            server.call(("LOCK.ACQUIRE", "short", "alice", SHORT));
            let (token, port) = (hold(&server, "long"), server.port());
            let nobody = free_port().to_string();
            let words = ["server.conf", "--replicaof", "127.0.0.1", &nobody];
            let server = build().command_line(&words).dir_of(server.kill()).start_on([port]);
            assert_eq!(journal_field(&server, "restored"), 0);
            let server = restart(server);
            assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
            assert!(renews(&server, "long", "alice", token));
            assert_eq!(server.call("LOCK.ACQUIRE free rival 1").error_code(), Some("QUIET"));
        }
    }

    fn start_as_a_replica_keeps_the_locks_of_a_file_that_asks_for_no_pause(flavour) needs(own_config, replicaof) {
        let server = build(flavour).start();
        let (token, port) = (hold(&server, "k"), server.port());
        let words = ["server.conf", "--replicaof", "127.0.0.1", &free_port().to_string()];
        let server = build(flavour).command_line(&words).dir_of(server.kill()).start_on([port]);
        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        assert!(renews(&server, "k", "alice", token));
    }

    fn first_sync_of_a_replica_drops_the_locks_of_its_previous_run(flavour) needs(own_config, replicaof) {
        let [server, successor] = [(); 2].map(|()| build(flavour).start());
        hold(&server, "stale");
        let port = server.port();
        let server = build(flavour).replica_of(&successor).dir_of(server.kill()).start_on([port]);
        wait_until("the journal to drop the lock", || !is_in_file(&server, "stale"));
        assert_eq!(server.call("REPLICAOF NO ONE"), "OK");
        assert_eq!(server.call("LOCK.RENEW stale alice 1000"), -1);
    }

    fn file_that_another_process_has_locked_is_restored_with_a_pause_and_then_taken_over(flavour) needs(own_config) {
        let server = build(flavour).start();
        let (token, path) = (hold(&server, "before"), journal_of(&server));
        let stopped = server.kill();
        let dead_hosts_lock = lock_file(&path);
        let server = stopped.start();
        assert_pauses_for(&server, 60_000);
        assert_eq!(server.call("EXISTS before"), 1);
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        reports_failure_and_heals(server, "another running server uses it", || drop(dead_hosts_lock), &[("before", token)]);
    }

    fn first_grant_leaves_a_file_that_another_process_has_locked(flavour) needs(own_config) {
        let server = build(flavour).start();
        fs::write(journal_of(&server), "theirs").unwrap();
        let other_servers_lock = lock_file(&journal_of(&server));
        hold(&server, "before");
        assert_eq!(journal_field(&server, "state"), FAILING);
        assert!(is_in_file(&server, "theirs"));
        reports_failure_and_heals(server, "another running server uses it", || drop(other_servers_lock), &[]);
    }

    fn server_with_a_trusted_aof_keeps_no_journal_and_does_not_pause(flavour) needs(own_config) {
        let server = build(flavour).trusted_aof().start();
        let token = server.call(("LOCK.ACQUIRE", "k", "alice", SHORT)).as_int();
        assert_keeps_none(&server, TRUSTED_AOF, "the append-only file has every lock");
        let server = crash(server);
        assert_grants_at_once(&server);
        assert_eq!(server.call(("LOCK.GUARD", "k", token, "INCR", "counter")), 1);

        assert_eq!(server.call("CONFIG SET appendfsync everysec"), "OK");
        hold(&server, "unsynced");
        assert!(is_in_file(&server, "unsynced"));
    }

    fn journal_keeps_the_locks_until_a_new_trusted_aof_has_them(flavour) needs(own_config) {
        let server = build(flavour).trusted_aof().config("appendonly", "no").config("aof-use-rdb-preamble", "yes").config("rdb-key-save-delay", "60000000").start();
        hold(&server, "earlier");
        // Only the second time is there an AOF's folder, and a marker in it.
        for _ in 0..2 {
            for is_on in ["yes", "no"] {
                assert_eq!(server.call(("CONFIG", "SET", "appendonly", is_on)), "OK");
                assert!(is_in_file(&server, "earlier"));
            }
        }
        assert_eq!(server.call("CONFIG SET rdb-key-save-delay 0 appendonly yes"), "OK");
        assert_keeps_none(&server, TRUSTED_AOF, "the append-only file has every lock");
    }

    /// Releases no longer reach the file then, which stays for its header.
    fn locks_leave_the_file_as_soon_as_a_new_trusted_aof_has_them(flavour) needs(own_config, replicaof) {
        let server = build(flavour).trusted_aof().config("appendonly", "no").start();
        let _replica = build(flavour).replica_of(&server).start();
        for _ in 0..3 {
            hold(&server, "earlier");
            assert!(is_in_file(&server, "earlier"));
            assert_eq!(server.call("CONFIG SET appendonly yes"), "OK");
            wait_until("the AOF", || journal_field(&server, "state") == TRUSTED_AOF);
            assert!(!is_in_file(&server, "earlier"));
            assert_eq!(server.call("LOCK.RELEASE earlier alice"), 1);
            assert_eq!(server.call("CONFIG SET appendonly no"), "OK");
        }
    }

    fn votes_of_a_quorum_are_not_in_the_journal(flavour) needs(own_config) {
        let quorum = Quorum::start_all([build(flavour)]);
        let node = &quorum[0];
        let token = take(node, "voter");
        assert!(node.call(("LOCK.QRENEW", "k", "voter", LONG, "TOKEN", token)).as_int() > 0);
        assert!(node.call(("LOCK.QACQUIRE", "shared", "voter", LONG, "SHARED")).error_code().is_none());
        assert_eq!(node.dbsize(), 2);
        hold(node, "plain");
        assert_eq!(journal_field(node, "holds"), 1);
        assert!(is_in_file(node, "plain") && !is_in_file(node, "voter"));
    }

    /// The folder is taken away, since root could write to one without permissions.
    fn folder_that_cannot_be_written_is_reported_until_it_is_back(flavour) needs(own_config) {
        let stopped = build(flavour).start().kill();
        let [folder, away] = ["data", "away"].map(|name| stopped.dir().join(name));
        fs::create_dir(&folder).unwrap();
        let server = build(flavour).config("dir", "data").dir_of(stopped).start();
        fs::rename(&folder, &away).unwrap();
        reports_failure_and_heals(server, "Give the server a writable folder", || fs::rename(away, folder).unwrap(), &[]);
    }

    fn other_file_with_the_journals_name_is_reported_until_it_is_removed(flavour) needs(own_config) {
        let server = build(flavour).start();
        let path = journal_of(&server);
        let stopped = server.kill();
        fs::create_dir(&path).unwrap();
        let server = stopped.start();
        assert_eq!(journal_field(&server, "state"), FAILING);
        assert_pauses_for(&server, 60_000);
        assert_eq!(server.call("LOCK.QUIET END"), "OK");
        reports_failure_and_heals(server, "remove any other file of that name", || fs::remove_dir(path).unwrap(), &[]);
    }
}
