//! The locking logic, independent of Redis: this crate has no server types, no clock and no I/O.
//!
//! [`Engine`](engine::Engine) is the entry point. Its caller supplies the time ([`Now`](time::Now)), the storage
//! ([`Keyspace`](keyspace::Keyspace)) and the client ([`Caller`](engine::Caller)). Tests and fuzzers therefore run the
//! same code as the server module.
//!
//! An acquire first runs any pending hand-over, and checks in [`replays`] whether it is a retry. It then reads the
//! [`LockState`](rules::LockState), and the [`rules`] decide. A grant takes a [`token`], and is stored
//! as a [`record`] or a [`share`]. Otherwise the request may join the lock's [`queue`], until a release or an expiry
//! hands the lock over. The [`gate`] decides whether the server may grant at all, on evidence from [`failover`].
//!
//! `docs/contributing/design.md` explains the terms.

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
pub mod gate;
pub mod holders;
pub mod keyspace;
pub mod lease;
pub mod max_ttl;
#[cfg(any(test, feature = "models"))]
pub mod memory;
#[cfg(any(test, feature = "models"))]
pub mod models;
pub mod monitor;
pub mod name;
mod owners;
pub mod permits;
pub mod queue;
pub mod record;
pub mod refusal;
pub mod replays;
pub mod rules;
pub mod share;
pub mod stats;
pub mod sweep;
pub mod time;
pub mod token;
pub mod unclaimed;
pub mod users;
pub mod wakeup;
pub mod watchdog;
