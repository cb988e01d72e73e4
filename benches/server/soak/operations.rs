//! Runs a mix of lock operations, and samples the server's memory `SAMPLES` times along the way.
//!
//! Each sample is appended to the file named by `REDIS_LOCK_RESULTS`, if set.

use std::env;
use std::fs::File;
use std::io::Write;
use std::time::Instant;

use crate::scale::{SMOKE, sized};
use crate::{Memory, at_rest, figure, leave, start};
use testkit::{Flavour, Raw, Server, wait_until};

/// The default number of operations.
pub(crate) const OPERATIONS: usize = sized(10_000_000, 1);
/// Uncontended locks per round.
const LOCKS: usize = 500;
/// The number of contended locks per round for each outcome of a wait: hand-over, expiry, timeout and disconnect.
const WAITED_FOR: usize = 25;
/// Locks per round that are never released.
const ABANDONED: usize = 2_000;
/// `WATCHDOG` locks per round.
const WATCHED: usize = 25;
/// A ttl that outlasts a round, in milliseconds. A lease of `BRIEF` milliseconds expires during the round.
const LONG: u64 = 60_000;
const BRIEF: u64 = 5;
/// How much `used_memory` may vary over the second half of the run, in bytes. In a run of ten million operations, this
/// allows a leak of one byte per 100 operations.
const FLAT: u64 = 50_000;
/// The allowed growth of resident memory over the second half of the run, in bytes. Resident memory fluctuates by whole
/// pages, so `run` splits the samples into an early and a late group, and compares the minimum of each.
const FLAT_RESIDENT: u64 = 1024 * 1024;
/// The number of memory samples.
const SAMPLES: usize = sized(10, 2);

/// Counts of how waits ended.
#[derive(Default)]
struct Waits {
    handed_over: usize,
    expired: usize,
    timed_out: usize,
    killed: usize,
}

/// Runs at least `operations` operations. In a release build, asserts the memory limits `FLAT` and `FLAT_RESIDENT`.
pub(crate) fn run(flavour: Flavour, operations: usize) {
    let server = start(flavour);
    let begin = Instant::now();
    let (mut done, mut round) = (0, 0);
    let mut waits = Waits::default();
    let mut samples: Vec<Memory> = Vec::new();
    while samples.len() < SAMPLES {
        done += uncontended(&server, round) + contended(&server, round, &mut waits);
        done += watched(&server, round) + abandoned(&server, round);
        round += 1;
        if done * SAMPLES >= operations * (samples.len() + 1) {
            let memory = at_rest(&server);
            samples.push(memory);
            report(&server, done, &waits, memory, begin);
        }
    }
    // Cross-check the module's own counters.
    assert_eq!(figure(&server, "timeouts"), waits.timed_out as u64);
    assert!(figure(&server, "handovers") >= waits.handed_over as u64);

    let half = &samples[SAMPLES / 2 - 1..];
    let used = || half.iter().map(|memory| memory.used);
    let used = used().max().unwrap() - used().min().unwrap();
    let (middle, end) = half.split_at(half.len() / 2);
    let [middle, end] = [middle, end].map(|samples| {
        let resident = samples.iter().map(|memory| memory.resident);
        resident.min().unwrap()
    });
    let resident = end.saturating_sub(middle);
    println!("  second half: used_memory within {used} bytes, resident {resident} bytes more");
    assert!(SMOKE || used <= FLAT, "used_memory is not flat");
    assert!(SMOKE || resident <= FLAT_RESIDENT, "resident memory grows");
    // Unloading fails if a timer or a blocked client has leaked.
    wait_until("the module to be unloaded", || {
        server.call("MODULE UNLOAD lock") == "OK"
    });
}

/// Prints the progress. If `REDIS_LOCK_RESULTS` is set, also appends it to that file.
fn report(server: &Server, done: usize, waits: &Waits, memory: Memory, begin: Instant) {
    let Memory { used, resident } = memory;
    let Waits {
        handed_over,
        expired,
        timed_out,
        killed,
    } = waits;
    println!(
        "  {done:>9} operations after {:>4} s; waits: {handed_over} handed over, {expired} expired, \
         {timed_out} timed out, {killed} killed; used_memory {used}, resident {resident}",
        begin.elapsed().as_secs()
    );
    if let Ok(path) = env::var("REDIS_LOCK_RESULTS") {
        let file = File::options().create(true).append(true).open(path);
        writeln!(
            file.expect("the file that REDIS_LOCK_RESULTS names"),
            "{}\t{done}\t{handed_over}\t{expired}\t{timed_out}\t{killed}\t{used}\t{resident}",
            server.flavour().name()
        )
        .expect("a row of results");
    }
}

/// Acquires, renews, re-enters, shares and releases locks without waiters. Returns the number of operations.
fn uncontended(server: &Server, round: usize) -> usize {
    let commands: Vec<String> = (0..LOCKS)
        .flat_map(|number| {
            let key = format!("{round}:{number}");
            // Vary the length of the owner.
            let owner = "o".repeat(1 + (round + number) % 64);
            [
                format!("LOCK.ACQUIRE {key} {owner} {LONG} REQID {round}"),
                format!("LOCK.ACQUIRE {key} x {LONG}"),
                format!("LOCK.RENEW {key} {owner} {LONG}"),
                format!("LOCK.RACQUIRE {key} {owner} {LONG}"),
                format!("LOCK.RELEASE {key} {owner}"),
                format!("LOCK.RELEASE {key} {owner}"),
                format!("LOCK.ACQUIRE {key} {owner} {LONG} SHARED"),
                format!("LOCK.ACQUIRE {key} x {LONG} LIMIT 2"),
                format!("LOCK.RELEASE {key} x"),
                format!("LOCK.RELEASE {key} {owner}"),
            ]
        })
        .collect();
    let replies = server.raw().pipeline(&commands);
    for (command, replies) in commands.chunks(10).zip(replies.chunks(10)) {
        let nils = replies.iter().filter(|reply| reply.is_nil()).count();
        assert!(nils == 1 && replies[1].is_nil(), "{command:?}: {replies:?}");
        assert!(
            replies.iter().all(|reply| reply.error_code().is_none()),
            "{replies:?}"
        );
    }
    commands.len()
}

/// Acquires exclusive and shared locks, and leaves them to expire. Returns the number of operations.
fn abandoned(server: &Server, round: usize) -> usize {
    let requests = (0..ABANDONED).map(|number| {
        let mode = ["", " SHARED"][number % 2];
        format!("LOCK.ACQUIRE abandoned:{round}:{number} h {BRIEF}{mode}")
    });
    assert!(
        server
            .raw()
            .pipeline(requests)
            .iter()
            .all(|reply| reply.as_int() > 0)
    );
    // Few other locks are held now.
    let holds = figure(server, "journal_holds");
    assert!(
        holds <= 2 * ABANDONED as u64 + 5_000,
        "{holds} holds in the journal"
    );
    ABANDONED
}

/// Acquires locks with `WATCHDOG`, closes the holders' connections, and then releases the locks from another
/// connection. Returns the number of operations.
fn watched(server: &Server, round: usize) -> usize {
    let keys = || (0..WATCHED).map(|number| format!("watched:{round}:{number}"));
    let (ids, holders): (Vec<i64>, Vec<Raw>) = keys()
        .map(|key| {
            let mut client = server.raw();
            let granted = client.call(format!("LOCK.ACQUIRE {key} h {LONG} WATCHDOG"));
            assert!(granted.as_int() > 0);
            (client.call("CLIENT ID").as_int(), client)
        })
        .unzip();
    leave(server, holders, &ids);
    wait_until("the watches to end", || figure(server, "watchdogs") == 0);
    let releases = keys().map(|key| format!("LOCK.RELEASE {key} h"));
    let replies = server.raw().pipeline(releases);
    assert!(replies.iter().all(|reply| *reply == 1));
    2 * WATCHED
}

/// Runs waits that end by a release, an expiry, a timeout and a disconnect. Returns the number of operations.
fn contended(server: &Server, round: usize, waits: &mut Waits) -> usize {
    let keys =
        |kind: &'static str| (0..WAITED_FOR).map(move |number| format!("{kind}:{round}:{number}"));
    let mut main = server.raw();
    let mut take = |kind, ttl: u64| {
        let replies = main.pipeline(keys(kind).map(|key| format!("LOCK.ACQUIRE {key} h {ttl}")));
        assert!(replies.iter().all(|reply| reply.as_int() > 0));
    };
    for kind in ["passed", "late", "killed"] {
        take(kind, LONG);
    }
    take("expired", BRIEF);
    let wait = |kind, block: u64| -> Vec<Raw> {
        keys(kind)
            .map(|key| {
                let mut client = server.raw();
                let request = format!("LOCK.ACQUIRE {key} w {LONG} BLOCK {block}");
                client.send_all(["CLIENT ID", &request]);
                client
            })
            .collect()
    };
    let ids = |clients: &mut [Raw]| -> Vec<i64> {
        clients
            .iter_mut()
            .map(|client| client.read().as_int())
            .collect()
    };
    let (mut passed, mut late) = (wait("passed", 0), wait("late", 1));
    let (mut expired, mut killed) = (wait("expired", 0), wait("killed", 0));
    let killed_ids = ids(&mut killed);
    for clients in [&mut passed, &mut late, &mut expired] {
        ids(clients);
    }
    wait_until("those who wait for long to wait", || {
        figure(server, "waiters") >= 2 * WAITED_FOR as u64
    });
    leave(server, killed, &killed_ids);
    let release = |main: &mut Raw, kind, owner: &str| {
        let releases = keys(kind).map(|key| format!("LOCK.RELEASE {key} {owner}"));
        assert!(
            main.pipeline(releases).iter().all(|reply| *reply == 1),
            "{kind}"
        );
    };
    release(&mut main, "passed", "h");
    for client in passed.iter_mut().chain(&mut expired) {
        assert!(client.read().as_int() > 0);
    }
    for client in &mut late {
        assert!(client.read().is_nil());
    }
    wait_until("those who hung up to be gone", || {
        figure(server, "waiters") == 0
    });
    for (kind, owner) in [
        ("passed", "w"),
        ("expired", "w"),
        ("late", "h"),
        ("killed", "h"),
    ] {
        release(&mut main, kind, owner);
    }
    waits.handed_over += WAITED_FOR;
    waits.expired += WAITED_FOR;
    waits.timed_out += WAITED_FOR;
    waits.killed += WAITED_FOR;
    // Each of the four kinds of key takes an acquire, a wait and a release. A `passed` key takes one more release,
    // which hands the lock to its waiter.
    13 * WAITED_FOR
}
