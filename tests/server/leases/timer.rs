//! The Linux-only timer that wakes the server with microsecond precision.

use std::time::Duration;

use testkit::waiters::{LONG, clear, nobody_waits, take, unload, waiter};
use testkit::{Server, Timer, module_path, on_every_server, wait_until};

/// The state of a timer that has fired and been read.
const OVER: Timer = Timer {
    left: Duration::ZERO,
    unread: 0,
};

/// Lets a lease expire while a client waits for the lock, and asserts that the waiter is not granted before the
/// deadline.
fn expire(server: &Server) {
    let mut client = server.raw();
    // Pipeline both requests, so that no round trip delays the second past the end of the 100 ms lease.
    let [held, granted] =
        &client.pipeline(["LOCK.ACQUIRE k a 100", "LOCK.ACQUIRE k b 100000 BLOCK 0"])[..]
    else {
        panic!("not two replies");
    };
    // A token is the time of its grant in microseconds, so the first lease ends 100 ms after `held`. The second grant
    // may fall in that very millisecond, because the server may already expire the key then.
    let deadline = held.as_int() / 1_000 + 100;
    assert!(granted.as_int() >= deadline * 1_000);
    nobody_waits(server);
    assert_eq!(server.call("LOCK.RELEASE k b"), 1);
}

on_every_server! {
    fn waiting_for_expiry_uses_one_system_timer_that_unload_closes(flavour) {
        // Marking a new replica uses the timer too.
        let server = Server::build(flavour).without_follower().start();
        for _ in 0..2 {
            take(&server);
            assert_eq!(server.timers(), [], "nobody waits yet");
            let _waiter = waiter(&server, "b");
            let [timer] = server.timers()[..] else {
                panic!("not just one: {:?}", server.timers());
            };
            let longest = Duration::from_millis(LONG.unsigned_abs() + 1);
            assert!(Duration::ZERO < timer.left && timer.left <= longest, "{timer:?}");
            clear(&server);

            for _ in 0..2 {
                expire(&server);
                wait_until("the timer to have gone off", || server.timers() == [OVER]);
            }
            unload(&server);
            assert_eq!(server.timers(), [], "the module is gone");
            assert_eq!(server.call("PING"), "PONG");
            let path = module_path();
            assert_eq!(server.call(("MODULE", "LOAD", path.to_str().unwrap())), "OK");
        }
    }

    // redis#12474: a delay above 35.8 minutes makes an idle Redis 7.0 spin.
    fn a_distant_deadline_sets_the_timer_to_at_most_30_minutes(flavour) {
        let server = Server::start(flavour);
        assert!(server.call("LOCK.ACQUIRE k a 7200000").as_int() > 0);
        let _waiter = waiter(&server, "b");
        let [timer] = server.timers()[..] else {
            panic!("not just one: {:?}", server.timers());
        };
        let longest = Duration::from_secs(30 * 60);
        assert!(Duration::ZERO < timer.left && timer.left <= longest, "{timer:?}");
    }
}
