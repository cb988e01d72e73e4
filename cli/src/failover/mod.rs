//! `redis-lock failover`: moves the primary on purpose, and carries the proof that ends the new
//! primary's quiet time. The servers judge the proof; nothing here ends a quiet time without one.

mod checks;
mod direct;
mod login;
mod proof;
mod rights;
mod saving;
mod sentinel;
mod shard;

use crate::connect::{Address, Mode, Target};
use crate::duration;
use crate::failure::{Failure, Result, status};
use checks::Checks;
use clap::Args;
use nix::sys::signal::{SigSet, Signal};
use rights::{CLUSTER_FAILOVER, FAILOVER, REPLICAOF};
use sentinel::{Method, Sentinel};
use shard::{Shard, announce};
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Options {
    /// The replica to promote, instead of the one that is furthest ahead
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<Address>,
    /// How long each step may take
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::seconds_by_default)]
    timeout: Duration,
    /// Go ahead even if no proof can end the quiet time of the new primary
    #[arg(long)]
    accept_quiet_time: bool,
    /// Only check whether a failover would work, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not save the roles with CONFIG REWRITE, for servers whose configuration is generated
    #[arg(long)]
    no_rewrite: bool,
}

/// Who changes the roles, and whom they promote.
enum Plan<'a> {
    Plain(Address),
    Cluster(Address),
    Sentinel(Box<Sentinel<'a>>, Method),
}

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    check_options(target, options)?;
    let primary = target.connect()?;
    let is_cluster = primary.mode == Mode::Cluster;
    let mut shard = Shard::inspect(primary.node, options.timeout)?;
    // A cluster saves the roles by itself.
    let saves_roles = !is_cluster && !options.no_rewrite;

    let mut checks = Checks::default();
    let (mut plan, candidates) = plan(target, options, is_cluster, &mut shard, &mut checks)?;
    login::check(&mut shard, &candidates, &mut checks)?;
    if !options.accept_quiet_time {
        proof::check(&mut shard, &candidates, is_cluster, &mut checks)?;
    }
    // Sentinel rewrites the files in any case.
    if saves_roles || matches!(plan, Plan::Sentinel(..)) {
        saving::check_start(&mut shard, &mut checks)?;
    }
    if saves_roles {
        saving::check_right(&mut shard, options.dry_run, &mut checks)?;
    }
    checks.conclude()?;
    if options.dry_run {
        let names: Vec<String> = candidates.iter().map(Address::to_string).collect();
        announce(format!(
            "{} can take over from {}; nothing was changed",
            names.join(" or "),
            shard.old.node
        ));
        return Ok(status::OK);
    }

    // Stopping halfway would leave writes paused or roles unsaved, and every step has a timeout.
    SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]).thread_block()?;
    if saves_roles {
        saving::rehearse(&mut shard)?;
    }
    let address = match &mut plan {
        Plan::Sentinel(sentinel, method) => sentinel::promote(&mut shard, sentinel, *method)?,
        Plan::Cluster(new) => direct::promote_in_cluster(&mut shard, new.clone())?,
        Plan::Plain(new) => {
            direct::promote(&mut shard, new.clone()).inspect_err(|_| shard.report_quiet_time())?
        }
    };
    announce(format!(
        "{address} is the primary, in place of {}",
        shard.old.node
    ));

    // The roles have changed, so a step that fails no longer stops the later ones.
    if matches!(plan, Plan::Plain(_)) {
        shard.repoint_replicas(&address);
    }
    let proved = proof::carry(&mut shard, &address);
    if let Plan::Sentinel(sentinel, _) = &mut plan {
        shard.note(sentinel.await_end(&address, options.timeout));
    }
    if saves_roles {
        saving::save_roles(&mut shard);
    }
    if shard.has_failed_steps {
        shard.note(proved);
        return Err(Failure::failed(
            "the primary has moved, but the steps above are left to do",
        ));
    }
    proved.map(|()| status::OK)
}

/// Returns a plan, whose rights it checks, and the replicas that may be promoted by it.
fn plan<'a>(
    target: &'a Target,
    options: &Options,
    is_cluster: bool,
    shard: &mut Shard,
    checks: &mut Checks,
) -> Result<(Plan<'a>, Vec<Address>)> {
    if let Some(service) = &target.service {
        let mut sentinel = Box::new(Sentinel::connect(target, service)?);
        let candidates = shard.candidates()?;
        let method = sentinel::plan(shard, &mut sentinel, checks)?;
        return Ok((Plan::Sentinel(sentinel, method), candidates));
    }
    if !is_cluster {
        direct::ensure_no_sentinels(shard, checks)?;
    }
    let new = shard.choose(options.to.as_ref())?;
    let mut lacks = Vec::new();
    let plan = if is_cluster {
        lacks.push(rights::lack(
            &mut shard.server_at(&new),
            &[CLUSTER_FAILOVER],
        )?);
        Plan::Cluster(new.clone())
    } else {
        lacks.push(rights::lack(&mut shard.old, &[FAILOVER])?);
        for other in shard
            .replicas
            .iter_mut()
            .filter(|other| other.address != new)
        {
            lacks.push(rights::lack(&mut other.server, &[REPLICAOF])?);
        }
        Plan::Plain(new.clone())
    };
    for lack in lacks.into_iter().flatten() {
        checks.refuse(lack);
    }
    Ok((plan, vec![new]))
}

fn check_options(target: &Target, options: &Options) -> Result<()> {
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
