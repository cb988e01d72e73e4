//! Constants, commands, replies and errors. No I/O.

mod constants;
mod error;
mod info;
mod wire;

pub(crate) use constants::*;
pub use error::Error;
pub(crate) use error::{
    allowed_ttl, cannot_serve, hides_cause, is_full, is_no_reply, is_transient, needs_lookup,
    no_reply, slow_link, timed_out,
};
pub(crate) use info::Fields;
pub use info::{HolderInfo, LockInfo};
pub(crate) use wire::*;
