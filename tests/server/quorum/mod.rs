//! Quorum locks, which are held on a majority of independent servers.

mod bad_coordinator;
mod changes;
mod clocks;
mod failures;
mod health;
mod locking;
mod nodes;
mod relay;
mod restarts;
mod settings;
mod setup;
mod sidecar;
mod slow;
mod ties;
mod watching;
