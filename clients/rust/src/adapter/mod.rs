//! Contains all code that depends on the client and connection types of redis-rs. Its commands,
//! replies and errors are plain data, which the other layers use directly.
//!
//! This module uses only the public API of redis-rs. It is tested with redis-rs 1.0.0 and with the
//! version in `Cargo.lock`.

#[cfg(feature = "cluster")]
mod cluster;
mod connection;
mod contract;

#[cfg(feature = "cluster")]
pub(crate) use cluster::ClusterAdapter;
pub use connection::Source;
pub(crate) use connection::SourceAdapter;
#[cfg(feature = "testing")]
pub(crate) use contract::Revocable;
pub(crate) use contract::{Adapter, Connection, Dialer, Ping, Subscription};
