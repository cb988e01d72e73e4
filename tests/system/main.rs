//! The slow tests: clusters, failovers, faults and random workloads. `scripts/test system` runs them.

// Tests report failure by panicking.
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
