//! Crashes a server after seeded random traffic, and compares its locks with a model. The model's leases are long, so
//! the server must have exactly those.

use testkit::random::Random;
use testkit::{Flavour, Raw, Server, ServerBuilder, on_every_server, wait_until};

use super::{build, journal_field};

const DAY: i64 = 86_400_000;
const EXCLUSIVE: &str = "";
const MODES: [&str; 3] = [EXCLUSIVE, "SHARED", "LIMIT 6 PERMITS 2"];
/// Locks that stay throughout: more than one batch of a restore.
const BALLAST: u64 = 5_200;
/// Locks of each round that are left to expire.
const ABANDONED: u64 = 6_000;

#[derive(Debug)]
struct Holder {
    owner: String,
    token: i64,
}

struct ModelLock {
    key: String,
    mode: &'static str,
    holders: Vec<Holder>,
}

struct Run {
    server: Server,
    random: Random,
    locks: Vec<ModelLock>,
    released: Vec<(usize, Holder)>,
    owners: u64,
}

fn configure(flavour: Flavour, has_aof: bool) -> ServerBuilder {
    build(flavour).config("appendonly", if has_aof { "yes" } else { "no" })
}

fn pipeline_grants(server: &Server, requests: impl Iterator<Item = String>) {
    assert!(
        server
            .raw()
            .pipeline(requests)
            .iter()
            .all(|reply| reply.as_int() > 0)
    );
}

impl Run {
    fn ask(&mut self, index: usize, mode: &str) -> (Raw, String) {
        self.owners += 1;
        let (mut client, owner) = (self.server.raw(), format!("owner-{}", self.owners));
        let key = &self.locks[index].key;
        client.send(format!("LOCK.ACQUIRE {key} {owner} {DAY} BLOCK 0 {mode}").trim_end());
        (client, owner)
    }

    fn note_grant(&mut self, index: usize, mode: &'static str, (mut client, owner): (Raw, String)) {
        let (lock, token) = (&mut self.locks[index], client.read().as_int());
        lock.mode = mode;
        lock.holders.push(Holder { owner, token });
    }

    fn release_one(&mut self, index: usize) {
        let lock = &mut self.locks[index];
        let holder = lock.holders.remove(0);
        assert_eq!(
            self.server
                .call(("LOCK.RELEASE", &*lock.key, &*holder.owner)),
            1
        );
        self.released.push((index, holder));
    }

    fn step(&mut self) {
        let index = self.random.below(self.locks.len());
        let (held_as, holders) = (self.locks[index].mode, self.locks[index].holders.len());
        let mode = MODES[self.random.below(MODES.len())];
        match self.random.below(10) {
            // Both fail while a child is still saving.
            0 => drop(self.server.call("SAVE")),
            1 => drop(self.server.call("BGSAVE")),
            _ if holders == 0 || mode == held_as && mode != EXCLUSIVE && holders < 3 => {
                let asked = self.ask(index, mode);
                self.note_grant(index, mode, asked);
            }
            2..7 if mode == EXCLUSIVE || held_as == EXCLUSIVE => {
                let asked = self.ask(index, mode);
                wait_until("the waiter", || {
                    self.server.info_number("lock", "lock_waiters") == 1
                });
                (0..holders).for_each(|_| self.release_one(index));
                self.note_grant(index, mode, asked);
            }
            _ => self.release_one(index),
        }
    }

    /// Leaves locks to expire, some with keys of several pages, and waits until nothing is left of them.
    fn abandon_locks(&self) {
        let server = &self.server;
        let memory = || {
            server.info_number("memory", "used_memory")
                - server.info_number("memory", "mem_not_counted_for_evict")
        };
        let (bytes_before, memory_before) = (journal_field(server, "bytes"), memory());
        pipeline_grants(
            server,
            (0..ABANDONED).map(|number| {
                let padding = "x".repeat(if number % 50 == 0 { 5_000 } else { 200 });
                format!("LOCK.ACQUIRE gone:{number}{padding} alice 20")
            }),
        );
        let live = BALLAST
            + self
                .locks
                .iter()
                .map(|lock| lock.holders.len() as u64)
                .sum::<u64>();
        wait_until("the table to shrink", || {
            journal_field(server, "holds") == live
        });
        wait_until("the file to shrink", || {
            journal_field(server, "bytes") <= bytes_before + 200_000
        });
        wait_until("the memory to shrink", || {
            memory() <= memory_before + 1_000_000
        });
    }

    fn wait_for_the_disk(&self) {
        // A child would outlive the kill, and under `appendfsync everysec` the server can put off a write.
        wait_until("the data's files", || {
            let info = self.server.call("INFO persistence");
            let is_pending = |line: &str| {
                line == "rdb_bgsave_in_progress:1"
                    || line.starts_with("aof_buffer_length:") && !line.ends_with(":0")
            };
            !info.as_text().lines().any(is_pending)
        });
    }

    /// The restore is still waiting for `min-replicas-to-write`, so the transaction comes before the timer.
    fn check_transaction_runs_whole(&self) {
        let mut client = self.server.raw();
        let replies = client.pipeline([
            "CONFIG SET min-replicas-to-write 0",
            "MULTI",
            "INCR before",
            &format!("LOCK.RENEW ballast:0 alice {DAY}"),
            "INCR after",
            "EXEC",
        ]);
        let [before, renewed, after] = replies[5].items() else {
            panic!("{replies:?}")
        };
        assert!(*renewed == 1 && before == after, "{replies:?}");
    }

    fn check_locks(&self) {
        let renews = |index: usize, holder: &Holder| {
            let key = &*self.locks[index].key;
            self.server.call((
                "LOCK.RENEW",
                key,
                &*holder.owner,
                DAY,
                "TOKEN",
                holder.token,
            )) == 1
        };
        for (index, holder) in &self.released {
            assert!(!renews(*index, holder), "lock {index} is back: {holder:?}");
        }
        for (index, lock) in self.locks.iter().enumerate() {
            for holder in &lock.holders {
                assert!(renews(index, holder), "lock {index} is lost: {holder:?}");
            }
        }
        assert!(!self.server.log().contains("damaged"));
    }
}

fn crash_repeatedly(flavour: Flavour, has_aof: bool) {
    let locks = (0..12).map(|index| ModelLock {
        key: format!("{index}{}", "k".repeat([1, 100, 9_000][index % 3])),
        mode: EXCLUSIVE,
        holders: Vec::new(),
    });
    let mut run = Run {
        server: configure(flavour, has_aof).start(),
        random: Random::new(),
        locks: locks.collect(),
        released: Vec::new(),
        owners: 0,
    };
    pipeline_grants(
        &run.server,
        (0..BALLAST).map(|number| format!("LOCK.ACQUIRE ballast:{number} alice {DAY}")),
    );
    for _ in 0..3 {
        run.abandon_locks();
        (0..80).for_each(|_| run.step());
        run.wait_for_the_disk();
        let (port, builder) = (
            run.server.port(),
            configure(flavour, has_aof).config("min-replicas-to-write", "1"),
        );
        run.server = builder.dir_of(run.server.kill()).start_on([port]);
        run.check_transaction_runs_whole();
        run.check_locks();
        // That pause is for the abandoned locks, which have expired.
        assert_eq!(run.server.call("LOCK.QUIET END"), "OK");
    }
}

on_every_server! {
    fn random_traffic_with_snapshots_leaves_exactly_the_held_locks_after_each_crash(flavour) needs(own_config) {
        crash_repeatedly(flavour, false);
    }

    fn random_traffic_with_an_aof_leaves_exactly_the_held_locks_after_each_crash(flavour) needs(own_config) {
        crash_repeatedly(flavour, true);
    }
}
