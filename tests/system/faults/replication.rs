//! Replication faults: full resyncs under load, and failovers.

use super::driver::Manners;
use super::run::run;
use super::server::STRICT;
use super::stage::Stage;
use testkit::waiters::nobody_waits;
use testkit::{Flavour, Server, on_every_server, wait_until};

/// The errors of a server that has been demoted and may be resyncing.
const DEMOTED: Manners = Manners {
    errors: &["READONLY", "UNBLOCKED", "LOADING", "MASTERDOWN"],
    is_cluster: false,
};

/// Repeatedly attaches a new replica under load, and checks that it gets the primary's data.
fn full_copy(class: &str, flavour: Flavour, is_diskless: &str) {
    let primary = Server::build(flavour)
        .config("repl-diskless-sync", is_diskless)
        .start();
    let stage = Stage::new(&primary);
    run(class, flavour, &stage, STRICT, |stage| {
        let replica = Server::build(flavour).replica_of(&primary).start();
        stage.let_clients_work();
        assert_eq!(primary.call("CLIENT PAUSE 60000 WRITE"), "OK");
        wait_until("the replica to have what the primary has", || {
            primary.snapshot() == replica.snapshot()
        });
        assert_eq!(primary.call("CLIENT UNPAUSE"), "OK");
    });
    nobody_waits(&primary);
}

fn has_replica(server: &Server) -> bool {
    let info = server.info("replication");
    info["role"] == "master"
        && info
            .get("slave0")
            .is_some_and(|of| of.contains("state=online"))
}

on_every_server! {
    fn lock_invariants_hold_during_diskless_full_sync(flavour) {
        full_copy("full copy, diskless", flavour, "yes");
    }

    fn lock_invariants_hold_during_disk_based_full_sync(flavour) {
        full_copy("full copy, by disk", flavour, "no");
    }

    /// Repeatedly swaps primary and replica with `FAILOVER` under load. The command pauses writes until the replica has
    /// caught up, so no lock may be lost.
    fn failover_command_under_load_loses_no_lock(flavour) {
        let primary = Server::start(flavour);
        let replica = Server::build(flavour).replica_of(&primary).start();
        let stage = Stage::new(&primary);
        let mut pair = (primary, replica);
        run("FAILOVER", flavour, &stage, DEMOTED, |stage| {
            let (primary, replica) = &pair;
            wait_until("the replica", || has_replica(primary));
            assert_eq!(primary.call("FAILOVER"), "OK");
            wait_until("the new primary", || has_replica(replica));
            stage.send_all_to(replica.port());
            std::mem::swap(&mut pair.0, &mut pair.1);
        });
        nobody_waits(&pair.0);
    }

    /// Repeatedly kills the primary and promotes its replica under load. Grants that have not reached the replica may
    /// be lost, like any other write.
    fn lock_invariants_hold_except_lost_grants_when_killed_primary_is_replaced(flavour) {
        let build = || Server::build(flavour).config("lock.failover-quiet", "0");
        let primary = build().start();
        let replica = build().replica_of(&primary).start();
        let stage = Stage::new(&primary);
        let mut pair = Some((primary, replica));
        run("kill -9 of a primary", flavour, &stage, DEMOTED, |stage| {
            let (primary, replica) = pair.take().expect("two servers");
            stage.may_end_holds(|| {
                primary.kill();
                assert_eq!(replica.call("REPLICAOF NO ONE"), "OK");
                stage.send_all_to(replica.port());
            });
            let next = build().replica_of(&replica).start();
            pair = Some((replica, next));
        });
        nobody_waits(&pair.expect("two servers").0);
    }
}
