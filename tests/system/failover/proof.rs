//! Tests of `LOCK.QUIET PROOF`, with which a demoted primary shows that its successor has every lock. The proof may end
//! the successor's quiet time (its pause in grants) only if no lock was lost.

use std::{env, fs, thread};

use testkit::{
    Flavour, Proxy, Reply, Server, ServerBuilder, SetClock, on_every_server, wait_for, wait_until,
};

/// A primary and two replicas. `new` replicates through `link`.
struct Trio {
    old: Server,
    new: Server,
    third: Server,
    link: Proxy,
}

impl Trio {
    fn start(flavour: Flavour) -> Self {
        Self::of(protected(flavour), protected(flavour))
    }

    fn of(old: ServerBuilder, new: ServerBuilder) -> Self {
        let old = old.start().into_new_node();
        let link = Proxy::start();
        link.lead_to(old.port());
        let new = new.start();
        ok(&new, &format!("REPLICAOF 127.0.0.1 {}", link.port()));
        let third = protected(old.flavour()).replica_of(&old).start();
        wait_until("both replicas", || {
            old.info_number("replication", "min_slaves_good_slaves") == 2
        });
        acquire(&old, "held");
        new.wait_in_sync_with(&old);
        third.wait_in_sync_with(&old);
        Self {
            old,
            new,
            third,
            link,
        }
    }

    /// Acquires a lock on `old` while replication to `new` is held back, so that `new` lacks the lock.
    fn lose_a_grant(&self) {
        self.link.hold_back_from(self.new.port());
        acquire(&self.old, "lost");
    }
}

fn protected(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .config("lock.max-ttl", "600000")
        .config("min-replicas-to-write", "1")
}

fn ok(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

fn acquire(server: &Server, key: &str) -> i64 {
    server
        .call(format!("LOCK.ACQUIRE {key} a 600000 BLOCK 0"))
        .as_int()
}

fn follow(replica: &Server, primary: &Server) {
    ok(replica, &format!("REPLICAOF 127.0.0.1 {}", primary.port()));
}

fn fail_over(old: &Server, new: &Server, options: &str) {
    let command = format!("FAILOVER TO 127.0.0.1 {}{options}", new.port());
    wait_until("the replica to be online", || old.call(&command) == "OK");
    wait_until("the roles to change", || {
        let info = old.info("replication");
        info["master_failover_state"] == "no-failover" && info["role"] == "slave" && old.is_linked()
    });
}

/// Fetches a proof from `old` and presents it to `new`. Returns the first error, or `OK`.
fn carry_once(old: &Server, new: &Server) -> Reply {
    match old.call("LOCK.QUIET PROOF") {
        error @ Reply::Error(_) => error,
        proof => new.call(("LOCK.QUIET", "END", "PROOF", proof.as_text())),
    }
}

fn carry(old: &Server, new: &Server) -> Reply {
    wait_for("a final reply", || {
        Some(carry_once(old, new))
            .filter(|reply| !matches!(reply.error_code(), Some("TRYAGAIN" | "LOADING")))
    })
}

fn assert_quiet(server: &Server) {
    let reply = super::site::ask(server, "LOCK.ACQUIRE lost b 1000");
    assert_eq!(reply.error_code(), Some("QUIET"), "{reply:?}");
}

fn assert_refused(reply: &Reply, why: &str) {
    assert_eq!(reply.error_code(), Some("NOPROOF"), "{reply:?}");
    assert!(reply.as_text().contains(why), "{reply:?}");
}

/// Waits until the server reports why it is not granting locks: as the code `number` in `INFO`, and as `text` in
/// `LOCK.DOCTOR` and the log.
fn wait_for_reason(server: &Server, number: u64, text: &str) {
    wait_until(text, || {
        server.info_number("lock", "lock_quiet_reason") == number
            && format!("{:?}", server.call("LOCK.DOCTOR")).contains(text)
            && server.log().contains(text)
    });
}

/// Runs `test` once, or `REDIS_LOCK_FAILOVERS` times on two threads.
fn repeat(test: impl Fn() + Sync) {
    let runs: usize =
        env::var("REDIS_LOCK_FAILOVERS").map_or(1, |runs| runs.parse().expect("a number"));
    thread::scope(|scope| {
        scope.spawn(|| (0..runs / 2).for_each(|_| test()));
        (runs / 2..runs).for_each(|_| test());
    });
}

on_every_server! {
    fn proof_that_failover_lost_no_lock_ends_the_quiet_time_and_tokens_keep_rising(flavour) needs(replicaof, plaintext) {
        let clock = SetClock::new();
        clock.set_ahead(9_000);
        let Trio { old, new, .. } = &Trio::of(protected(flavour).clock(&clock), protected(flavour));
        let last = acquire(old, "released");
        assert_eq!(old.call("LOCK.RELEASE released a"), 1);
        clock.set_ahead(0);
        fail_over(old, new, "");
        wait_for_reason(new, 2, "LOCK.QUIET END PROOF");
        let mut waiter = new.raw();
        waiter.send("LOCK.ACQUIRE released b 600000 BLOCK 0");
        new.wait_for_blocked(1);
        assert_eq!(carry(old, new), "OK");
        assert!(waiter.read().as_int() > last);
        assert!(new.call("LOCK.ACQUIRE held b 1000").is_nil());
        assert_eq!(carry(old, new), "OK");
        assert_eq!(new.info_number("lock", "lock_quiet_reason"), 0);
        assert!(new.log().contains("accepted the old primary's proof"));
    }

    fn lock_quiet_end_proof_command_gets_tryagain_until_min_replicas_to_write_is_met(flavour) needs(replicaof, plaintext) {
        let Trio { old, new, third, .. } = &Trio::start(flavour);
        ok(new, "CONFIG SET min-replicas-to-write 2");
        fail_over(old, new, "");
        assert_eq!(carry_once(old, new).error_code(), Some("TRYAGAIN"));
        wait_for_reason(new, 3, "starts once min-replicas-to-write is met");
        follow(third, new);
        assert_eq!(carry(old, new), "OK");
        assert!(acquire(new, "other") > 0);
    }

    fn quiet_command_with_invalid_arguments_fails_and_keeps_quiet_time(flavour) needs(replicaof, plaintext) {
        let server = Server::build(flavour).config("lock.max-ttl", "600000").start();
        for arguments in ["END PROOF", "END PROOF p1:x", "END NOW x", "END PROOF x y", "PROOF x", "BEGIN"] {
            assert_eq!(server.call(format!("LOCK.QUIET {arguments}")).error_code(), Some("ERR"), "{arguments}");
        }
        assert_eq!(server.call(("LOCK.QUIET", "END", "PROOF", "")).error_code(), Some("ERR"));
        assert_refused(&server.call("LOCK.QUIET PROOF"), "no proof here");
        wait_for_reason(&server, 1, "it was started");
        assert_quiet(&server);
    }

    fn stays_quiet_after_a_forced_failover_that_lost_a_grant(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let trio = Trio::start(flavour);
            trio.lose_a_grant();
            fail_over(&trio.old, &trio.new, " FORCE TIMEOUT 10");
            assert_refused(&carry(&trio.old, &trio.new), "lacks the last");
            assert_quiet(&trio.new);
            wait_for_reason(&trio.new, 2, "lacks the last");
        });
    }

    fn stays_quiet_after_the_promotion_of_a_lagging_replica(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let trio = Trio::start(flavour);
            trio.lose_a_grant();
            ok(&trio.new, "REPLICAOF NO ONE");
            follow(&trio.old, &trio.new);
            follow(&trio.third, &trio.new);
            assert_refused(&carry(&trio.old, &trio.new), "lacks the last");
            assert_quiet(&trio.new);
        });
    }

    /// After a planned failover, the new primary grants a lock, crashes, and is restored from a backup that lacks that
    /// lock. It then gets the old primary's `LOCK.QUIET PROOF`, which normally ends the pause in grants if no write of
    /// the old primary is missing. None is missing here, yet a lock was lost, so the proof must be rejected.
    fn stays_quiet_after_a_restored_backup(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let Trio { old, new, third, link: _link } = Trio::start(flavour);
            ok(&new, "SAVE");
            let backup = fs::read(new.dir().join("dump.rdb")).unwrap();
            fail_over(&old, &new, "");
            assert_eq!(carry(&old, &new), "OK");
            acquire(&new, "lost");
            let stopped = super::site::kill_and_lose_journal(new);
            fs::write(stopped.dir().join("dump.rdb"), backup).unwrap();
            let new = stopped.start();
            follow(&third, &new);
            assert_eq!(new.call("EXISTS held lost"), 1);
            assert_refused(&carry(&old, &new), "had not synced with a primary");
            assert_quiet(&new);
        });
    }

    fn stays_quiet_after_a_failover_during_a_quiet_time(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let trio = Trio::start(flavour);
            trio.lose_a_grant();
            ok(&trio.new, "REPLICAOF NO ONE");
            follow(&trio.third, &trio.new);
            fail_over(&trio.new, &trio.third, "");
            assert_refused(&carry(&trio.new, &trio.third), "in a quiet time when it was demoted");
            assert_quiet(&trio.third);
        });
    }

    fn stays_quiet_after_a_restart_of_the_old_primary(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let trio = Trio::start(flavour);
            fail_over(&trio.old, &trio.new, "");
            ok(&trio.old, "SAVE");
            let old = trio.old.kill().start();
            follow(&old, &trio.new);
            assert_eq!(carry(&old, &trio.new).error_code(), Some("NOPROOF"));
            assert_quiet(&trio.new);
        });
    }

    fn stays_quiet_with_the_proof_of_an_earlier_failover(flavour) needs(replicaof, plaintext) {
        repeat(|| {
            let Trio { old, new, .. } = &Trio::start(flavour);
            fail_over(old, new, "");
            let earlier = old.call("LOCK.QUIET PROOF");
            assert_eq!(carry(old, new), "OK");
            fail_over(new, old, "");
            assert_eq!(carry(new, old), "OK");
            fail_over(old, new, "");
            assert_refused(&new.call(("LOCK.QUIET", "END", "PROOF", earlier.as_text())), "another failover");
            assert_quiet(new);
        });
    }

    fn stays_quiet_if_new_primarys_clock_is_ahead(flavour) needs(replicaof, plaintext) {
        let clock = SetClock::new();
        clock.set_ahead(5_000);
        repeat(|| {
            let Trio { old, new, .. } = &Trio::of(protected(flavour), protected(flavour).clock(&clock));
            fail_over(old, new, "");
            wait_until("a refusal that names the clocks", || {
                let reply = carry_once(old, new);
                assert_eq!(reply.error_code(), Some("TRYAGAIN"), "{reply:?}");
                reply.as_text().contains("clocks differ")
            });
            assert_quiet(new);
        });
    }

    /// A primary grants a lock and is demoted with `REPLICAOF` in the same transaction. That grant is neither
    /// replicated nor counted in the replication offset, so the new primary looks up to date although it lacks the
    /// lock. `LOCK.QUIET PROOF`, which certifies that no lock was lost, must therefore fail, and the new primary must
    /// keep grants paused.
    fn lock_quiet_proof_command_fails_if_the_primary_was_demoted_inside_a_transaction(flavour) needs(replicaof, plaintext) {
        let Trio { old, new, .. } = &Trio::start(flavour);
        ok(new, "REPLICAOF NO ONE");
        let demote = format!("REPLICAOF 127.0.0.1 {}", new.port());
        old.raw().pipeline(["MULTI", "LOCK.ACQUIRE lost a 600000", &demote, "EXEC"]);
        assert_refused(&carry(old, new), "inside MULTI");
        assert_quiet(new);
    }
}
