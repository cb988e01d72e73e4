//! What is stored and replicated.

mod effects;
mod foreign_keys;
mod full_server;
mod permits;
mod replicas;
mod shared_effects;
