//! Warns of what weakens or misleads the protection of a failover without `lock.max-ttl`.

use super::member::Member;
use super::settings::{FAILOVER_QUIET, MAX_TTL};
use super::spread::host_of;
use crate::connect::Node;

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
                "Its host {host} also has {count} of the {} Sentinels. If that host fails, the primary stops granting \
                 and renewing locks for up to ten minutes, since it may have been replaced. Give each Sentinel a host \
                 of its own.",
                watching.len()
            ));
        }
    }
}
