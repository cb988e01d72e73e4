//! Checks whether commands had any side effects.

use super::events::Events;
use super::replication::ReplicationStream;
use super::server::Server;
use super::snapshot::Snapshot;
use super::words::Words;

/// Observes a server's data, replication stream and keyspace events.
///
/// Tests must not let a key expire during the observation, since that would count as a side effect.
pub struct Witness<'s> {
    server: &'s Server,
    stored: Snapshot,
    stream: ReplicationStream,
    events: Events,
    changes: u64,
}

impl Server {
    /// Starts observing the server.
    pub fn witness(&self) -> Witness<'_> {
        let stream = self.replication_stream();
        let events = self.events();
        Witness {
            server: self,
            stored: self.snapshot(),
            stream,
            events,
            // Read the change counter only after `replication_stream`, whose full sync can reset it.
            changes: self.changes(),
        }
    }

    /// The number of writes that the server has counted since its last RDB snapshot.
    pub fn changes(&self) -> u64 {
        self.info_number("persistence", "rdb_changes_since_last_save")
    }
}

impl Witness<'_> {
    /// Asserts that no keys changed, and that nothing was replicated, notified or counted as a write. `what` names the
    /// action in failure messages.
    pub fn saw_nothing(&mut self, what: &str) {
        let replicated = self.stream.writes(self.server);
        assert!(replicated.is_empty(), "{what} replicated {replicated:?}");
        let events = self.events.so_far();
        assert!(events.is_empty(), "{what} caused the events {events:?}");
        assert_eq!(self.server.changes(), self.changes, "changes after {what}");
        assert_eq!(self.server.snapshot(), self.stored, "the keys after {what}");
    }

    /// Returns the replicated writes and the keyspace events since the previous check.
    pub fn saw(&mut self) -> (Vec<Words>, Vec<Words>) {
        let replicated = self.stream.writes(self.server);
        self.stored = self.server.snapshot();
        self.changes = self.server.changes();
        (replicated, self.events.so_far())
    }
}
