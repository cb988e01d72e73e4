//! Carries the old primary's proof to the new one.

use super::server::{Server, wait_for};
use super::shard::{Shard, announce};
use crate::connect::Address;
use crate::failure::{Failure, Result, status};
use crate::reply::{bytes, error};
use crate::text::duration;
use redis::{ToRedisArgs, Value};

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
