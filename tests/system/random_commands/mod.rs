//! A fuzzer of commands: clients send whatever there is to send, and the server lives.
//!
//! Some clients send random commands at the same time, in pipelines: those of locks, right and wrong,
//! and those of the server that can reach the key of a lock in any way. What must hold:
//!
//! - The server does not crash, and nothing of the module panics.
//! - Every command gets one reply, well-formed in the protocol of its connection, with a code that is
//!   known if it is an error. What a lock command answers is of the kind that it may answer.
//! - When all connections are closed, nobody waits and nothing is watched, and each lock can be had
//!   once its key is deleted.
//! - The counters of `INFO lock` fit each other, and in the end the module can be unloaded.
//!
//! - `REDIS_LOCK_SEED`: the commands of a run, as a failure shows it. All choices come from it alone,
//!   and none from what a server answers; how the connections meet in the server is not repeated.
//! - `REDIS_LOCK_OPERATIONS`: how many commands are sent to each server.
//! - `REDIS_LOCK_RESULTS`: a file to which each test adds a line with what it did.
//!
//! `make fuzz` is a long run.

mod check;
mod client;
mod grammar;
mod run;
