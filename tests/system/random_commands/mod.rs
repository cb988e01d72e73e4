//! A command fuzzer.
//!
//! Concurrent clients pipeline random commands: valid and invalid lock commands, and native commands that can affect a
//! lock's key. The fuzzer checks that:
//!
//! - The server does not crash, and the module does not panic.
//! - Every command gets one reply that is valid in its connection's protocol. Errors have known codes, and replies to
//!   lock commands have the expected shape.
//! - After all connections close, no waiters or watches remain, and each lock can be acquired once its key is deleted.
//! - The counters in `INFO lock` are consistent, and the module can be unloaded at the end.
//!
//! Environment variables:
//!
//! - `REDIS_LOCK_SEED`: the random seed, which a failure prints. It determines all choices regardless of the replies,
//!   but not the interleaving in the server.
//! - `REDIS_LOCK_OPERATIONS`: the number of commands per server.
//! - `REDIS_LOCK_RESULTS`: a file to which each test appends a line of results.
//!
//! `make fuzz` is a long run.

mod check;
mod client;
mod grammar;
mod run;
