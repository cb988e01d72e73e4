//! One call's wait: on a server, or over a quorum.

mod quorum;
mod server;

pub(crate) use quorum::QuorumAcquisition;
pub(crate) use server::Acquisition;
