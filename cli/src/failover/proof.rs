//! Carries the old primary's proof to the new one.

use super::server::{Server, wait_for};
use super::shard::{Replica, Shard, announce};
use crate::connect::Address;
use crate::failure::{Failure, Result, status};
use crate::reply::{bytes, error, text_field};
use crate::text::duration;
use redis::{ToRedisArgs, Value};

const MAX_TTL: &str = "lock.max-ttl";

/// Fails if a replica that may be promoted would have a quiet time that no proof can end.
pub(super) fn ensure_supported(
    shard: &mut Shard,
    wanted: Option<&Address>,
    sentinel_chooses: bool,
) -> Result<()> {
    let chosen = shard.choose(wanted)?;
    let primary_knows = shard.old.info()?.knows_proofs();
    let may_be_promoted = |replica: &&mut Replica| {
        replica.address == chosen || sentinel_chooses && replica.is_candidate()
    };
    for replica in shard.replicas.iter_mut().filter(may_be_promoted) {
        replica.check()?;
        let outdated = match (primary_knows, replica.info.knows_proofs()) {
            (true, true) => continue,
            (true, false) => replica.address.to_string(),
            (false, _) => shard.old.node.to_string(),
        };
        let settings = replica.server.send(("CONFIG", "GET", MAX_TTL))?;
        if text_field(&settings, MAX_TTL).as_deref() != Some("0") {
            return Err(Failure::failed(format!(
                "{outdated} is too old for proofs, so the new primary would grant no locks during \
                 its quiet time. Nothing was changed: follow \"Step 2 with redis-cli\" in the \
                 runbooks, or use --accept-quiet-time"
            )));
        }
    }
    Ok(())
}

/// Fails with the status `BUSY` if the new primary stays quiet.
pub(super) fn carry(shard: &mut Shard, address: &Address) -> Result<()> {
    let mut new = shard.server_at(address);
    let outcome = wait_for("the proof to be accepted", shard.timeout, || {
        if new.info()?.quiet_ms() > 0 {
            // A proof has the time in it, so each attempt needs a new one.
            let proof = exchange(&mut shard.old, ("LOCK.QUIET", "PROOF"))?;
            exchange(&mut new, ("LOCK.QUIET", "END", "PROOF", bytes(&proof)))?;
        }
        Ok(Some(()))
    });
    if let Err(failure) = outcome
        && let left @ 1.. = new.info()?.quiet_ms()
    {
        let message = format!("{address} stays quiet for {}: {failure}", duration(left));
        return Err(Failure::new(status::BUSY, message));
    }
    announce(format!("{address} has no quiet time left"));
    Ok(())
}

/// Tells the errors that are worth another attempt from the final ones.
fn exchange(server: &mut Server, command: impl ToRedisArgs) -> Result<Value> {
    let reply = server.send(command)?;
    let Some(refusal) = error(&reply) else {
        return Ok(reply);
    };
    let failure = match refusal.split(' ').next() {
        Some("TRYAGAIN" | "LOADING") => Failure::new(status::UNREACHABLE, refusal),
        Some("ERR") => Failure::failed(format!("its module is too old for proofs ({refusal})")),
        _ => Failure::failed(refusal),
    };
    Err(failure.context(&server.node))
}
