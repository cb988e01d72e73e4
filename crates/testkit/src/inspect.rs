//! Reads a server's state and statistics.

use std::collections::HashMap;

use super::aof;
use super::events::Events;
use super::replication::ReplicationStream;
use super::server::Server;
use super::snapshot::Snapshot;
use super::wait::{wait_for, wait_until};
use super::words::Words;

/// One command's counters from `INFO commandstats`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandStats {
    /// The number of times that the command ran.
    pub calls: u64,
    /// The command's total run time, in microseconds.
    pub usec: u64,
    /// The number of calls that were rejected before they ran, for example for a wrong number of arguments.
    pub rejected: u64,
    /// The number of calls that ran and replied with an error.
    pub failed: u64,
}

impl Server {
    /// A section of `INFO`.
    pub fn info(&self, section: &str) -> HashMap<String, String> {
        let info = self.call(("INFO", section));
        info.as_text()
            .lines()
            .filter_map(|line| line.split_once(':'))
            .map(|(field, value)| (field.to_owned(), value.to_owned()))
            .collect()
    }

    /// A number in a section of `INFO`.
    pub fn info_number(&self, section: &str, field: &str) -> u64 {
        self.info(section)
            .get(field)
            .and_then(|value| value.parse().ok())
            .unwrap_or_else(|| panic!("no number `{field}` in INFO {section}"))
    }

    /// The number of blocked clients, according to `INFO clients`.
    pub fn blocked_clients(&self) -> u64 {
        self.info_number("clients", "blocked_clients")
    }

    /// Waits until exactly `clients` clients are blocked.
    pub fn wait_for_blocked(&self, clients: u64) {
        wait_until(&format!("{clients} blocked clients"), || {
            self.blocked_clients() == clients
        });
    }

    /// The number of keys, according to `DBSIZE`.
    pub fn dbsize(&self) -> i64 {
        self.call("DBSIZE").as_int()
    }

    /// The counters for a command. All are zero if `INFO commandstats` does not list it.
    pub fn command_stats(&self, command: &str) -> CommandStats {
        let info = self.info("commandstats");
        // Compare case-insensitively, since module commands keep the case in which they were registered.
        let name = format!("cmdstat_{command}");
        let Some((_, line)) = info
            .iter()
            .find(|(field, _)| field.eq_ignore_ascii_case(&name))
        else {
            return CommandStats::default();
        };
        let fields: HashMap<&str, &str> = line
            .split(',')
            .filter_map(|field| field.split_once('='))
            .collect();
        let number = |name: &str| fields[name].parse().unwrap();
        CommandStats {
            calls: number("calls"),
            usec: number("usec"),
            rejected: number("rejected_calls"),
            failed: number("failed_calls"),
        }
    }

    /// Connects as a fake replica, to capture every command that the server replicates from now on.
    pub fn replication_stream(&self) -> ReplicationStream {
        ReplicationStream::of(self)
    }

    /// Subscribes to the server's keyspace events.
    pub fn events(&self) -> Events {
        Events::of(self)
    }

    /// All commands in the append-only file. See [`ServerBuilder::aof`](crate::ServerBuilder::aof).
    pub fn aof_commands(&self) -> Vec<Words> {
        // As `ServerBuilder::aof` configures it, the server writes pending commands to the append-only file before it
        // sends any reply. So once this `PING` returns, the file contains all earlier writes, including those made by
        // the module's timers.
        self.call("PING");
        aof::commands(self.dir())
    }

    /// A snapshot of all keys, values and expiry times.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::of(self)
    }

    /// Waits until this replica has reached the replication offset that `primary` has at the time of the call.
    pub fn wait_in_sync_with(&self, primary: &Self) {
        let wanted = primary.info_number("replication", "master_repl_offset");
        wait_for("the replica to catch up", || {
            (self.is_linked() && self.info_number("replication", "slave_repl_offset") >= wanted)
                .then_some(())
        });
    }

    /// Whether this replica has finished syncing and is connected to its primary.
    pub fn is_linked(&self) -> bool {
        self.info("replication")
            .get("master_link_status")
            .is_some_and(|status| status == "up")
    }
}
