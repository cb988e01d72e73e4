//! Promotes a replica with `FAILOVER` or `CLUSTER FAILOVER`. The `FORCE` option is never used, so no write is lost.

use super::shard::Shard;
use crate::connect::Address;
use crate::deployment::wait_for;
use crate::failure::{Failure, Result, status};

pub(super) fn promote(shard: &mut Shard, address: Address) -> Result<Address> {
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
        Err(failure) => Err(Failure::failed(format!("{failure}; {}", abort(shard)))),
    }
}

/// Tries to abort a failover that hangs with writes paused. Returns a message that describes the result.
pub(super) fn abort(shard: &mut Shard) -> String {
    // Abort only if no replica has been promoted, and check that again afterwards. FAILOVER ABORT makes the old server
    // a primary again, so the shard would otherwise have two.
    let aborted = shard
        .ensure_none_promoted()
        .and_then(|()| shard.old.call(("FAILOVER", "ABORT")))
        .and_then(|_| shard.ensure_none_promoted());
    match aborted {
        Ok(()) => format!(
            "it was aborted, and {} is the primary again: check its log and masterauth",
            shard.old.node
        ),
        Err(failure) => {
            format!("check the roles, since writes may be paused until FAILOVER ABORT: {failure}")
        }
    }
}

pub(super) fn promote_in_cluster(
    shard: &mut Shard,
    address: Address,
    is_repeatable: bool,
) -> Result<Address> {
    let mut new = shard.server_at(&address);
    new.call(("CLUSTER", "FAILOVER"))?;
    let swapped = wait_for("CLUSTER FAILOVER to swap the roles", shard.timeout, || {
        Ok((new.info()?.is_primary() && !shard.old.info()?.is_primary()).then_some(()))
    });
    match swapped {
        Ok(()) => Ok(address),
        // On Redis, the primaries wait twice `cluster-node-timeout` before they vote to replace the same primary again.
        // A replica that got no votes waits four times `cluster-node-timeout` before it asks again.
        Err(timeout) if is_repeatable && timeout.status == status::FAILED => {
            Err(Failure::failed(format!(
                "{timeout}. A cluster refuses to replace the same primary twice within a short time. If {} is still \
                 the primary, wait four times cluster-node-timeout (a minute by default) and repeat the command. If \
                 it times out again, see the log of {address}",
                shard.old.node
            )))
        }
        Err(failure) => Err(failure),
    }
}
