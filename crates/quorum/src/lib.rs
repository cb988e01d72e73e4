//! Locks over a quorum of independent servers, the nodes: Redlock, run by a coordinator for its clients. This crate
//! decides what the coordinator and the nodes do, and has no server types, clock or I/O.
//!
//! * `round/`: one round of messages to all nodes, and what follows from their answers.
//! * `node/`: what a node does with the messages of a coordinator, and what it remembers.
//! * `turn.rs`: whether the turn of a request that waits has come.
//! * `tie.rs`: when a request that does not wait asks again.
//! * `patience.rs`: for how long a round waits for late answers.
//! * `health.rs`: which nodes vote.
//! * `pace.rs`: how quickly a node answers.
//! * `clock.rs`: the time that a coordinator proposes as a token.
//! * `attempt.rs`: how a node remembers which round brought a hold about.
//! * `info.rs`: what a majority says of a lock.
//! * `settings.rs`: the list of nodes, and how to reach them.
//! * `reasons.rs`: why a request found no quorum, in words.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    reason = "a field whose name and type say it all needs no comment"
)]

pub mod attempt;
pub mod clock;
pub mod health;
pub mod info;
pub mod node;
pub mod pace;
pub mod patience;
pub mod reasons;
pub mod round;
pub mod settings;
pub mod tie;
pub mod turn;

#[cfg(test)]
mod tests;
