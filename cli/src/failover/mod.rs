//! `redis-lock failover`: moves the primary on purpose, and carries the proof that ends the new
//! primary's quiet time. The servers judge the proof; nothing here ends a quiet time without one.

mod direct;
mod proof;
mod sentinel;
mod server;
mod shard;

use crate::connect::{Address, Mode, Target};
use crate::duration;
use crate::failure::{Failure, Result, status};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};
use sentinel::Sentinel;
use shard::Shard;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Options {
    /// The replica to promote, instead of the one that is furthest ahead
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<Address>,
    /// How long each step may take
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::seconds_by_default)]
    timeout: Duration,
    /// Go ahead even if a server is too old for proofs, so that the new primary stays quiet
    #[arg(long)]
    accept_quiet_time: bool,
}

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    check(target, options)?;
    // Stopping halfway would leave writes paused or roles unsaved, and every step has a timeout.
    SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]).thread_block()?;

    let primary = target.connect()?;
    let is_cluster = primary.mode == Mode::Cluster;
    let mut shard = Shard::inspect(primary.node, options.timeout)?;
    let service = target.service.as_deref();
    let mut sentinel = service
        .map(|service| Sentinel::connect(target, service))
        .transpose()?;
    if sentinel.is_none() && !is_cluster {
        direct::ensure_no_sentinels(&mut shard)?;
    }
    shard.ensure_login(options.to.as_ref())?;
    if !options.accept_quiet_time {
        proof::ensure_supported(&mut shard, options.to.as_ref(), sentinel.is_some())?;
    }
    let address = match &mut sentinel {
        Some(sentinel) => sentinel::promote(&mut shard, sentinel)?,
        None if is_cluster => direct::promote_in_cluster(&mut shard, options.to.as_ref())?,
        None => direct::promote(&mut shard, options.to.as_ref())
            .inspect_err(|_| shard.report_quiet_time())?,
    };
    shard::announce(format!(
        "{address} is the primary, in place of {}",
        shard.old.node
    ));

    // The roles have changed, so a step that fails no longer stops the later ones.
    if sentinel.is_none() && !is_cluster {
        shard.repoint_replicas(&address);
    }
    let proved = proof::carry(&mut shard, &address);
    if let Some(sentinel) = &mut sentinel {
        shard.note(sentinel.await_end(&address, options.timeout));
    }
    // A cluster saves the roles by itself.
    if !is_cluster {
        shard.save_roles();
    }
    if shard.has_failed_steps {
        shard.note(proved);
        return Err(Failure::failed(
            "the primary has moved, but the steps above are left to do",
        ));
    }
    proved.map(|()| status::OK)
}

fn check(target: &Target, options: &Options) -> Result<()> {
    let problem = match &target.service {
        _ if options.timeout < Duration::from_secs(1) => "--timeout must be at least 1s",
        Some(_) if options.to.is_some() => {
            "Sentinel chooses the replica: use replica-priority, not --to"
        }
        None if target.seeds.len() > 1 => "give one URL: that of the primary to replace",
        _ => return Ok(()),
    };
    Err(Failure::usage(problem))
}
