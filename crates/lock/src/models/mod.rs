//! Model tests, which check the real code on sequences of operations that property tests and fuzzers generate.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::too_many_lines,
    reason = "these are tests, though fuzzers can run them too"
)]

pub mod engine;
pub(crate) mod gates;
#[cfg(test)]
mod messages;
pub mod rules;
