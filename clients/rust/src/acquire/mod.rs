//! Acquires a lock for one call, either on a single server or over a quorum.

mod quorum;
mod server;

pub(crate) use quorum::QuorumAcquisition;
pub(crate) use server::Acquisition;
