//! Simple reference models that the real code is compared with. Property tests and fuzzers generate the histories.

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
