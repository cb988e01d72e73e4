//! A lock that is held, lost or released, and the arithmetic of its lease.

mod alarm;
mod handle;
mod held;
mod report;
mod scheduler;
mod term;

pub(crate) use handle::Handle;
pub(crate) use held::{Lease, Renewal};
pub(crate) use report::{DeliverOn, HoldReport};
pub(crate) use scheduler::{let_renewals_run, schedule, start_task};
pub(crate) use term::Term;
