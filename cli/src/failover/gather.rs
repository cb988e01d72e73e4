//! Makes all replicas of a cluster shard follow the new primary.
//!
//! In Redis, a replica that learns of a failover from the old primary first can keep following the
//! old primary. It then does not count for `min-replicas-to-write`, and cannot take over.

use super::shard::{Shard, announce};
use crate::connect::{Address, in_parallel};
use crate::deployment::{Server, is_same, wait_for};
use crate::failure::{Failure, Result, report, status};
use crate::reply::{error, text};
use std::time::Duration;

/// How long to wait for a replica to follow the new primary by itself. Most replicas do, and an unnecessary
/// `CLUSTER REPLICATE` can cause a full resync.
const GRACE: Duration = Duration::from_secs(2);

pub(super) fn gather(shard: &mut Shard, new: &Address) {
    let timeout = shard.timeout;
    let replicas = shard.replicas.iter_mut();
    let replicas = replicas.filter(|replica| replica.address != *new);
    let servers = replicas.map(|replica| &mut replica.server);
    let outcomes = in_parallel(servers.chain(&mut shard.others), |server| {
        redirect(server, new, timeout).map_err(|failure| {
            failure.context(format!(
                "{} does not follow {new}, so send it CLUSTER REPLICATE with the CLUSTER MYID of that node",
                server.node
            ))
        })
    });
    for outcome in outcomes {
        match outcome {
            Err(failure) if failure.status == status::REFUSED => {
                report(format!("WARNING: {failure}"));
            }
            outcome => shard.note(outcome),
        }
    }
}

fn redirect(replica: &mut Server, new: &Address, timeout: Duration) -> Result<()> {
    let follows = |replica: &mut Server| -> Result<bool> {
        let primary = replica.info()?.primary();
        Ok(primary.is_some_and(|primary| is_same(&primary, new)) || follows_by_id(replica, new))
    };
    if wait_for("it", GRACE, || Ok(follows(replica)?.then_some(()))).is_ok() {
        return Ok(());
    }
    let id = text(&Server::new(replica.node.at(new)).call(("CLUSTER", "MYID"))?);
    wait_for("it to accept the new primary", timeout, || {
        if follows(replica)? {
            return Ok(Some(()));
        }
        match error(&replica.send(("CLUSTER", "REPLICATE", &id))?) {
            None => Ok(Some(())),
            Some(refusal) if refusal.starts_with("NOPERM") => {
                Err(Failure::new(status::REFUSED, refusal))
            }
            // The replica refuses the command until it has learned that `new` is a primary. Return `UNREACHABLE`, which
            // makes `wait_for` retry.
            Some(refusal) => Err(Failure::new(status::UNREACHABLE, refusal)),
        }
    })?;
    announce(format!("{} follows {new}", replica.node));
    Ok(())
}

/// Whether `replica` follows `new`, going by node id. Replicas and clients may reach a primary at
/// different addresses.
fn follows_by_id(replica: &mut Server, new: &Address) -> bool {
    let primary = Server::new(replica.node.at(new)).node_table();
    let tables = primary.ok().zip(replica.node_table().ok());
    tables.is_some_and(|(primary, replica)| replica.own.primary == primary.own.id)
}
