//! Failovers under Sentinel.

use super::server::{Server, wait_for};
use super::shard::{Replica, Shard, is_same};
use crate::connect::{Address, Target};
use crate::failure::{Failure, Result};
use crate::reply::{error, text_field};
use std::time::Duration;

const COORDINATED: &str = "COORDINATED";
const PING_PERIOD: &str = "repl-ping-replica-period";

pub(super) fn promote(shard: &mut Shard, sentinel: &mut Sentinel<'_>) -> Result<Address> {
    // There must be a candidate before writes are paused, and Sentinel may choose any of them.
    shard.choose(None)?;
    shard
        .replicas
        .iter()
        .filter(|replica| replica.is_candidate())
        .try_for_each(Replica::check)?;
    if !sentinel.start_coordinated()? {
        return promote_while_paused(shard, sentinel);
    }
    wait_for("Sentinel to demote the primary", shard.timeout, || {
        sentinel.ensure_started(Some(COORDINATED))?;
        let info = shard.old.info()?;
        Ok(info.primary().filter(|_| !info.is_failing_over()))
    })
}

/// A plain `SENTINEL FAILOVER` leaves the old primary granting for seconds. So its writes are
/// paused until it has been demoted.
fn promote_while_paused(shard: &mut Shard, sentinel: &mut Sentinel<'_>) -> Result<Address> {
    let settings = shard.old.call(("CONFIG", "GET", PING_PERIOD))?;
    let period = text_field(&settings, PING_PERIOD)
        .ok_or_else(|| Failure::failed(format!("the primary does not show {PING_PERIOD}")))?;
    // A PING would move the old primary's offset past the new one's, and void the proof.
    shard.old.call(("CONFIG", "SET", PING_PERIOD, 3_600))?;

    let outcome = pause_and_switch(shard, sentinel);

    let restored = shard
        .old
        .call_idempotent(("CONFIG", "SET", PING_PERIOD, &period));
    shard.note(
        restored.map_err(|failure| failure.context(format!("set {PING_PERIOD} back to {period}"))),
    );
    if outcome.is_ok() {
        // Clients ask Sentinel for the primary when they reconnect.
        let disconnected = shard
            .old
            .call_idempotent(("CLIENT", "KILL", "TYPE", "normal"));
        shard.note(disconnected);
    }
    let resumed = shard.old.call_idempotent(("CLIENT", "UNPAUSE"));
    shard.note(resumed);
    outcome
}

fn pause_and_switch(shard: &mut Shard, sentinel: &mut Sentinel<'_>) -> Result<Address> {
    let Shard {
        old,
        replicas,
        timeout,
        ..
    } = shard;
    // The pause outlasts both waits, and ends by itself if this program is killed.
    old.call((
        "CLIENT",
        "PAUSE",
        (*timeout * 3).as_millis().to_string(),
        "WRITE",
    ))?;
    wait_for("the replicas to catch up", *timeout, || {
        let offset = old.info()?.offset();
        for replica in replicas.iter_mut().filter(|replica| replica.is_candidate()) {
            if replica.server.info()?.offset() != offset {
                return Ok(None);
            }
        }
        Ok(Some(()))
    })?;
    let new = wait_for(
        "Sentinel to promote a replica, which it may still do",
        *timeout,
        || {
            sentinel.ensure_started(None)?;
            sentinel.successor()
        },
    )?;
    // A second REPLICAOF would discard the proof.
    if old.info()?.is_primary() {
        old.call(("REPLICAOF", &new.host, new.port))?;
    }
    Ok(new)
}

/// The Sentinel that leads the failover.
pub(super) struct Sentinel<'a> {
    server: Server,
    service: &'a str,
    /// The primary that is to be replaced.
    old: Address,
}

impl<'a> Sentinel<'a> {
    pub(super) fn connect(target: &Target, service: &'a str) -> Result<Self> {
        let mut server = Server::new(target.connect_to_sentinel()?.node);
        let old = primary(&mut server, service)?;
        let mut sentinel = Self {
            server,
            service,
            old,
        };
        if sentinel.is_failing_over()? {
            return Err(Failure::failed(
                "Sentinel is already carrying out a failover",
            ));
        }
        Ok(sentinel)
    }

    /// Returns false if the Sentinel does not know the option, which Valkey has from 9.0 on.
    fn start_coordinated(&mut self) -> Result<bool> {
        let reply = self
            .server
            .send(("SENTINEL", "FAILOVER", self.service, COORDINATED))?;
        match error(&reply) {
            None => Ok(true),
            Some(refusal) if refusal.starts_with("NOGOOD") => Ok(true),
            Some(refusal) if refusal.starts_with("ERR") => Ok(false),
            Some(refusal) => Err(Failure::failed(refusal).context(&self.server.node)),
        }
    }

    /// Sentinel refuses a failover, or gives it up, while its news of the replicas is a little stale.
    fn ensure_started(&mut self, option: Option<&str>) -> Result<()> {
        // In this order, a failover that ends between the two requests is not repeated.
        if !self.is_failing_over()? && self.successor()?.is_none() {
            self.server
                .call(("SENTINEL", "FAILOVER", self.service, option))?;
        }
        Ok(())
    }

    fn is_failing_over(&mut self) -> Result<bool> {
        let state = self.server.call(("SENTINEL", "MASTER", self.service))?;
        Ok(text_field(&state, "flags").is_some_and(|flags| flags.contains("failover_in_progress")))
    }

    fn successor(&mut self) -> Result<Option<Address>> {
        Ok(Some(primary(&mut self.server, self.service)?).filter(|primary| *primary != self.old))
    }

    /// Waits until the Sentinel has reconfigured the replicas, and would accept another failover.
    pub(super) fn await_end(&mut self, new: &Address, timeout: Duration) -> Result<()> {
        wait_for("Sentinel to finish the failover", timeout, || {
            let agrees = self.successor()?.is_some_and(|named| is_same(&named, new));
            Ok((agrees && !self.is_failing_over()?).then_some(()))
        })
    }
}

fn primary(sentinel: &mut Server, service: &str) -> Result<Address> {
    let reply = sentinel.call(("SENTINEL", "GET-MASTER-ADDR-BY-NAME", service))?;
    Address::from_reply(&reply).ok_or_else(|| Failure::failed("the Sentinel names no primary"))
}
