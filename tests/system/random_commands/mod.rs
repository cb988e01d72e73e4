//! A command fuzzer.
//!
//! Concurrent clients pipeline random commands: valid and invalid lock commands, and native commands that can affect a
//! lock's key. The fuzzer checks that:
//!
//! - The server does not crash, and the module does not panic.
//! - Every command gets a reply unless its connection closes. The reply is valid in the connection's protocol, errors
//!   have known codes, and replies to the main lock commands have the expected shape.
//! - A semaphore that only lock commands change never has more permits in use than its limit.
//! - After the clients disconnect, no waiters or `WATCHDOG` renewals remain, and each lock can be acquired once its key
//!   is deleted.
//! - The counters in `INFO lock` are consistent, and the module can be unloaded at the end.
//!
//! Environment variables:
//!
//! - `REDIS_LOCK_SEED`: the random seed, which a failure prints. The same seed repeats the fuzzer's random choices, but
//!   the server may interleave the clients' commands differently.
//! - `REDIS_LOCK_OPERATIONS`: the minimum number of commands per server.
//! - `REDIS_LOCK_RESULTS`: a file to which each test appends a line of results.
//!
//! `make fuzz` includes a long run of this fuzzer.

mod check;
mod client;
mod grammar;
mod run;
