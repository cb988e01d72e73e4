//! What keeps a cluster from replacing the primary of a shard.

use super::forecast::Replacement;
use super::member::Member;
use crate::deployment::discovery::{Electorate, Link};
use crate::reply::bytes;

/// The first member is the primary.
pub(super) fn judge(members: &mut [Member], electorate: &Electorate) -> Replacement {
    let Some((primary, replicas)) = members.split_first_mut() else {
        return Replacement::ByHand;
    };
    let id = own_line(primary).and_then(|fields| fields.into_iter().next());
    let id = id.unwrap_or_else(|| "with the CLUSTER MYID of that node".to_owned());
    for replica in replicas {
        if replica.link == Link::Indirect {
            replica.report.problems.push(format!(
                "This replica follows another replica, so it does not count for min-replicas-to-write on {}, and \
                 cannot take over. Send CLUSTER REPLICATE {id}.",
                primary.report.node
            ));
        }
        let flags = own_line(replica).and_then(|fields| fields.into_iter().nth(2));
        replica.is_barred = flags.is_some_and(|flags| flags.contains("nofailover"));
    }
    if electorate.can_elect() {
        Replacement::ByCluster
    } else {
        Replacement::ByHand
    }
}

/// What a node says of itself in `CLUSTER NODES`: its id, its address, its flags and more.
fn own_line(member: &mut Member) -> Option<Vec<String>> {
    if !member.report.was_examined {
        return None;
    }
    let nodes = member.server.call(("CLUSTER", "NODES"));
    let nodes = nodes.inspect_err(|failure| member.report.skip("check who may take over", failure));
    let nodes = nodes.ok()?;
    let text = String::from_utf8_lossy(bytes(&nodes)?);
    let line = text.lines().find(|line| line.contains(" myself,"))?;
    Some(line.split(' ').map(str::to_owned).collect())
}
