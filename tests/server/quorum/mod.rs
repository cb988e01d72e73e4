//! Locks over several servers.

mod clocks;
mod failures;
mod locking;
mod nodes;
mod settings;
mod sidecar;
