//! Failovers under Sentinel.

mod leader;
mod plan;

pub(super) use leader::Sentinel;
pub(super) use plan::{Method, plan};

use super::direct;
use super::proof::Quiet;
use super::shard::{Shard, announce};
use crate::connect::Address;
use crate::deployment::{Server, wait_for};
use crate::failure::{Failure, Result, report};
use crate::reply::{info_field, text_field};

const PING_PERIOD: &str = "repl-ping-replica-period";

pub(super) fn promote(
    shard: &mut Shard,
    sentinel: &mut Sentinel,
    method: Method,
) -> Result<Address> {
    let outcome = match method {
        Method::Coordinated => promote_coordinated(shard, sentinel),
        Method::Paused => promote_while_paused(shard, sentinel),
    };
    if outcome.is_err() {
        let recovered = sentinel.recover(shard, method == Method::Coordinated);
        shard.note(recovered);
    }
    outcome
}

fn promote_coordinated(shard: &mut Shard, sentinel: &mut Sentinel) -> Result<Address> {
    let outcome = wait_for("Sentinel to demote the primary", shard.timeout, || {
        sentinel.ensure_started(Some("COORDINATED"))?;
        let info = shard.old.info()?;
        Ok(info.primary().filter(|_| !info.is_failing_over()))
    });
    if outcome.is_err() {
        if shard.old.info().is_ok_and(|info| info.is_failing_over()) {
            report(direct::abort(shard));
        }
        let cancelled = sentinel.cancel(shard);
        shard.note(cancelled);
        // Sentinel pauses writes for `failover-timeout` before its `FAILOVER`, and neither an abort nor a reset ends that.
        if sentinel.is_cancelled() && are_writes_paused(&mut shard.old) {
            let resumed = shard.old.call_idempotent(("CLIENT", "UNPAUSE"));
            shard.note(resumed);
        }
    }
    outcome
}

fn are_writes_paused(server: &mut Server) -> bool {
    let clients = server.call_idempotent(("INFO", "clients"));
    clients.is_ok_and(|info| info_field(&info, "paused_actions") == Some("write"))
}

/// Ends the pause of writes that a coordinated failover can leave on an old primary without `lock.max-ttl`, where it
/// blocks clients for up to `failover-timeout`. Errors are ignored, since the pause also ends by itself.
pub(super) fn release_clients(old: &mut Server) {
    if Quiet::of(old).is_ok_and(|quiet| quiet == Quiet::Fixed) {
        return;
    }
    if are_writes_paused(old) {
        let _ = old.call_idempotent(("CLIENT", "KILL", "TYPE", "normal"));
        if old.call_idempotent(("CLIENT", "UNPAUSE")).is_ok() {
            announce(format!("{} no longer blocks its clients", old.node));
        }
    }
}

/// Has Sentinel promote a replica while writes are paused on the old primary. Without the pause, the old primary would
/// keep granting locks for several seconds after `SENTINEL FAILOVER`, until it is demoted.
fn promote_while_paused(shard: &mut Shard, sentinel: &mut Sentinel) -> Result<Address> {
    let settings = shard.old.call(("CONFIG", "GET", PING_PERIOD))?;
    let period = text_field(&settings, PING_PERIOD)
        .ok_or_else(|| Failure::failed(format!("the primary does not show {PING_PERIOD}")))?;
    // Make sure that our user may run CLIENT UNPAUSE, or writes would stay paused until the pause times out. It takes
    // no arguments, so we cannot test the permission with an invalid one. Run the command itself instead.
    shard.old.call(("CLIENT", "UNPAUSE"))?;
    // Suspend replication pings. A ping after the promotion would move the old primary's offset past what the new
    // primary has received. `LOCK.QUIET PROOF` could then not show that the new primary has every write.
    shard.old.call(("CONFIG", "SET", PING_PERIOD, 3_600))?;

    let outcome = pause_and_switch(shard, sentinel);
    if outcome.is_err() {
        // Cancel the failover before writes resume. If Sentinel promoted a replica later, those writes would be lost.
        let cancelled = sentinel.cancel(shard);
        shard.note(cancelled);
    }

    let restored = shard
        .old
        .call_idempotent(("CONFIG", "SET", PING_PERIOD, &period));
    shard.note(
        restored.map_err(|failure| failure.context(format!("set {PING_PERIOD} back to {period}"))),
    );
    if outcome.is_ok() {
        // Disconnect the old primary's clients, so that they ask Sentinel for the new primary.
        let disconnected = shard
            .old
            .call_idempotent(("CLIENT", "KILL", "TYPE", "normal"));
        shard.note(disconnected);
    }
    let resumed = shard.old.call_idempotent(("CLIENT", "UNPAUSE"));
    shard.note(resumed);
    outcome
}

fn pause_and_switch(shard: &mut Shard, sentinel: &mut Sentinel) -> Result<Address> {
    let Shard {
        old,
        replicas,
        timeout,
        ..
    } = shard;
    // Pause writes for the timeouts of the two `wait_for` calls below, plus a margin. The pause ends by itself if this
    // program is killed.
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
    let new = wait_for("Sentinel to promote a replica", *timeout, || {
        sentinel.ensure_started(None)?;
        sentinel.successor()
    })?;
    // Demote the old primary only if Sentinel has not done so yet. If a second REPLICAOF named a different address, the
    // old primary would discard the `LOCK.QUIET PROOF` that lets the new primary grant locks at once.
    if old.info()?.is_primary() {
        old.call(("REPLICAOF", &new.host, new.port))?;
    }
    Ok(new)
}
