//! Faults on a single server: crashes, reloads, pauses, memory shortage and configuration changes.

use super::check::Rule;
use super::driver::Manners;
use super::run::{on_one, run};
use super::stage::Stage;
use testkit::waiters::nobody_waits;
use testkit::{Flavour, Server, ServerBuilder, on_every_server};

/// For scenarios whose faults must not cause error replies.
pub(super) const STRICT: Manners = Manners {
    errors: &[],
    is_cluster: false,
};

/// Like [`STRICT`], but also allows `LOADING` errors, for a server that restarts or reloads.
const LOADING: Manners = Manners {
    errors: &["LOADING"],
    is_cluster: false,
};

/// Repeatedly kills a server under load, and restarts it from its persisted data. If `is_safe` is true, no lock may be
/// lost.
fn kill(class: &str, builder: ServerBuilder, flavour: Flavour, is_safe: bool) {
    let server = builder.start();
    let stage = Stage::new(&server);
    let mut server = Some(server);
    run(class, flavour, &stage, LOADING, |stage| {
        let running = server.take();
        let restart = || running.map(|server| server.kill().start());
        server = if is_safe {
            restart()
        } else {
            stage.may_end_holds(restart)
        };
    });
    nobody_waits(server.as_ref().expect("a server"));
}

/// Repeatedly kills a server that has a journal. Unlike in [`kill`], a crash excuses no second holder: each hold counts
/// until its client releases it or its lease ends. With `short_ttl`, most leases are ones that the journal may miss.
fn kill_with_journal(
    class: &str,
    builder: ServerBuilder,
    flavour: Flavour,
    short_ttl: Option<u64>,
) {
    let server = builder.without_follower().start();
    let mut stage = Stage::new(&server);
    if let Some(ttl) = short_ttl {
        stage = stage.with_ttl(ttl);
    }
    // The journal may lack the last grants and releases of short leases. A few requests have one in any case.
    stage.waived = &[Rule::Lost, Rule::Balance];
    let manners = Manners {
        errors: &["LOADING", "QUIET"],
        is_cluster: false,
    };
    let has_io_threads = *server.call("CONFIG GET io-threads").field("io-threads") != *"1";
    let mut server = Some(server);
    run(class, flavour, &stage, manners, |stage| {
        let stopped = server.take().expect("a server").kill();
        // I/O threads spin. Under traffic on a busy machine, the server would miss every probe of its readiness.
        server = Some(if has_io_threads {
            stage.with_clients_resting(|| stopped.start())
        } else {
            stopped.start()
        });
    });
    nobody_waits(server.as_ref().expect("a server"));
}

fn without_journal(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour).config("lock.journal", "no")
}

fn set(server: &Server, name: &str, value: &str) {
    assert_eq!(server.call(("CONFIG", "SET", name, value)), "OK", "{name}");
}

on_every_server! {
    /// Runs the workload without server faults, as a baseline for the other scenarios.
    fn lock_invariants_hold_under_random_load_on_healthy_server(flavour) {
        on_one("no fault", flavour, STRICT, |_, _| {});
    }

    /// Killing the server must not lose any lock if each write is synced to disk before its reply.
    fn crash_under_load_with_appendfsync_always_loses_no_lock(flavour) {
        let builder = Server::build(flavour)
            .config("appendonly", "yes")
            .config("appendfsync", "always");
        kill("kill -9, AOF always", builder, flavour, true);
    }

    fn lock_invariants_hold_except_lost_grants_after_crash_with_appendfsync_everysec(flavour) {
        let builder = without_journal(flavour)
            .config("appendonly", "yes")
            .config("appendfsync", "everysec");
        kill("kill -9, AOF everysec", builder, flavour, false);
    }

    fn lock_invariants_hold_except_lost_grants_after_crash_with_rdb(flavour) {
        let builder = without_journal(flavour).config("save", "1 1");
        kill("kill -9, RDB", builder, flavour, false);
    }

    fn lock_invariants_hold_except_lost_grants_after_crash_without_persistence(flavour) {
        kill("kill -9, nothing stored", without_journal(flavour), flavour, false);
    }

    fn journal_keeps_long_leases_exclusive_through_crashes(flavour) {
        kill_with_journal("kill -9, journal", Server::build(flavour), flavour, None);
    }

    fn journal_keeps_long_leases_exclusive_through_crashes_with_io_threads_and_rdb(flavour) {
        let builder = Server::build(flavour).config("io-threads", "2").config("save", "1 1");
        kill_with_journal("kill -9, journal, RDB, I/O threads", builder, flavour, None);
    }

    fn journal_keeps_short_leases_exclusive_through_crashes(flavour) {
        kill_with_journal("kill -9, journal, short leases", Server::build(flavour), flavour, Some(2_000));
    }

    fn lock_invariants_hold_across_debug_reload(flavour) {
        on_one("DEBUG RELOAD", flavour, LOADING, |server, _| {
            assert_eq!(server.call("DEBUG RELOAD"), "OK");
        });
    }

    fn lock_invariants_hold_across_client_pause(flavour) {
        let mut pauses_all = false;
        on_one("CLIENT PAUSE", flavour, STRICT, move |server, stage| {
            pauses_all = !pauses_all;
            let mode = if pauses_all { "ALL" } else { "WRITE" };
            assert_eq!(server.call(("CLIENT", "PAUSE", 30, mode)), "OK");
            stage.wait_for_time(30);
        });
    }

    fn lock_invariants_hold_while_config_set_changes_settings(flavour) {
        let manners = Manners { errors: &["QUEUEFULL"], is_cluster: false };
        let mut turn = 0;
        on_one("CONFIG SET", flavour, manners, move |server, stage| {
            turn += 1;
            let (name, value) = [
                ("lock.max-waiters", "3"),
                ("lock.max-waiters-per-key", "1"),
                ("appendonly", "yes"),
                ("notify-keyspace-events", "KEA"),
                ("hz", "100"),
                ("lock.watchdog-max-hold", "1"),
            ][turn % 6];
            let before = server.call(("CONFIG", "GET", name)).items()[1].as_text().to_owned();
            set(server, name, value);
            stage.wait_for_requests(stage.pace() / 4);
            set(server, name, &before);
        });
    }

    fn lock_invariants_hold_at_maxmemory_with_noeviction(flavour) {
        let manners = Manners { errors: &["OOM"], is_cluster: false };
        on_one("maxmemory, noeviction", flavour, manners, |server, stage| {
            set(server, "maxmemory", "1");
            stage.wait_for_requests(stage.pace() / 4);
            set(server, "maxmemory", "0");
        });
    }

    fn lock_invariants_hold_except_evicted_locks_under_eviction_policies(flavour) {
        let manners = Manners { errors: &["OOM"], is_cluster: false };
        let policies = [
            "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu",
            "volatile-random", "volatile-ttl",
        ];
        let mut policies = policies.into_iter().cycle();
        on_one("maxmemory, eviction", flavour, manners, move |server, stage| {
            set(server, "maxmemory-policy", policies.next().expect("a policy"));
            stage.may_end_holds(|| {
                set(server, "maxmemory", "1");
                stage.wait_for_requests(stage.pace() / 4);
                set(server, "maxmemory", "0");
            });
        });
    }
}
