//! Tests that run random concurrent clients, and check that their recorded replies satisfy the lock guarantees.

mod exclusive;
mod mixed;
