//! All knowledge of the clients and connections of redis-rs. Its commands, replies and errors are
//! plain data that callers pass in and get back, so all layers use those.
//!
//! Nothing here relies on a private name. Tested: redis-rs 1.0.0 and the version in `Cargo.lock`.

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
