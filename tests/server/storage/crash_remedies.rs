//! The manual's remedies for two limits after a crash: a torn transaction in the AOF, and a forgotten `REQID`.

use std::fs::File;

use testkit::waiters::LONG;
use testkit::{Flavour, Server, on_every_server, wait_until};

fn start(flavour: Flavour) -> Server {
    Server::build(flavour).without_follower().aof().start()
}

/// Restarts a server from an AOF that ends in the middle of a transaction, as after a power cut. Then takes a lock and
/// writes a key, and returns the lock's token too.
fn write_after_torn_transaction(flavour: Flavour) -> (Server, i64) {
    let server = start(flavour);
    assert_eq!(server.call("SET old 1"), "OK");
    server
        .raw()
        .pipeline(["MULTI", "SET first 1", "SET second 1", "EXEC"]);
    let stopped = server.kill();
    let path = stopped
        .dir()
        .join("appendonlydir/appendonly.aof.1.incr.aof");
    let aof = File::options().write(true).open(path).unwrap();
    aof.set_len(aof.metadata().unwrap().len() - 20).unwrap();

    let server = stopped.start();
    assert!(
        server.log().contains("Truncating the AOF"),
        "{}",
        server.log()
    );
    let token = server.call(("LOCK.ACQUIRE", "k", "alice", LONG)).as_int();
    assert_eq!(server.call("SET new 1"), "OK");
    (server, token)
}

/// The number that `owners` of `LOCK.INFO` shows for alice.
fn hold_count(server: &Server) -> i64 {
    server
        .call("LOCK.INFO k")
        .field("owners")
        .field("alice")
        .as_int()
}

/// Enters a lock twice, and crashes the server before or after it has run the inner release. Returns the restarted
/// server and that release.
fn crash_during_inner_release(flavour: Flavour, has_run: bool) -> (Server, String) {
    let server = start(flavour);
    let token = server
        .call(("LOCK.RACQUIRE", "k", "alice", LONG, "REQID", "outer"))
        .as_int();
    assert_eq!(
        server.call(("LOCK.RACQUIRE", "k", "alice", LONG, "REQID", "inner")),
        token
    );
    let release = format!("LOCK.RELEASE k alice TOKEN {token} REQID leave-inner");
    if has_run {
        assert_eq!(server.call(&release), 1);
    }
    (server.kill().start(), release)
}

on_every_server! {
    /// Follows "One server" in docs/operate/failures.md.
    fn bgrewriteaof_after_a_torn_transaction_keeps_later_writes(flavour) needs(own_config) {
        let (server, token) = write_after_torn_transaction(flavour);
        assert_eq!(server.call("BGREWRITEAOF").error_code(), None);
        wait_until("the rewrite", || {
            let fields = server.info("persistence");
            fields["aof_rewrite_in_progress"] == "0"
                && fields["aof_rewrite_scheduled"] == "0"
                && fields["aof_last_bgrewrite_status"] == "ok"
        });
        let server = server.restart();
        assert_eq!(*server.call("LOCK.INFO k").field("token"), token);
        assert_eq!(server.call("EXISTS old new"), 2);
        assert_eq!(server.call("EXISTS first second"), 0);
    }

    /// The reason for that remedy (valkey#4342).
    fn restart_after_a_torn_transaction_discards_later_writes_before_valkey_9_1_2(flavour) needs(own_config) {
        let server = write_after_torn_transaction(flavour).0.restart();
        let kept = if flavour.at_least("valkey-9.1.2") { 2 } else { 0 };
        assert_eq!(server.call("EXISTS k new"), kept);
    }

    /// Follows `LOCK.RELEASE` in docs/reference/commands.md.
    fn release_that_is_resent_only_if_lock_info_still_counts_it_keeps_the_outer_hold(flavour) needs(own_config) {
        for has_run in [false, true] {
            let (server, release) = crash_during_inner_release(flavour, has_run);
            if hold_count(&server) == 2 {
                assert_eq!(server.call(&release), 1);
            }
            assert_eq!(hold_count(&server), 1, "{has_run}");
            assert!(server.call("LOCK.ACQUIRE k bob 1000").is_nil(), "{has_run}");
        }
    }

    /// The reason for that remedy.
    fn release_that_is_resent_after_a_restart_ends_the_outer_hold(flavour) needs(own_config) {
        let (server, release) = crash_during_inner_release(flavour, true);
        assert_eq!(server.call(&release), 1);
        assert!(server.call("LOCK.ACQUIRE k bob 1000").as_int() > 0);
    }
}
