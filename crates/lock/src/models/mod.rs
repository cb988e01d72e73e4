//! Models that are too simple to be wrong, and the same histories run by them and by what ships. Unit tests
//! make the histories up, and so do fuzzers.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::too_many_lines,
    reason = "these are tests, though fuzzers can run them too"
)]

pub mod engine;
#[cfg(test)]
mod messages;
pub mod rules;
