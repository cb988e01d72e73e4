//! Jumps of the server's own monotonic clock, which can be a raw processor counter (valkey#4691).

use testkit::quorum_locking::take;
use testkit::waiters::LONG;
use testkit::{Quorum, Server, SetClock, on_every_server, unix_millis, wait_until};

/// Longer than any quiet time, wait or test here.
const JUMP_MS: i64 = 3_600_000;

/// A jump ahead, and then one back.
const OFFSETS_MS: [i64; 2] = [JUMP_MS, 0];

/// Pauses the server until a renewal is overdue, and calls `jump` just before the server resumes.
fn assert_watchdog_survives_a_pause(server: &Server, jump: impl FnOnce()) {
    let mut holder = server.raw();
    holder.call("LOCK.ACQUIRE watched o 4500 WATCHDOG").as_int();
    let deadline = server.deadline("watched");
    let paused = server.pause();
    wait_until("an overdue renewal", || unix_millis() > deadline - 2_900);
    jump();
    drop(paused);
    wait_until("the first lease to end", || unix_millis() > deadline + 1);
    assert!(server.call("LOCK.ACQUIRE watched rival 1000").is_nil());
}

/// Undoes a step back. Under Valgrind a server is stopped with `SIGTERM`, on which only its cron acts.
fn resume_cron(clock: &SetClock) {
    clock.set_server_monotonic_ahead(JUMP_MS);
}

on_every_server! {
    fn counter_jump_neither_shortens_nor_extends_the_quiet_time(flavour) needs(own_config) {
        let clock = SetClock::new();
        let server = Server::build(flavour).without_follower().clock(&clock).config("lock.max-ttl", "600000").start();
        let quiet_ms = || server.info_number("lock", "lock_quiet_ms");
        for offset in OFFSETS_MS {
            let before = quiet_ms();
            clock.set_server_monotonic_ahead(offset);
            assert_eq!(server.call("LOCK.ACQUIRE k o 1000").error_code(), Some("QUIET"));
            assert!((300_000..=before).contains(&quiet_ms()), "{offset}");
        }
        resume_cron(&clock);
    }

    fn watchdog_keeps_renewing_after_a_counter_jump(flavour) needs(own_config) {
        let clock = SetClock::new();
        let server = Server::build(flavour).without_follower().clock(&clock).start();
        let mut holder = server.raw();
        let token = holder.call("LOCK.ACQUIRE k o 3000 WATCHDOG").as_int();
        for offset in OFFSETS_MS {
            clock.set_server_monotonic_ahead(offset);
            // Send nothing meanwhile, so that only the module's timer can wake the server.
            let deadline = server.deadline("k");
            wait_until("the present lease to end", || unix_millis() > deadline + 1);
            assert!(server.call("LOCK.ACQUIRE k rival 1000").is_nil(), "{offset}");
        }
        assert_eq!(*holder.call("LOCK.INFO k").field("token"), token);
        resume_cron(&clock);
    }

    /// As when a virtual machine is migrated: the server wakes up with the timers of both modules due.
    fn watchdog_survives_a_step_back_during_a_pause_beside_the_coordinator(flavour) needs(own_config) {
        let clock = SetClock::new();
        let quorum = Quorum::start_all([Server::build(flavour).without_follower().aof().clock(&clock)]);
        let server = &quorum[0];
        clock.set_server_monotonic_ahead(JUMP_MS);
        take(server, "o");
        let mut waiter = server.raw();
        waiter.send(("LOCK.QACQUIRE", "k", "w", LONG, "BLOCK", JUMP_MS));
        server.wait_for_blocked(1);
        assert_watchdog_survives_a_pause(server, || clock.set_server_monotonic_ahead(0));
        resume_cron(&clock);
    }

    fn watchdog_survives_a_counter_reset_during_a_pause(flavour) needs(own_config) {
        let clock = SetClock::new();
        let server = Server::build(flavour).without_follower().clock(&clock).start();
        assert_watchdog_survives_a_pause(&server, || clock.reset_server_monotonic());
        resume_cron(&clock);
    }

    /// The slow command runs in the same turn of the event loop, between the `timerfd` and the server's timers.
    fn watchdog_survives_a_step_back_just_after_its_timerfd_has_fired(flavour) needs(own_config) {
        let clock = SetClock::new();
        let server = Server::build(flavour).without_follower().clock(&clock).start();
        clock.set_server_monotonic_ahead(JUMP_MS);
        let mut holder = server.raw();
        holder.call("LOCK.ACQUIRE k o 6000 WATCHDOG").as_int();
        let deadline = server.deadline("k");
        let paused = server.pause();
        wait_until("an overdue renewal", || unix_millis() > deadline - 3_900);
        holder.send("DEBUG SLEEP 1");
        drop(paused);
        wait_until("the middle of the slow command", || unix_millis() > deadline - 3_400);
        clock.set_server_monotonic_ahead(0);
        assert_eq!(holder.read(), "OK");
        wait_until("the first lease to end", || unix_millis() > deadline + 1);
        assert!(server.call("LOCK.ACQUIRE k rival 1000").is_nil());
        resume_cron(&clock);
    }

    fn counter_jump_does_not_end_a_wait_at_the_coordinator(flavour) needs(own_config) {
        let clock = SetClock::new();
        let quorum = Quorum::start_all([Server::build(flavour).without_follower().aof().clock(&clock)]);
        let token = take(&quorum[0], "o");
        let mut waiter = quorum[0].raw();
        waiter.send(("LOCK.QACQUIRE", "k", "w", LONG, "BLOCK", JUMP_MS / 2));
        quorum[0].wait_for_blocked(1);
        for offset in OFFSETS_MS {
            clock.set_server_monotonic_ahead(offset);
            // This timeout shows that the coordinator's timer has fired since the jump.
            assert!(quorum[0].call(("LOCK.QACQUIRE", "k", "x", LONG, "BLOCK", 200)).is_nil());
            assert!(!waiter.has_reply(), "{offset}");
        }
        assert_eq!(quorum[0].call("LOCK.QRELEASE k o"), 1);
        assert!(waiter.read().items()[0].as_int() > token);
        resume_cron(&clock);
    }
}
