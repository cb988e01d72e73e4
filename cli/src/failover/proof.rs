//! Passes the old primary's proof (`LOCK.QUIET PROOF`) to the new primary, to end its quiet time.

use super::checks::Checks;
use super::shard::{Shard, announce};
use crate::connect::Address;
use crate::deployment::rights::{self, Probe};
use crate::deployment::{Clock, Server, wait_for};
use crate::failure::{Failure, Result, status};
use crate::reply::{bytes, error, text_field};
use crate::text::duration;
use redis::{ToRedisArgs, Value};

const MAX_TTL: &str = "lock.max-ttl";

const GIVE: Probe = Probe::new("lock.quiet", &["LOCK.QUIET", "PROOF"]);
const TAKE: Probe = Probe::new("lock.quiet", &["LOCK.QUIET", "END", "PROOF", "-"]);

/// Refuses if a replica that may be promoted would have a quiet time that no proof can end.
pub(super) fn check(
    shard: &mut Shard,
    candidates: &[Address],
    is_cluster: bool,
    checks: &mut Checks,
) -> Result<()> {
    for address in candidates {
        let mut new = shard.server_at(address);
        if has_no_quiet_time(&mut new)? {
            continue;
        }
        if let Some(obstacle) = obstacle(&mut shard.old, &mut new, is_cluster)? {
            checks.refuse(Failure::new(
                obstacle.status,
                format!(
                    "{obstacle}. Otherwise {address} would grant no locks during its quiet time, \
                     which --accept-quiet-time allows"
                ),
            ));
        }
    }
    Ok(())
}

fn has_no_quiet_time(server: &mut Server) -> Result<bool> {
    let settings = server.send(("CONFIG", "GET", MAX_TTL))?;
    Ok(text_field(&settings, MAX_TTL).as_deref() == Some("0"))
}

/// Returns the reason why `new` would get no valid proof from `old`, if any, with the fix.
fn obstacle(old: &mut Server, new: &mut Server, is_cluster: bool) -> Result<Option<Failure>> {
    for (server, probe) in [(&mut *old, GIVE), (&mut *new, TAKE)] {
        if !server.info()?.knows_proofs() {
            return Ok(Some(Failure::failed(format!(
                "{} is too old for proofs: follow \"Step 2 with redis-cli\" in the runbooks",
                server.node
            ))));
        }
        // Cluster nodes exchange the proof themselves, so our user needs no rights for it.
        if !is_cluster && let Some(lack) = rights::lack(server, &[probe])? {
            return Ok(Some(lack));
        }
    }
    if has_no_quiet_time(old)? {
        return Ok(Some(Failure::failed(format!(
            "{} has no {MAX_TTL}, and so no proof: set it there too",
            old.node
        ))));
    }
    let clocks = Clock::read(old).zip(Clock::read(new));
    Ok(clocks.and_then(|(one, other)| one.skew(other)).map(|ms| {
        Failure::failed(format!(
            "the clocks of {} and {} are {} apart: synchronise them",
            old.node,
            new.node,
            duration(ms)
        ))
    }))
}

/// Passes the proof to the new primary. Fails with the status `BUSY` if its quiet time continues.
pub(super) fn carry(shard: &mut Shard, address: &Address) -> Result<()> {
    let mut new = shard.server_at(address);
    let outcome = wait_for("the proof to be accepted", shard.timeout, || {
        if new.info()?.quiet_ms() > 0 {
            // A proof contains a timestamp, so each attempt needs a new one.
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

/// Sends a command. Transient errors get the status `UNREACHABLE`, so that `wait_for` retries them.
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
