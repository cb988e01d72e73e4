//! What a lock means. Pure: no server types, no clock, no I/O. The caller passes the time and a
//! [`Keyspace`](keyspace::Keyspace), and gets back what to answer.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    reason = "a field whose name and type say it all needs no comment"
)]

pub mod announcements;
mod deadlock;
pub mod delivery;
pub mod engine;
pub mod failover;
pub mod fence;
pub mod holders;
pub mod keyspace;
pub mod lease;
#[cfg(any(test, feature = "models"))]
pub mod memory;
#[cfg(any(test, feature = "models"))]
pub mod models;
pub mod monitor;
pub mod name;
mod owners;
pub mod queue;
pub mod quiet;
pub mod record;
pub mod refusal;
pub mod replays;
pub mod rules;
pub mod share;
pub mod stats;
pub mod time;
pub mod unclaimed;
pub mod users;
pub mod wakeup;
pub mod watchdog;
