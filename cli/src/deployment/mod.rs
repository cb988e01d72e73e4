//! Reads a deployment's topology, clocks and ACL permissions from its servers and Sentinels.

mod clock;
pub(crate) mod coordinator;
pub(crate) mod discovery;
mod hello;
mod level;
pub(crate) mod rights;
pub(crate) mod sentinel_rights;
pub(crate) mod sentinels;
mod server;
pub(crate) mod wording;

pub(crate) use clock::Clock;
pub(crate) use level::Level;
pub(crate) use server::{Info, Server, wait_for};

use crate::connect::Address;
use std::net::{SocketAddr, ToSocketAddrs};

/// The prefix of a `LOCK.DOCTOR` line that is a note rather than a problem.
pub(crate) const NOTE: &str = "Note: ";

/// The first words of the `LOCK.DOCTOR` note that warns against `CONFIG REWRITE`. The note matters because a
/// failover outside a cluster normally runs that command.
pub(crate) const REWRITE_BREAKS_START: &str = "CONFIG REWRITE would keep this server from starting";

/// Whether two addresses are equal, or resolve to a common IP address and port.
pub(crate) fn is_same(one: &Address, other: &Address) -> bool {
    let resolve = |address: &Address| -> Vec<SocketAddr> {
        (address.host.as_str(), address.port)
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .collect()
    };
    one == other
        || resolve(one)
            .iter()
            .any(|address| resolve(other).contains(address))
}
