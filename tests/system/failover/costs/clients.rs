//! The clients that show how an event, such as a restart, affects locks: a `redis-lock run` job, a holder that uses
//! `WATCHDOG`, and a waiter.

use std::process::{Child, Stdio};

use testkit::{Raw, Reply, Server, cli};

use super::deployment::{Deployment, MAX_TTL};
use crate::failover::site::{eventually, field};

const JOB: &str = "{k}job";
const WATCHED: &str = "{k}watched";

pub(super) struct Clients {
    job: Job,
    watchdog: Raw,
    /// A connection that is blocked waiting for the lock that `job` holds.
    waiter: Raw,
    /// The values of the keys `JOB` and `WATCHED` before the event. They include the owner and the token.
    records: [Reply; 2],
}

/// A `redis-lock run` process. It holds its lock, using the Rust client package, until its stdin is closed.
struct Job(Child);

impl Drop for Job {
    fn drop(&mut self) {
        // Ignore errors, since the process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Clients {
    pub(super) fn start(deployment: &Deployment, ttl: u64) -> Self {
        let primary = deployment.primary();
        let mut run = cli::command("redis-lock");
        run.arg("run").args(deployment.address());
        run.args([&format!("--ttl={ttl}ms"), JOB, "cat"]);
        let job = Job(run.stdin(Stdio::piped()).spawn().unwrap());
        eventually("the job's lock", || primary.call(("EXISTS", JOB)) == 1);
        let mut watchdog = primary.raw();
        let granted = watchdog.call(format!("LOCK.ACQUIRE {WATCHED} w {ttl} BLOCK 0 WATCHDOG"));
        assert!(granted.as_int() > 0);
        let waiter = wait_in_line(primary);
        deployment.wait_for_replicas();
        Self {
            job,
            watchdog,
            waiter,
            records: [JOB, WATCHED].map(|key| primary.call(("GET", key))),
        }
    }

    pub(super) fn wait_until_renewals_are_near(primary: &Server, ttl: u64) {
        let near = (ttl * 2 / 3 + 1_000).cast_signed();
        eventually("a renewal to be near", || {
            primary.call(("PTTL", JOB)).as_int() < near
        });
    }

    /// Reports what happened to the job, the `WATCHDOG` holder and the waiter, and whether grants are paused, in the
    /// words that `table` returns. A lock counts as kept only if its original grant is renewed after
    /// the event.
    pub(super) fn outcome(mut self, primary: &Server) -> [&'static str; 4] {
        // Use a new connection, since Sentinel closes existing ones when it promotes a server.
        let mut control = primary.raw();
        let deadlines = [JOB, WATCHED].map(|key| control.call(("PEXPIRETIME", key)).as_int());
        let mut is_renewed = |index: usize| {
            let key = [JOB, WATCHED][index];
            control.call(("PEXPIRETIME", key)).as_int() > deadlines[index]
                && control.call(("GET", key)) == self.records[index]
        };
        eventually("a renewal or the end of the job", || {
            is_renewed(0) || self.job.0.try_wait().unwrap().is_some()
        });
        eventually("a renewal or the end of the connection", || {
            is_renewed(1) || self.watchdog.has_reply()
        });
        let is_watched = !self.watchdog.has_reply();

        let has_place = is_in_line(primary);
        if !has_place {
            self.waiter = wait_in_line(primary);
        }
        drop(self.job.0.stdin.take());
        let has_kept = self.job.0.wait().unwrap().success();
        let is_quiet = self.is_in_quiet_time(primary);
        [
            if has_kept { "kept" } else { "lost" },
            if is_watched { "kept" } else { "disconnected" },
            if has_place { "stays" } else { "queues again" },
            if is_quiet { "yes" } else { "no" },
        ]
    }

    /// Whether the primary is in a quiet time, a long pause in grants. The short pause after a freeze does not count.
    ///
    /// Call this once the job has freed its lock. Asserts that the waiter is still queued if there is a quiet time, and
    /// that it gets the lock if there is none.
    fn is_in_quiet_time(&mut self, primary: &Server) -> bool {
        let left: i64 = field(primary, "lock_quiet_ms").parse().unwrap();
        if left > MAX_TTL / 4 {
            assert_eq!(primary.raw().call(("EXISTS", JOB)), 0);
            assert!(is_in_line(primary));
            return true;
        }
        assert!(self.waiter.read().as_int() > 0);
        false
    }
}

fn wait_in_line(primary: &Server) -> Raw {
    let mut waiter = primary.raw();
    waiter.send(("LOCK.ACQUIRE", JOB, "waiter", MAX_TTL, "BLOCK", 0));
    eventually("the waiter", || is_in_line(primary) || waiter.has_reply());
    waiter
}

fn is_in_line(primary: &Server) -> bool {
    !primary.raw().call(("LOCK.QUEUE", JOB)).items().is_empty()
}
