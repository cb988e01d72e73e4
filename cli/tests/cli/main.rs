//! The `redis-lock` command against real servers.

// Tests report failures by panicking.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod at_most;
mod certificates;
mod connecting;
mod coordinated;
mod discovery;
mod doctor;
mod environment;
mod failover;
mod habits;
mod hellos;
#[cfg(target_os = "linux")]
mod images;
mod inspecting;
mod io_threads;
mod manual;
mod outages;
#[cfg(target_os = "linux")]
mod overlap;
mod page;
mod passwords;
mod private_keys;
mod protected_mode;
mod remove;
mod replica_cycles;
mod replicas;
mod resp3;
#[cfg(target_os = "linux")]
mod run;
#[cfg(target_os = "linux")]
mod signals;
#[cfg(target_os = "linux")]
mod strays;
mod support;
mod top;
mod troubleshooting;
