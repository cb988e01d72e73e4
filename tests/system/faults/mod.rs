//! Fault injection: the lock guarantees must hold while servers and clients fail.
//!
//! Many clients compete for a few locks while faults are injected. Their requests and replies form a history, which
//! [`check`] verifies. `planted` tests the checker itself. `docs/contributing/testing.md` lists what may be lost under
//! each class of fault.
//!
//! - `REDIS_LOCK_SEED`: the random seed, which a failure prints. It does not reproduce the interleaving in the server.
//! - `REDIS_LOCK_OPERATIONS`: the minimum number of requests per call of `run::run`, as `100000`, or with overrides for
//!   some servers, as `100000 valkey-9.1=1000000`.
//! - `REDIS_LOCK_RESULTS`: a file to which each call of `run::run` appends a line of results.
//!
//! `make torture` is a long run. Do not change the machine's clock while it runs.

mod check;
#[cfg(target_os = "linux")]
mod clock;
mod cluster;
mod connection;
mod crossed;
mod driver;
mod history;
mod planted;
mod replication;
mod run;
mod sentinel;
mod server;
mod stage;
mod standing_still;
