//! Failovers that the servers carry out among themselves. None is forced, so none loses a write.

use super::server::{Server, wait_for};
use super::shard::Shard;
use crate::connect::Address;
use crate::failure::{Failure, Result};
use crate::reply::number_field;

/// Every Sentinel subscribes to this on the servers that it monitors.
const SENTINEL_CHANNEL: &str = "__sentinel__:hello";

pub(super) fn ensure_no_sentinels(shard: &mut Shard) -> Result<()> {
    let subscribers = shard.old.send(("PUBSUB", "NUMSUB", SENTINEL_CHANNEL))?;
    if number_field(&subscribers, SENTINEL_CHANNEL) > Some(0) {
        return Err(Failure::usage(
            "Sentinels monitor this primary, and would undo the failover: use --sentinel",
        ));
    }
    Ok(())
}

pub(super) fn promote(shard: &mut Shard, wanted: Option<&Address>) -> Result<Address> {
    let address = shard.choose(wanted)?;
    let mut new = shard.server_at(&address);
    let old = &mut shard.old;
    let catch_up_ms = (shard.timeout / 2).as_millis().to_string();
    old.call((
        "FAILOVER",
        "TO",
        &address.host,
        address.port,
        "TIMEOUT",
        catch_up_ms,
    ))?;
    let ended = wait_for("FAILOVER to end", shard.timeout, || {
        Ok(Some(old.info()?).filter(|info| !info.is_failing_over()))
    });
    match ended {
        Ok(info) if info.is_primary() => Err(Failure::failed(format!(
            "{address} did not take over, and {} is still the primary: its log says why",
            old.node
        ))),
        Ok(_) => Ok(address),
        Err(failure) => {
            let outcome = abort(old, &mut new).unwrap_or_else(|failure| {
                format!(
                    "check both roles, since writes may be paused until FAILOVER ABORT: {failure}"
                )
            });
            Err(Failure::failed(format!("{failure}; {outcome}")))
        }
    }
}

/// Ends a failover that hangs with writes paused, as it does when the old primary cannot log in to
/// the new one. If the replica has taken over, aborting would make two primaries.
fn abort(old: &mut Server, new: &mut Server) -> Result<String> {
    let mut ensure_replica = || {
        if new.info()?.is_primary() {
            return Err(Failure::failed(format!(
                "{} has become a primary",
                new.node
            )));
        }
        Ok(())
    };
    ensure_replica()?;
    old.call(("FAILOVER", "ABORT"))?;
    ensure_replica()?;
    Ok(format!(
        "it was aborted, and {} is the primary again: check its log and masterauth",
        old.node
    ))
}

pub(super) fn promote_in_cluster(shard: &mut Shard, wanted: Option<&Address>) -> Result<Address> {
    let address = shard.choose(wanted)?;
    let mut new = shard.server_at(&address);
    new.call(("CLUSTER", "FAILOVER"))?;
    wait_for("CLUSTER FAILOVER to swap the roles", shard.timeout, || {
        Ok((new.info()?.is_primary() && !shard.old.info()?.is_primary()).then_some(()))
    })?;
    Ok(address)
}
