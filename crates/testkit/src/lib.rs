//! What every server test stands on: real servers, clients that see every byte, and ways to look
//! at what a server did.
//!
//! - [`Flavour`] and [`on_every_server`]: which servers there are, and a test on each of them.
//! - [`Server`]: a process in its own directory on its own port, gone when the test is over.
//! - [`Server::raw`] and [`Reply`]: a client that keeps the types of the protocol apart.
//! - [`wait_until`] and [`wait_for`]: waiting for a condition with a deadline, never for a time.
//! - [`Server::replication_stream`], [`Server::aof_commands`], [`Server::events`],
//!   [`Server::snapshot`]: what a command wrote, and [`Server::witness`]: whether it wrote at all.
//! - [`Quorum`]: servers that are the nodes of one quorum, and [`Server::pause`]: one that stands
//!   still.
//! - [`Sentinels`], and [`Proxy`]: what replaces a primary, and a network that fails.
//! - [`Cluster`], and [`Server::move_slot_at_once`]: a slot of a cluster that goes to another server.
//! - `REDIS_LOCK_REPLICAS=1` in the environment: a replica for every server, compared at the end.
//! - `REDIS_LOCK_CONFIG` and `REDIS_LOCK_NEIGHBOUR`: settings, and another module, for every server.
//! - `REDIS_LOCK_TLS=1` and `REDIS_LOCK_CLUSTER=1`: all servers speak TLS, or are clusters of one.
//! - [`Server::leased`]: how long a lease a command gave.
//! - [`Server::load_neighbour`]: another module that handles the same events.
//! - [`SetClock`]: a clock of a server that can be set.
//! - [`SilentResolver`]: name servers that do not answer.
//! - `Server::timers`: which timers of the system a server has open, on Linux.

// A test says what it expects by panicking when it does not get it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]
#![allow(
    missing_docs,
    clippy::return_self_not_must_use,
    clippy::new_without_default,
    clippy::len_without_is_empty,
    reason = "only tests use this crate"
)]

pub mod access;
pub mod cli;
pub mod commands;
pub mod guarding;
pub mod quorum_locking;
pub mod random;
pub mod sharing;
pub mod waiters;
pub mod waiting;

mod aof;
mod builder;
mod clock;
mod cluster;
mod deprecated;
mod events;
mod flavour;
mod follower;
mod inspect;
mod macros;
mod module;
mod neighbour;
mod paths;
mod preload;
mod process;
mod proxy;
mod quorum;
mod raw;
mod replication;
mod reply;
mod sentinel;
mod server;
mod set_clock;
mod silent_resolver;
mod snapshot;
#[cfg(target_os = "linux")]
mod timers;
mod valgrind;
mod wait;
mod wire;
mod witness;
mod words;

#[cfg(target_os = "linux")]
pub use self::timers::Timer;
pub use self::{
    builder::{ServerBuilder, free_port},
    clock::{latest_server_micros, unix_micros, unix_millis},
    cluster::{Cluster, MASTERS},
    deprecated::is_deprecated,
    events::Events,
    flavour::{Flavour, find_server},
    inspect::CommandStats,
    module::{coordinator_path, module_path},
    paths::{path, root},
    proxy::Proxy,
    quorum::{Paused, Quorum, address, pause},
    raw::Raw,
    replication::ReplicationStream,
    reply::Reply,
    sentinel::Sentinels,
    server::{Server, Stopped},
    set_clock::SetClock,
    silent_resolver::SilentResolver,
    snapshot::{Entry, Snapshot},
    valgrind::module_errors,
    wait::{deadline, wait_at_most, wait_for, wait_until},
    wire::certify,
    witness::Witness,
    words::{ToWord, ToWords, Words},
};
