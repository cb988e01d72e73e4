//! Warns of what weakens or misleads the protection of a failover without `lock.max-ttl`.

use super::member::Member;
use super::settings::{FAILOVER_QUIET, MAX_TTL};
use super::spread::host_of;
use crate::connect::Node;

/// The time within which a primary that is cut off raises its fence.
const LEAST_DOWN_AFTER_MS: u64 = 5_000;

fn failover_quiet_ms(member: &Member) -> Option<u64> {
    let is_best_effort = member.number(MAX_TTL) == Some(0);
    member.number(FAILOVER_QUIET).filter(|_| is_best_effort)
}

pub(super) fn warn_if_off(members: &mut [Member]) {
    for member in members {
        if failover_quiet_ms(member) == Some(0) {
            member.report.warnings.push(format!(
                "With {FAILOVER_QUIET} 0, any failover can grant a lock twice. To protect locks again, send CONFIG SET \
                 {FAILOVER_QUIET} 60000, and change that line in its file."
            ));
        }
    }
}

/// The warning for a Sentinel that could promote a replica before `primary` has stopped granting.
pub(super) fn hasty_sentinel(
    primary: &Member,
    down_after_ms: u64,
    service: &str,
) -> Option<String> {
    (failover_quiet_ms(primary) > Some(0) && down_after_ms < LEAST_DOWN_AFTER_MS).then(|| {
        format!(
            "This Sentinel could replace an unreachable primary before that has stopped granting, so a lock with a short \
             TTL can get a second holder. Send SENTINEL SET {service} down-after-milliseconds {LEAST_DOWN_AFTER_MS}."
        )
    })
}

/// Warns if one host has a replica and most Sentinels. The primary, which is the first member, cannot tell the loss of
/// that host from a network cut in which it is replaced.
pub(super) fn warn_of_shared_host<'n>(
    members: &mut [Member],
    sentinels: impl Iterator<Item = &'n Node>,
) {
    let Some((primary, replicas)) = members.split_first_mut() else {
        return;
    };
    if failover_quiet_ms(primary).unwrap_or(0) == 0 {
        return;
    }
    let own = host_of(&primary.server.node);
    let watching: Vec<String> = sentinels.map(host_of).collect();
    for replica in replicas {
        let host = host_of(&replica.server.node);
        let count = watching.iter().filter(|other| **other == host).count();
        if host != own && count > watching.len() / 2 {
            replica.report.warnings.push(format!(
                "Its host {host} also has {count} of the {} Sentinels. If that host stops or fails, the primary stops granting \
                 and renewing locks until it is back, or for ten minutes, since it may have been replaced. Give each \
                 Sentinel a host of its own.",
                watching.len()
            ));
        }
    }
}
