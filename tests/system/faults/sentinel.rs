//! Failovers of a primary and its replica under three Sentinels.

use super::driver::Manners;
use super::run::run;
use super::stage::Stage;
use testkit::{Flavour, Sentinels, Server, on_every_server, wait_until};

const FAILED_OVER: Manners = Manners {
    errors: &[
        "READONLY",
        "UNBLOCKED",
        "LOADING",
        "MASTERDOWN",
        "NOREPLICAS",
        "QUIET",
    ],
    is_cluster: false,
};

/// The settings that `docs/operate/failures.md` recommends for safe failovers, with shorter times.
const SAFE: [(&str, &str); 3] = [
    ("lock.max-ttl", "2000"),
    ("min-replicas-to-write", "1"),
    ("min-replicas-max-lag", "1"),
];

const UNPROTECTED: [(&str, &str); 1] = [("lock.failover-quiet", "0")];

/// How the primary is taken out of service.
#[derive(Clone, Copy)]
enum Fate {
    Killed,
    /// `SENTINEL FAILOVER`, which promotes the replica before it demotes the primary.
    Replaced,
}

/// Fails over repeatedly while clients use locks. A failover can lose unreplicated locks. If `settings` is empty, the
/// checker excuses that. With [`SAFE`], a lost lock must not be granted again before its lease ends.
fn fail_over(class: &str, flavour: Flavour, fate: Fate, settings: &[(&str, &str)]) {
    let build = || {
        let server = Server::build(flavour);
        let set = |server: testkit::ServerBuilder, (name, value): &(&str, &str)| {
            server.config(name, value)
        };
        settings.iter().fold(server, set)
    };
    let primary = build().start().into_new_node();
    let replica = build().replica_of(&primary).start();
    let sentinels = Sentinels::watch(flavour, primary.port(), &[replica.port()]);
    let stage = Stage::new(&primary);
    let mut pair = Some((primary, replica));
    run(class, flavour, &stage, FAILED_OVER, |stage| {
        let (primary, replica) = pair.take().expect("two servers");
        let port = primary.port();
        let replace = || {
            let left = match fate {
                Fate::Killed => {
                    primary.kill();
                    sentinels.replace(port);
                    None
                }
                Fate::Replaced => {
                    sentinels.fail_over(port);
                    Some(primary)
                }
            };
            stage.move_all_to(replica.port());
            left
        };
        let left = if settings == UNPROTECTED {
            stage.may_end_holds(replace)
        } else {
            replace()
        };
        let next = left.unwrap_or_else(|| build().replica_of(&replica).start_on([port]));
        sentinels.wait_until_ready(&[port]);
        wait_until("the new primary to grant locks", || {
            says(&replica, "lock_quiet_ms:0")
        });
        pair = Some((replica, next));
    });
    let primary = pair.expect("two servers").0;
    assert!(says(&primary, "lock_waiters:0"), "somebody waits");
}

/// Whether `INFO lock` contains `line`. Opens a new connection instead of using [`Server::call`], because Sentinel
/// closes a server's client connections when it changes the server's role.
fn says(server: &Server, line: &str) -> bool {
    let info = server.raw().call("INFO lock");
    info.as_text().lines().any(|other| other == line)
}

on_every_server! {
    fn lock_invariants_hold_except_lost_grants_when_sentinel_replaces_killed_primary(flavour) {
        fail_over("Sentinel, kill -9", flavour, Fate::Killed, &UNPROTECTED);
    }

    fn lock_invariants_hold_except_lost_grants_in_manual_sentinel_failover(flavour) {
        fail_over("SENTINEL FAILOVER", flavour, Fate::Replaced, &UNPROTECTED);
    }

    fn strict_settings_keep_mutual_exclusion_when_sentinel_replaces_killed_primary(flavour) {
        fail_over("Sentinel, kill -9, lock.max-ttl", flavour, Fate::Killed, &SAFE);
    }

    fn strict_settings_keep_mutual_exclusion_in_manual_sentinel_failover(flavour) {
        fail_over("SENTINEL FAILOVER, lock.max-ttl", flavour, Fate::Replaced, &SAFE);
    }
}
