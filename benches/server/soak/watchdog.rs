//! The watchdog, for long.
//!
//! - Cycles of clients that acquire with `WATCHDOG`, or wait for such a lock, and are killed or hang
//!   up. Afterwards nothing is left of them, and memory is as it was after the first tenth.
//! - The CPU time that 10,000 watched locks cost over half a minute, beside the same server with
//!   none.
//! - A client that holds a lock with a ttl of 2 s for a minute and then dies: how long the next one
//!   waits for it.

use crate::scale::{SMOKE, sized};
use crate::{at_rest, figure, leave, start};
use std::thread;
use std::time::{Duration, Instant};
use testkit::{Flavour, Raw, Server, wait_until};

/// Cycles unless told otherwise.
pub(crate) const CYCLES: usize = sized(1_000_000, 20);
/// Connections at a time: half of them hold, half of them wait.
const BATCH: usize = sized(400, 20);
/// The ttl of the locks of the cycles, in milliseconds. A server that is busy for that long closes the connections.
const BRIEF: u64 = sized(200, 1_000);
/// Memory that may come and go by itself, in bytes: less than the smallest leak of one cycle in a
/// hundred.
const NOISE: u64 = 128 * 1024;
/// Locks that are watched to see what that costs, their ttl, and for how long.
const WATCHED: usize = sized(10_000, 10);
const WATCHED_TTL: u64 = 10_000;
const OBSERVED: Duration = sized(Duration::from_secs(30), Duration::from_millis(50));
/// The lock that is held for long.
const HELD_TTL: u64 = 2_000;
const HELD: Duration = sized(Duration::from_secs(60), Duration::from_millis(50));

/// All of it.
pub(crate) fn run(flavour: Flavour, cycles: usize) {
    soak(flavour, cycles);
    cost_of_watching(flavour);
    long_hold(flavour);
}

/// Acquires, waits and kills, `cycles` times.
fn soak(flavour: Flavour, cycles: usize) {
    let server = start(flavour);
    let start = Instant::now();
    let mut done = 0;
    let mut memory = None;
    let mut reported = 0;
    while done < cycles {
        batch(&server, done);
        done += BATCH;
        if memory.is_none() && done >= cycles / 10 {
            memory = Some(at_rest(&server).used);
        }
        if done * 10 / cycles > reported {
            reported = done * 10 / cycles;
            let seconds = start.elapsed().as_secs();
            println!("  {done:>9} cycles after {seconds} s");
        }
    }
    let (before, after) = (memory.unwrap(), at_rest(&server).used);
    let [grants, handovers, expiries, lost] =
        ["grants", "handovers", "expiries_with_waiters", "lost"].map(|name| figure(&server, name));
    println!(
        "  {done} cycles: {grants} grants, {handovers} hand-overs, {expiries} after expiry, {lost} \
         lost; tables empty; used_memory after a tenth {before}, at the end {after}"
    );
    assert!(SMOKE || after <= before + NOISE, "memory grows");
    // The server refuses that as long as a timer or a blocked client is left.
    wait_until("the module to be unloaded", || {
        server.call("MODULE UNLOAD lock") == "OK"
    });
}

/// One round of [`BATCH`] connections: half of them acquire, the others wait for them. All holders
/// go at once, by turns killed and hung up; their locks pass on when the leases have expired; and
/// then those go who waited.
fn batch(server: &Server, round: usize) {
    let connect = || (0..BATCH / 2).map(|_| server.raw()).collect::<Vec<_>>();
    let send = |clients: &mut [Raw], rest: &str| {
        for (number, client) in clients.iter_mut().enumerate() {
            let acquire = format!("LOCK.ACQUIRE {round}:{number} {rest}");
            client.send_all(["CLIENT ID", &acquire]);
        }
        clients
            .iter_mut()
            .map(|client| client.read().as_int())
            .collect::<Vec<_>>()
    };
    let (mut holders, mut waiters) = (connect(), connect());
    let holder_ids = send(&mut holders, &format!("o {BRIEF} WATCHDOG"));
    for holder in &mut holders {
        assert!(holder.read().as_int() > 0);
    }
    let waiter_ids = send(&mut waiters, &format!("w {BRIEF} BLOCK 0 WATCHDOG"));
    leave(server, holders, &holder_ids);
    for waiter in &mut waiters {
        assert!(waiter.read().as_int() > 0);
    }
    leave(server, waiters, &waiter_ids);
}

/// What watching costs, as a share of one core.
fn cost_of_watching(flavour: Flavour) {
    let server = start(flavour);
    let idle = cpu_share(&server);
    let mut client = server.raw();
    let acquire = |n| format!("LOCK.ACQUIRE watched:{n} o {WATCHED_TTL} WATCHDOG");
    client.pipeline((0..WATCHED).map(acquire));
    let before = figure(&server, "watchdog_renewals");
    let busy = cpu_share(&server);
    let renewals = figure(&server, "watchdog_renewals") - before;
    assert_eq!(figure(&server, "lost"), 0);
    println!(
        "  {WATCHED} watched locks of ttl {WATCHED_TTL}: {renewals} renewals in {OBSERVED:?}, CPU \
         {:.2} % of one core, idle {:.2} %, so watching costs {:.2} %",
        busy * 100.0,
        idle * 100.0,
        (busy - idle) * 100.0
    );
}

/// The CPU time that the server uses in [`OBSERVED`], as a share of that.
fn cpu_share(server: &Server) -> f64 {
    let used = || {
        let cpu = server.info("cpu");
        let seconds = |field: &str| cpu[field].parse::<f64>().unwrap();
        seconds("used_cpu_user") + seconds("used_cpu_sys")
    };
    let (start, before) = (Instant::now(), used());
    thread::sleep(OBSERVED);
    (used() - before) / start.elapsed().as_secs_f64()
}

/// A client that sleeps and then dies.
fn long_hold(flavour: Flavour) {
    let server = start(flavour);
    let (mut holder, mut next) = (server.raw(), server.raw());
    let acquire = format!("LOCK.ACQUIRE k o {HELD_TTL} WATCHDOG");
    let token = holder.call(acquire).as_int();
    next.send(format!("LOCK.ACQUIRE k w {HELD_TTL} BLOCK 0"));
    thread::sleep(HELD);
    assert!(!next.has_reply(), "the lock was lost");
    assert_eq!(*server.call("LOCK.INFO k").field("token"), token);
    let start = Instant::now();
    holder.close();
    assert!(next.read().as_int() > token);
    let took = start.elapsed();
    println!(
        "  held for {HELD:?} with ttl {HELD_TTL}; the next holder had it {took:.1?} after the end"
    );
    assert!(
        SMOKE || took <= Duration::from_millis(HELD_TTL + 50),
        "too late"
    );
}
