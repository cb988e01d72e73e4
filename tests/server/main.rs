//! The quick tests against real servers. `scripts/test server` runs them.

// Tests report failure by panicking.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod commands;
mod compatibility;
mod journal;
mod kit;
mod leases;
mod operations;
mod queue;
mod quorum;
mod storage;
