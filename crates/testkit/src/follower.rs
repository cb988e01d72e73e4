//! Detects unreplicated writes by giving test servers a replica.
//!
//! With `REDIS_LOCK_REPLICAS=1`, a server that loads the lock module gets a replica that does not load it. If the
//! server is still a reachable primary at the end of the test, both must have the same data. No replica is added if the
//! test configures the server as a cluster node or a replica, or calls `without_follower`.

use std::env;
use std::thread;

use super::raw::Raw;
use super::server::Server;
use super::snapshot::Snapshot;
use super::wait::{deadline, wait_at_most};
use super::words::ToWords;

/// Whether `REDIS_LOCK_REPLICAS=1` is set.
pub(super) fn is_on() -> bool {
    env::var_os("REDIS_LOCK_REPLICAS").is_some_and(|value| value == "1")
}

/// The replica that is added to a test server. On drop, it asserts that it has the same data as that server, provided
/// that the server is still a reachable primary.
pub(super) struct Follower {
    replica: Box<Server>,
    primary: u16,
}

impl Follower {
    /// Starts a replica of `primary`, and waits for its first sync.
    pub(super) fn of(primary: &Server) -> Self {
        let replica = Server::build(primary.flavour())
            .without_module()
            .replica_of(primary)
            .start();
        Self {
            replica: Box::new(replica),
            primary: primary.port(),
        }
    }

    /// A connection to the server, if it is reachable and still a primary.
    fn primary(&self) -> Option<Raw> {
        let mut connection = Raw::connect(self.primary).ok()?;
        connection.try_send(&"ROLE".to_words()).ok()?;
        let role = connection.try_read().ok()?;
        let is_primary = role.error_code().is_none() && *role.items().first()? == *"master";
        is_primary.then_some(connection)
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        if thread::panicking() {
            return;
        }
        let Some(mut primary) = self.primary() else {
            return;
        };
        let mut replica = self.replica.raw();
        let mut seen = None;
        let same = wait_at_most(deadline(), || {
            let both = [&mut primary, &mut replica].map(Snapshot::read);
            let are_same = both[0] == both[1];
            seen = Some(both);
            are_same.then_some(())
        });
        assert!(same.is_some(), "a replica has other keys: {seen:?}");
    }
}
