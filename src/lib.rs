//! Native lock commands for Redis and Valkey: a server module.
//!
//! What a lock means is in the crate `lock`, and the server is reached through the crate `module-api`. Here is what
//! brings them together:
//!
//! * `commands/`: one file per command: arguments, request, reply.
//! * `deprecated/`: names of earlier releases.
//! * `keys/`: how locks are written in keys.
//! * `module.rs`: what the module does when the server calls it.
//! * `events.rs`, `eviction.rs`, `quiet/`: what the server tells, and what follows.

#![forbid(unsafe_code)]

mod clock;
mod commands;
mod deprecated;
mod doctor;
mod error;
mod events;
mod eviction;
mod guardable;
mod info;
mod keys;
mod locks;
mod marker;
mod memory;
mod module;
mod outage;
mod quiet;
mod reply;
mod settings;
mod token_ceiling;
mod waiter;
