//! A primary with two replicas, used both with and without cluster mode.

use testkit::random::Random;
use testkit::{Flavour, Server, ServerBuilder};

use super::lanes::MAX_TTL;
use super::stage::{Stage, eventually};

/// Configures a server for safe failovers as in `docs/operate/failures.md`, but with shorter leases. It also uses
/// `appendfsync always`, so that a restart loses no data.
pub(super) fn member(flavour: Flavour) -> ServerBuilder {
    Server::build(flavour)
        .without_follower()
        .without_coordinator()
        .config("lock.max-ttl", &MAX_TTL.to_string())
        .config("min-replicas-to-write", "1")
        .config("min-replicas-max-lag", "2")
        .config("appendonly", "yes")
        .config("appendfsync", "always")
}

pub(super) fn ok(server: &Server, command: &str) {
    assert_eq!(server.call(command), "OK", "{command}");
}

pub(super) fn is_primary(server: &Server) -> bool {
    server.info("replication")["role"] == "master"
}

/// How many replicas count for `min-replicas-to-write`.
pub(super) fn good_replicas(server: &Server) -> u64 {
    server.info_number("replication", "min_slaves_good_slaves")
}

/// The servers in order: the primary, the replica that will be promoted next (the successor), and the other replica.
pub(super) struct Shard(pub(super) Vec<Server>);

impl Shard {
    pub(super) fn primary(&self) -> &Server {
        &self.0[0]
    }

    pub(super) fn successor(&self) -> &Server {
        &self.0[1]
    }

    /// Waits until both replicas are connected and have finished rewriting their append-only files.
    pub(super) fn wait_for_replicas(&self) {
        let is_ready = |replica: &Server| {
            replica.is_linked()
                && ["aof_rewrite_scheduled", "aof_rewrite_in_progress"]
                    .iter()
                    .all(|field| replica.info_number("persistence", field) == 0)
        };
        eventually("both replicas", || {
            good_replicas(self.primary()) == 2 && self.0[1..].iter().all(is_ready)
        });
    }

    /// Waits until the successor (the replica to be promoted) has caught up. Returns the time at which the wait began:
    /// all writes acknowledged before then are on that replica.
    pub(super) fn replicate(&self, stage: &Stage) -> u64 {
        let now = stage.clock.now();
        let offset = |server: &Server| server.info_number("replication", "master_repl_offset");
        let written = offset(self.primary());
        eventually("the successor to catch up", || {
            offset(self.successor()) >= written
        });
        now
    }

    /// Crashes or shuts down the primary, and starts it again.
    pub(super) fn restart_primary(&mut self, stage: &Stage, random: &mut Random) {
        let primary = self.0.remove(0);
        let quiet_ms = primary.info_number("lock", "lock_quiet_ms");
        stage.log(format!("restart with {quiet_ms} ms of the quiet time left"));
        let stopped = if random.chance(50) {
            primary.kill()
        } else {
            primary.shutdown()
        };
        self.0.insert(0, stopped.start());
    }
}
