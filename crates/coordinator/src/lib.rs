//! The coordinator of a quorum, a server module: takes locks on a majority of the nodes for its clients.
//!
//! * `commands/`: one file per command: arguments and request.
//! * `coordinator/`: carries out the requests of clients, round by round. Pure.
//! * `requests.rs`: messages as commands, and their answers. Pure.
//! * `network.rs`, `link/`, `transport.rs`: the connections to the nodes.
//! * `clients.rs`: the clients that wait, and the server's event loop.
//! * `places.rs`: how many clients may wait.
//! * `losses.rs`: how many holders found their lock gone.

#![forbid(unsafe_code)]

mod answers;
mod clients;
mod commands;
mod config;
mod coordinator;
mod error;
mod link;
mod losses;
mod module;
mod network;
mod places;
mod requests;
mod transport;

#[cfg(test)]
mod tests;
