//! The slow tests: clusters, failovers, faults and random workloads. `scripts/test system` runs them.

// A test says what it expects by panicking when it does not get it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod cluster;
mod failover;
mod faults;
mod history;
mod random_commands;
