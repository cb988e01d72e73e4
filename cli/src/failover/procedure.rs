//! The steps of a failover: run the checks, promote a replica, let it grant locks at once by passing on the old
//! primary's `LOCK.QUIET PROOF`, and save the new roles to the configuration files.

use super::by_ttl::History;
use super::checks::Checks;
use super::options::{Options, SENTINEL_CHOOSES};
use super::proof::Route;
use super::sentinel::{self, Method, Sentinel};
use super::shard::{Shard, announce};
use super::{clocks, direct, gather, login, proof, saving, slots};
use crate::connect::{Address, Target};
use crate::deployment::discovery::{self, Group, Supervisor};
use crate::deployment::rights::{self, CLUSTER_FAILOVER, FAILOVER, REPLICAOF};
use crate::failure::{Failure, Result};
use nix::sys::signal::{SigSet, Signal};

/// The failover mechanism, with the replica to promote unless Sentinel chooses it.
enum Plan {
    Plain(Address),
    Cluster(Address),
    Sentinel(Box<Sentinel>, Method),
}

impl Plan {
    fn route(&self) -> Route {
        match self {
            Self::Plain(_) | Self::Sentinel(_, Method::Coordinated) => Route::Handover,
            Self::Sentinel(_, Method::Paused) => Route::Program,
            Self::Cluster(_) => Route::ClusterBus,
        }
    }
}

/// A failover that has passed its checks. Nothing has been changed yet.
pub(super) struct Checked {
    pub(super) shard: Shard,
    plan: Plan,
    candidates: Vec<Address>,
    saves_roles: bool,
    /// Whether an operator can repeat the command after a failure. That is not so in a stop hook.
    is_repeatable: bool,
}

impl Checked {
    pub(super) fn announce_dry_run(&self) {
        let names: Vec<String> = self.candidates.iter().map(Address::to_string).collect();
        announce(format!(
            "{} can take over from {}; nothing was changed",
            names.join(" or "),
            self.shard.old.node
        ));
    }

    /// Repeats the check for slot migrations, since a reshard may have begun while the caller waited.
    pub(super) fn check_slots_again(&mut self) -> Result<()> {
        let mut checks = Checks::default();
        if let Plan::Cluster(new) = &self.plan {
            slots::check(&mut self.shard, new, &mut checks);
        }
        checks.conclude()
    }
}

/// The signals that must not end the program during a failover.
pub(super) fn interruptions() -> SigSet {
    SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP])
}

pub(super) fn check(target: &Target, options: &Options) -> Result<Checked> {
    let mut checks = Checks::default();
    let group = find(target, options, &mut checks)?;
    let is_cluster = matches!(group.supervisor, Supervisor::Cluster(_));
    let mut shard = Shard::new(group.servers, options, &mut checks)?;
    for replica in &mut shard.replicas {
        replica.needs_module = !options.without_module;
    }
    // A cluster persists its nodes' roles itself, so it needs no CONFIG REWRITE.
    let saves_roles = !is_cluster && !options.no_rewrite;

    let (plan, candidates) = plan(group.supervisor, options, &mut shard, &mut checks)?;
    login::check(&mut shard, &candidates, &mut checks)?;
    let without_proof = if options.accept_quiet_time || options.without_module {
        candidates.clone()
    } else {
        proof::check(&mut shard, &candidates, plan.route(), &mut checks)?
    };
    // A successor without the module keeps no locks, and a stop hook has no operator who could act on the warning.
    if !options.without_module && !options.before_stop {
        for address in &without_proof {
            let mut new = shard.server_at(address);
            clocks::warn_of_skew(&mut shard.old, &mut new, &mut checks);
        }
    }
    // Sentinel runs CONFIG REWRITE even with `--no-rewrite`.
    if saves_roles || matches!(plan, Plan::Sentinel(..)) {
        saving::check_start(&mut shard, &mut checks)?;
    }
    if saves_roles {
        saving::check_right(&mut shard, options.dry_run, &mut checks)?;
    }
    // Check for slot migrations last, so that the result is as fresh as possible: a reshard can begin at any time.
    if let Plan::Cluster(new) = &plan {
        slots::check(&mut shard, new, &mut checks);
    }
    checks.conclude()?;
    Ok(Checked {
        shard,
        plan,
        candidates,
        saves_roles,
        is_repeatable: !options.before_stop,
    })
}

pub(super) fn carry_out(checked: Checked) -> Result<()> {
    let Checked {
        mut shard,
        mut plan,
        saves_roles,
        is_repeatable,
        ..
    } = checked;
    // Block signals, since stopping halfway could leave writes paused or roles unsaved. Every step has a timeout, so
    // the program still ends by itself.
    interruptions().thread_block()?;
    if saves_roles {
        saving::rehearse(&mut shard)?;
    }
    let history = History::read(&mut shard.old)?;
    let address = match &mut plan {
        Plan::Sentinel(sentinel, method) => sentinel::promote(&mut shard, sentinel, *method)?,
        Plan::Cluster(new) => direct::promote_in_cluster(&mut shard, new.clone(), is_repeatable)?,
        Plan::Plain(new) => {
            direct::promote(&mut shard, new.clone()).inspect_err(|_| shard.report_quiet_time())?
        }
    };
    announce(format!(
        "{address} is the primary, in place of {}",
        shard.old.node
    ));

    // The replica has been promoted. From here on, run the remaining steps even if one fails, so that the shard is not
    // left half reconfigured.
    if matches!(plan, Plan::Plain(_)) {
        shard.repoint_replicas(&address);
    }
    let proved = proof::carry(&mut shard, &address, plan.route(), history.as_ref());
    match &mut plan {
        Plan::Sentinel(sentinel, method) => {
            shard.note(sentinel.await_end(&address, shard.timeout));
            if *method == Method::Coordinated {
                sentinel::release_clients(&mut shard.old);
            }
        }
        Plan::Cluster(_) => gather::gather(&mut shard, &address),
        Plan::Plain(_) => {}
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
    proved
}

/// Discovers the primary to replace, and its replicas.
fn find(target: &Target, options: &Options, checks: &mut Checks) -> Result<Group> {
    let Ok([entry]) = <[_; 1]>::try_from(discovery::entries(target)?) else {
        return Err(Failure::usage(
            "this Sentinel monitors several primaries: name one with --sentinel",
        ));
    };
    let named = entry.node.clone();
    let group = entry.group();
    // Unless this is a dry run or `--to` is given, refuse a replica's address. A failover turns the old primary into a
    // replica, so this keeps an accidentally repeated command from moving the primary again.
    if let Some(primary) = group.servers.first().filter(|primary| !primary.is_entry) {
        let fact = format!("{named} is a replica: its primary is {}", primary.node);
        match options.to {
            Some(_) => {}
            None if options.dry_run && options.before_stop => {}
            None if options.dry_run => {
                checks.warn(format!("{fact}. Without --dry-run, give the primary's URL"));
            }
            None => return Err(Failure::failed(fact)),
        }
    }
    Ok(group)
}

/// Chooses the failover mechanism and checks the rights that it needs. Also returns the replicas
/// that may be promoted.
fn plan(
    supervisor: Supervisor,
    options: &Options,
    shard: &mut Shard,
    checks: &mut Checks,
) -> Result<(Plan, Vec<Address>)> {
    let is_cluster = matches!(supervisor, Supervisor::Cluster(_));
    match supervisor {
        Supervisor::Sentinels(_) if options.to.is_some() => {
            return Err(Failure::usage(SENTINEL_CHOOSES));
        }
        Supervisor::Sentinels(watch) => {
            let mut sentinel = Box::new(Sentinel::connect(watch)?);
            let candidates = shard.candidates()?;
            let method = sentinel::plan(shard, &mut sentinel, checks)?;
            return Ok((Plan::Sentinel(sentinel, method), candidates));
        }
        Supervisor::Unknown {
            failure,
            is_watched: true,
        } => {
            return Err(Failure::usage(format!(
                "Sentinels monitor this primary, and would undo the failover: use --sentinel. Asking them failed: \
                 {failure}"
            )));
        }
        Supervisor::Unknown { failure, .. } => {
            checks.skip("whether Sentinels monitor the primary", failure);
        }
        Supervisor::Cluster(Err(failure)) => checks.skip("for replicas that are down", failure),
        Supervisor::Cluster(Ok(_)) | Supervisor::Nobody => {}
    }
    let wanted = match &options.to {
        Some(address) if is_cluster => Some(shard.announced(address)),
        address => address.clone(),
    };
    let new = shard.choose(wanted.as_ref())?;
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
