//! What is wrong with a server for locks, in words.

use super::clock::clocks;
use super::locks::Locks;
use super::outage;
use lock::time::Now;
use module_api::Context;

/// What is looked at.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact by itself")]
struct Facts {
    may_evict: bool,
    evicted: u64,
    /// Whether a crash loses the last grants.
    forgets: bool,
    /// Whether a server that may have forgotten locks grants none until they have run out.
    has_quiet_time: bool,
    replicas: u64,
    min_replicas: u64,
    idle_timeout_s: u64,
    keepalive_s: u64,
    /// Whether a client has used `WATCHDOG` here.
    uses_watchdog: bool,
    blocked: u64,
    max_blocked: u64,
    has_event_db_bug: bool,
    /// By how many milliseconds the wall clock was set since the module was loaded.
    clock_step_ms: i64,
}

/// A step of the clock that does no harm to leases of seconds.
const SMALL_STEP_MS: u64 = 1_000;

/// The server drops a dead host after twice its `tcp-keepalive`. From this value on, that takes minutes.
const SLOW_KEEPALIVE_S: u64 = 60;

/// What is wrong with this server, and what to do about it. Empty if nothing is.
pub(crate) fn examine(ctx: Context<'_>, locks: &Locks) -> Vec<String> {
    let text = |name| ctx.setting(name);
    let number = |name| text(name).parse().unwrap_or(0);
    let replicas = ctx.info(c"replication", c"connected_slaves");
    let mut lines = advice(&Facts {
        may_evict: ctx.may_evict(),
        evicted: locks.engine.stats.evicted,
        forgets: text("appendonly") != "yes" || text("appendfsync") != "always",
        has_quiet_time: locks.engine.max_ttl.millis() > 0,
        replicas: replicas.and_then(|count| count.parse().ok()).unwrap_or(0),
        min_replicas: number("min-replicas-to-write"),
        idle_timeout_s: number("timeout"),
        keepalive_s: number("tcp-keepalive"),
        uses_watchdog: !locks.engine.watches.is_empty() || locks.engine.stats.watchdog_renewals > 0,
        blocked: locks.engine.waits.blocked_len() as u64,
        max_blocked: locks.engine.limits.blocked,
        has_event_db_bug: locks.listening.has_event_db_bug,
        clock_step_ms: step(locks.loaded_at, clocks()),
    });
    lines.extend(locks.quiet.report.advice(locks.engine.quiet));
    lines.extend(locks.deprecated.missing_coordinator(ctx));
    outage::describe(ctx).into_iter().chain(lines).collect()
}

/// By how many milliseconds the wall clock was set between two moments.
fn step(before: Now, now: Now) -> i64 {
    let wall = now.wall.0.wrapping_sub(before.wall.0).cast_signed();
    let steady = now.steady.0.wrapping_sub(before.steady.0).cast_signed();
    wall.saturating_sub(steady) / 1_000
}

fn advice(facts: &Facts) -> Vec<String> {
    let mut lines = Vec::new();
    if facts.may_evict || facts.evicted > 0 {
        lines.push(format!(
            "Locks can be evicted to free memory, and {} were. Others get in while their holders work. Set \
             maxmemory-policy noeviction. A full server then refuses all writes instead of dropping keys, so move \
             a cache to another server first.",
            facts.evicted
        ));
    }
    if facts.forgets && !facts.has_quiet_time {
        lines.push(
            "A crash forgets the last locks, and others get them while their holders work. Send CONFIG SET \
             appendonly yes appendfsync always, wait until INFO persistence shows that the file is written, and \
             only then change the configuration file: a restart before that erases all data. Or set lock.max-ttl."
                .to_owned(),
        );
    }
    if facts.replicas > 0 && !facts.has_quiet_time {
        lines.push(
            "A replica that is promoted may lack the last locks, and grants them again. Set lock.max-ttl.".to_owned(),
        );
    }
    if facts.replicas > 0 && facts.min_replicas == 0 {
        lines.push(
            "A primary that is cut off goes on to grant locks that its successor grants too. Set \
             min-replicas-to-write 1 and min-replicas-max-lag 2."
                .to_owned(),
        );
    }
    if facts.idle_timeout_s > 0 {
        lines.push(format!(
            "The server closes connections that are idle for {} seconds, and stops renewing the locks that it \
             watches for them. Set timeout 0.",
            facts.idle_timeout_s
        ));
    }
    if facts.keepalive_s == 0 {
        lines.push(
            "The server does not notice clients that vanish, and they keep their places in queues. Set \
             tcp-keepalive 20."
                .to_owned(),
        );
    }
    if facts.uses_watchdog && facts.keepalive_s >= SLOW_KEEPALIVE_S {
        lines.push(format!(
            "WATCHDOG renews the locks of a dead or unreachable host for up to {} seconds. Set tcp-keepalive 20, \
             which applies to new connections.",
            facts.keepalive_s.saturating_mul(2)
        ));
    }
    if facts.blocked > facts.max_blocked / 2 {
        lines.push(format!(
            "{} connections wait for locks, and {} may. Set a higher maxclients, or have clients wait by QUEUE.",
            facts.blocked, facts.max_blocked
        ));
    }
    if facts.has_event_db_bug {
        lines.push(
            "This version of Valkey does not tell that a lease was shortened by hand, so its waiters are late. \
             Install 9.1.2 or newer."
                .to_owned(),
        );
    }
    if facts.clock_step_ms.unsigned_abs() > SMALL_STEP_MS {
        lines.push(format!(
            "The clock was set by {} ms since the module was loaded, and leases ended earlier or later by as \
             much. Have it adjusted slowly.",
            facts.clock_step_ms
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use lock::time::{SteadyMicros, UnixMicros};

    /// A server with nothing wrong.
    fn healthy() -> Facts {
        Facts {
            has_quiet_time: true,
            replicas: 2,
            min_replicas: 1,
            keepalive_s: 300,
            blocked: 4_500,
            max_blocked: 9_000,
            clock_step_ms: -1_000,
            ..Facts::default()
        }
    }

    /// Makes something wrong.
    type Fault = fn(&mut Facts);

    #[test]
    fn each_fault_has_its_own_advice() {
        assert_eq!(advice(&healthy()), Vec::<String>::new());
        let cases: [(Fault, &str); 10] = [
            (|facts| facts.evicted = 1, "maxmemory-policy noeviction"),
            (
                |facts| {
                    (facts.replicas, facts.forgets, facts.has_quiet_time) = (0, true, false);
                },
                "appendfsync always",
            ),
            (|facts| facts.has_quiet_time = false, "lock.max-ttl"),
            (|facts| facts.min_replicas = 0, "min-replicas-to-write 1"),
            (|facts| facts.idle_timeout_s = 1, "timeout 0"),
            (|facts| facts.keepalive_s = 0, "tcp-keepalive 20"),
            (|facts| facts.uses_watchdog = true, "600 seconds"),
            (|facts| facts.blocked = 4_501, "maxclients"),
            (|facts| facts.has_event_db_bug = true, "9.1.2"),
            (|facts| facts.clock_step_ms = -1_001, "-1001 ms"),
        ];
        for (break_it, expected) in cases {
            let mut facts = healthy();
            break_it(&mut facts);
            let lines = advice(&facts);
            assert_eq!(lines.len(), 1, "{expected}");
            assert!(lines.concat().contains(expected), "{lines:?}");
        }
    }

    #[test]
    fn a_step_is_what_the_wall_clock_went_more_than_the_other() {
        let at = |wall: u64, steady: u64| Now {
            wall: UnixMicros(wall * 1_000),
            steady: SteadyMicros(steady * 1_000),
        };
        assert_eq!(step(at(5_000, 10), at(5_100, 110)), 0);
        assert_eq!(step(at(5_000, 10), at(7_100, 110)), 2_000);
        assert_eq!(step(at(5_000, 10), at(3_100, 110)), -2_000);
    }
}
