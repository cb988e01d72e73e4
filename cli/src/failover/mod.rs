//! `redis-lock failover`: a planned switch of the primary.
//!
//! A new primary normally grants no locks for a while (the quiet time), because it may not know all locks that are
//! held. This command ends that time early by passing on the old primary's proof that no lock is missing
//! (`LOCK.QUIET PROOF`). The servers verify the proof. Only in [`by_ttl`] does the command end a pause without one.

mod before_stop;
mod by_ttl;
mod checks;
mod clocks;
mod direct;
mod gather;
mod login;
mod options;
mod procedure;
mod proof;
mod saving;
mod sentinel;
mod shard;
mod slots;

pub(crate) use options::Options;

use crate::connect::Target;
use crate::failure::{Result, status};

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    options::check(target, options)?;
    if options.before_stop {
        before_stop::run(target, options)?;
    } else if options.dry_run {
        procedure::check(target, options)?.announce_dry_run();
    } else {
        procedure::carry_out(procedure::check(target, options)?)?;
    }
    Ok(status::OK)
}
