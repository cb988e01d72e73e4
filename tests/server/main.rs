//! The quick tests against real servers. `scripts/test server` runs them.

// A test says what it expects by panicking when it does not get it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod commands;
mod compatibility;
mod kit;
mod leases;
mod operations;
mod queue;
mod quorum;
mod storage;
