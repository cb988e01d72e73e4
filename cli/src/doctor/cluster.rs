//! Checks whether a cluster could replace the primary of a shard.

use super::forecast::Replacement;
use super::member::Member;
use crate::connect::node_table::Line;
use crate::deployment::discovery::{Electorate, Link};

/// Returns who would replace the primary if it crashed: the cluster or the operator. The primary is the first of
/// `members`. Also reports replicas that follow another replica, and sets each replica's `is_barred`.
pub(super) fn judge(members: &mut [Member], electorate: &Electorate) -> Replacement {
    let Some((primary, replicas)) = members.split_first_mut() else {
        return Replacement::ByHand;
    };
    let id = own_line(primary).map(|line| line.id);
    let id = id.unwrap_or_else(|| "with the CLUSTER MYID of that node".to_owned());
    for replica in replicas {
        if replica.link == Link::Indirect {
            replica.report.problems.push(format!(
                "This replica follows another replica, so it does not count for min-replicas-to-write on {}, and \
                 cannot take over. Send CLUSTER REPLICATE {id}.",
                primary.report.node
            ));
        }
        replica.is_barred = own_line(replica).is_some_and(|line| line.has_flag("nofailover"));
    }
    if electorate.can_elect() {
        Replacement::ByCluster
    } else {
        Replacement::ByHand
    }
}

fn own_line(member: &mut Member) -> Option<Line> {
    if !member.report.was_examined {
        return None;
    }
    let table = member.server.node_table();
    let table = table.inspect_err(|failure| {
        member
            .report
            .skip("check which replicas can be promoted", failure);
    });
    Some(table.ok()?.own)
}
