//! Locks over a quorum: Redlock, carried out by a coordinator.

mod acquisition;
mod coordinators;
mod line;

pub(crate) use acquisition::QuorumAcquisition;
pub(crate) use coordinators::{Coordinators, Reservation};
pub(crate) use line::Lines;
