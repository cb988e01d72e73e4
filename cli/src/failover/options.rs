//! The options of `redis-lock failover`.

use crate::connect::{Address, Target};
use crate::duration;
use crate::failure::{Failure, Result};
use clap::Args;
use std::time::Duration;

pub(super) const SENTINEL_CHOOSES: &str =
    "Sentinel chooses the replica: use replica-priority, not --to";

#[derive(Args, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Options {
    /// The replica to promote, instead of the one that is furthest ahead
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) to: Option<Address>,
    /// How long each step may take. With --before-stop, the limit for everything, 60s by default
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::seconds_by_default)]
    #[arg(default_value_if("before_stop", "true", "60s"))]
    pub(super) timeout: Duration,
    /// Go ahead even if no proof can end the quiet time of the new primary
    #[arg(long)]
    pub(super) accept_quiet_time: bool,
    /// Go ahead even if the replicas lack the module, in order to remove it
    #[arg(long)]
    pub(super) without_module: bool,
    /// Only check whether a failover would work, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not save the roles with CONFIG REWRITE, for servers whose configuration is generated
    #[arg(long)]
    pub(super) no_rewrite: bool,
    /// Prepare for the stop of the server at --url: a primary hands over, a replica waits until it can be spared
    #[arg(long, conflicts_with_all = ["to", "accept_quiet_time", "without_module"])]
    pub(crate) before_stop: bool,
}

pub(super) fn check(target: &Target, options: &Options) -> Result<()> {
    let problem = match &target.service {
        _ if options.timeout < Duration::from_secs(1) => "--timeout must be at least 1s",
        Some(_) if options.to.is_some() => SENTINEL_CHOOSES,
        None if target.seeds.len() > 1 => "give one URL: that of the primary to replace",
        _ => return Ok(()),
    };
    Err(Failure::usage(problem))
}
