//! What is stored and replicated.

mod crash_remedies;
mod effects;
mod foreign_keys;
mod full_server;
mod permits;
mod replicas;
mod shared_effects;
