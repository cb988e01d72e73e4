//! Failovers under Sentinel.

use super::server::{Server, wait_for};
use super::shard::{Replica, Shard, is_same};
use crate::connect::{Address, Target};
use crate::failure::{Failure, Result};
use crate::reply::{error, text_field};
use std::time::Duration;

const PING_PERIOD: &str = "repl-ping-replica-period";

pub(super) fn promote(shard: &mut Shard, sentinel: &mut Sentinel<'_>) -> Result<Address> {
    // Sentinel may choose any of them.
    shard
        .replicas
        .iter()
        .filter(|replica| replica.is_candidate())
        .try_for_each(Replica::check)?;
    if !sentinel.start_coordinated()? {
        return promote_while_paused(shard, sentinel);
    }
    wait_for("Sentinel to demote the primary", shard.timeout, || {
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
    let before = sentinel.primary()?;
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
    sentinel.start()?;
    let new = wait_for(
        "Sentinel to promote a replica, which it may still do",
        *timeout,
        || Ok(Some(sentinel.primary()?).filter(|primary| *primary != before)),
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
}

impl<'a> Sentinel<'a> {
    pub(super) fn connect(target: &Target, service: &'a str) -> Result<Self> {
        let server = Server::new(target.connect_to_sentinel()?.node);
        Ok(Self { server, service })
    }

    /// Returns false if the Sentinel does not know the option, which Valkey has from 9.0 on.
    fn start_coordinated(&mut self) -> Result<bool> {
        let reply = self
            .server
            .send(("SENTINEL", "FAILOVER", self.service, "COORDINATED"))?;
        match error(&reply) {
            None => Ok(true),
            Some(refusal) if refusal.starts_with("ERR") => Ok(false),
            Some(refusal) => Err(Failure::failed(refusal).context(&self.server.node)),
        }
    }

    fn start(&mut self) -> Result<()> {
        self.server
            .call(("SENTINEL", "FAILOVER", self.service))
            .map(drop)
            .map_err(Failure::failed)
    }

    fn primary(&mut self) -> Result<Address> {
        let reply = self
            .server
            .call(("SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.service))?;
        Address::from_reply(&reply).ok_or_else(|| Failure::failed("the Sentinel names no primary"))
    }

    /// Waits until the Sentinel has reconfigured the replicas, and would accept another failover.
    pub(super) fn await_end(&mut self, new: &Address, timeout: Duration) -> Result<()> {
        wait_for("Sentinel to finish the failover", timeout, || {
            let state = self.server.call(("SENTINEL", "MASTER", self.service))?;
            let flags = text_field(&state, "flags").unwrap_or_default();
            let has_ended = !flags.contains("failover_in_progress");
            Ok((has_ended && is_same(&self.primary()?, new)).then_some(()))
        })
    }
}
