//! Checks the Sentinels, and chooses a failover method. The choice depends on Sentinel's version, on its addresses of
//! the replicas, and on the ACL permissions of the Sentinels' users and of our own user.

use super::leader::Sentinel;
use crate::deployment::rights::{
    self, CONFIG_GET, CONFIG_SET, FAILOVER, KILL, PAUSE, Probe, REPLICAOF, SENTINEL_FAILOVER,
    UNPAUSE,
};
use crate::deployment::sentinel_rights::{self, PROMOTION, SUPERVISION};
use crate::deployment::sentinels::View;
use crate::deployment::{Server, is_same, wait_for};
use crate::failover::checks::Checks;
use crate::failover::shard::Shard;
use crate::failure::{Failure, Result};
use crate::reply::text_field;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::failover) enum Method {
    /// `SENTINEL FAILOVER ... COORDINATED`, in which the primary itself passes its role to a replica. Needs Valkey 9.0.
    Coordinated,
    /// This program pauses the primary while Sentinel promotes a replica.
    Paused,
}

const COORDINATION_NEEDS: [Probe; 3] = [FAILOVER, PAUSE, UNPAUSE];
const PAUSING_NEEDS: [Probe; 5] = [CONFIG_GET, CONFIG_SET, PAUSE, KILL, REPLICAOF];

pub(in crate::failover) fn plan(
    shard: &mut Shard,
    sentinel: &mut Sentinel,
    checks: &mut Checks,
) -> Result<Method> {
    check_views(shard, sentinel, checks);
    if let Some(lack) = rights::lack(&mut sentinel.server, &[SENTINEL_FAILOVER])? {
        checks.refuse(lack);
    }

    let hello = sentinel.server.call("HELLO")?;
    let is_valkey = text_field(&hello, "server").as_deref() == Some("valkey");
    let version = text_field(&hello, "version").filter(|_| is_valkey);
    let version = version.unwrap_or_default();
    let major = version.split('.').next().and_then(|text| text.parse().ok());
    let can_coordinate = major >= Some(9_u32)
        && !(sentinel.view()).is_ok_and(|view| has_unlisted_address(shard, &view));

    let mut needs = [PROMOTION, SUPERVISION].concat();
    // The Sentinel of Valkey 9.0.0 sends FAILOVER ABORT in every failover (valkey#2779), so its user needs permission
    // for FAILOVER too.
    needs.extend((version == "9.0.0").then_some(FAILOVER));
    match sentinels_lack(shard, &needs) {
        Ok(lacks) => lacks.into_iter().for_each(|lack| checks.refuse(lack)),
        Err(failure) => checks.skip("the Sentinels' rights", failure),
    }

    let may_coordinate = if can_coordinate {
        let lacks = sentinels_lack(shard, &COORDINATION_NEEDS);
        lacks.map(|lacks| lacks.is_empty()).ok()
    } else {
        Some(false)
    };
    if may_coordinate == Some(true) {
        return Ok(Method::Coordinated);
    }
    match lack_for_pausing(&mut shard.old)? {
        Some(_) if may_coordinate.is_none() => return Ok(Method::Coordinated),
        Some(lack) => checks.refuse(lack),
        None => {}
    }
    Ok(Method::Paused)
}

/// Whether Sentinel knows a replica by another address than the primary lists, as when it has resolved a host name. The
/// primary compares the two as text, and would refuse Sentinel's `FAILOVER TO`.
fn has_unlisted_address(shard: &Shard, view: &View) -> bool {
    view.replicas.iter().any(|known| {
        let address = known.address();
        shard.replicas.iter().any(|replica| {
            address != replica.address
                && (known.run_id() == replica.info.field("run_id")
                    || is_same(&address, &replica.address))
        })
    })
}

fn lack_for_pausing(old: &mut Server) -> Result<Option<Failure>> {
    let user = old.node.user().to_owned();
    // If ACL DRYRUN fails, assume that we may run CLIENT UNPAUSE. That is safe because `promote_while_paused` tries
    // CLIENT UNPAUSE before it pauses writes.
    let denied = rights::denied_to(old, &user, &[UNPAUSE]).unwrap_or_default();
    Ok(rights::lack(old, &PAUSING_NEEDS)?.or(rights::refusal(old, &user, &denied)))
}

fn check_views(shard: &Shard, sentinel: &mut Sentinel, checks: &mut Checks) {
    // Wait now until Sentinel is ready to promote a replica, rather than later while writes are paused. A timeout is
    // ignored, since the checks below decide whether to refuse the failover.
    let _ = wait_for("Sentinel", shard.timeout, || {
        let view = sentinel.view()?;
        Ok((view.is_ready() || !view.faults().is_empty()).then_some(()))
    });
    let view = match sentinel.view() {
        Ok(view) => view,
        Err(failure) => return checks.skip("the Sentinels' passwords", failure),
    };
    let leader = sentinel.server.node.clone();
    let mut faults = view.faults();
    if faults.is_empty() && !view.knows_replica() {
        faults.push(view.lack_of_replica());
    }
    for fault in faults {
        checks.refuse(Failure::failed(fault).context(&leader));
    }
    for peer in &view.peers {
        let mut peer = Server::new(leader.at(&peer.address()));
        match View::read(&mut peer, &sentinel.service) {
            Ok(other) => {
                let mut faults = other.faults();
                let named = other.primary.address();
                if !is_same(&named, &view.primary.address()) {
                    faults.push(format!(
                        "This Sentinel takes {named} for the primary. Wait until all agree."
                    ));
                }
                for fault in faults {
                    checks.refuse(Failure::failed(fault).context(&peer.node));
                }
                sentinel.peers.push(peer);
            }
            Err(failure) => checks.skip("a Sentinel", failure),
        }
    }
}

/// Collects the ACL permissions that the Sentinels' users lack on the primary or its direct replicas. Fails if one of
/// these servers cannot be checked.
fn sentinels_lack(shard: &mut Shard, needs: &[Probe]) -> Result<Vec<Failure>> {
    let mut lacks = Vec::new();
    for server in shard.servers() {
        let found = sentinel_rights::lacks(server, needs)?.into_iter();
        lacks.extend(found.map(|lack| Failure::failed(lack).context("Sentinel would hang")));
    }
    Ok(lacks)
}
