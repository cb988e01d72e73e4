//! `redis-lock failover`: moves the primary on purpose, and carries the proof that ends the new
//! primary's quiet time. The servers judge the proof; nothing here ends a quiet time without one.

mod before_stop;
mod checks;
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
