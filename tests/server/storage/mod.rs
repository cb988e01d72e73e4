//! What is stored and replicated.

mod effects;
mod foreign_keys;
mod replicas;
mod shared_effects;
