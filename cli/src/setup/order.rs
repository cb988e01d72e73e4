//! Tells the operator in which order to restart a shard's servers. A plain primary restarts in place if it can, and a
//! cluster node takes its role back afterwards, so that the set-up leaves their roles unchanged.

use super::instance::Running;
use super::plan::Plan;
use super::restart::keeps_data;
use super::settings::{MAX_TTL, MIN_REPLICAS};
use crate::config::Config;
use crate::deployment::Level;
use crate::deployment::discovery::Supervisor;

/// The manual steps that save the new roles after `failover --no-rewrite`. Without Sentinel or a cluster, nothing else
/// saves them.
const SAVE_ROLES: &str = "point your clients at the new primary and delete the replicaof line in its file. On the \
                          other replicas, change that line to its address. Otherwise a restart leaves no primary.";

/// Whether this primary can load the module by simply restarting, without a failover. It cannot if Sentinel or a
/// cluster would replace it during the restart. Nor can it if it would come back without its data, because its replicas
/// would then erase theirs.
pub(super) fn restarts_in_place(config: &Config, running: &Running) -> bool {
    // `Supervisor::Unknown` is not enough: if the search for Sentinels failed, there may be some.
    matches!(running.supervisor, Supervisor::Nobody) && keeps_data(config, running)
}

pub(super) fn check(config: &Config, running: &Running, level: Level, plan: &mut Plan) {
    if plan.next_step.is_none() || !running.is_replicated() {
        return;
    }
    // A primary without `lock.max-ttl` has no proof with which to end its successor's quiet time.
    let lacks_proof = !running.info.has_module() || running.settings.number(MAX_TTL) == Some(0);
    let accept = if level == Level::Strict && lacks_proof {
        " --accept-quiet-time"
    } else {
        ""
    };
    let hand_over = format!(
        "Set up and restart each replica, run redis-lock failover --no-rewrite{accept}, and then set up this server."
    );
    if !running.info.is_primary() {
        finish_hand_over(running, level, plan);
    } else if restarts_in_place(config, running) {
        restart_in_place(running, level, plan);
    } else if running.info.has_module() {
        let cost = match level {
            Level::Strict => "costs a quiet time",
            Level::BestEffort => "interrupts writes and can pause new locks",
        };
        plan.warn(format!(
            "Restarting a primary {cost}, and under Sentinel a failover undoes the new lines. Set up the replicas \
             first, run redis-lock failover{accept}, and then set up this server.{}",
            last_step(running, level)
        ));
    } else if running.is_plain() {
        let cause = if keeps_data(config, running) {
            "that Sentinels may be watching"
        } else {
            "and its restart would erase their data"
        };
        return plan.postpone(format!(
            "This is a primary with replicas, {cause}. {hand_over} Right after the failover, {SAVE_ROLES}"
        ));
    } else {
        return plan.postpone(format!(
            "This is a primary with replicas. {hand_over}{}",
            last_step(running, level)
        ));
    }
    for (peer, info, _) in running.known_peers() {
        if !info.is_primary() && !info.is_linked() {
            plan.postpone(format!(
                "The replica {} is not in sync yet. Restart no other server until it is.",
                peer.node
            ));
        }
    }
}

fn restart_in_place(running: &Running, level: Level, plan: &mut Plan) {
    let needs_replicas = level == Level::Strict || running.settings.number(MIN_REPLICAS) > Some(0);
    let sync = if needs_replicas {
        ", and its replicas are in sync again"
    } else {
        ""
    };
    plan.describe("");
    plan.describe(format!(
        "The primary restarts in place, after its replicas. Writes fail until it has read its data{sync}."
    ));
    if running.info.has_module() {
        if level == Level::Strict {
            plan.warn("Restarting a primary costs a quiet time. Set up the replicas first.");
        }
        return;
    }
    let waiting = running.peers.iter().filter(|peer| match &peer.state {
        Ok((info, _)) => !info.has_module(),
        // Do not wait for a replica that could not be queried. It may need different credentials, and could then never
        // be checked. `replication::check` warns about it.
        Err(_) => false,
    });
    let names: Vec<String> = waiting.map(|peer| peer.node.to_string()).collect();
    if !names.is_empty() {
        plan.postpone(format!(
            "This is a primary with replicas. Set up and restart {} first, and then this server.",
            names.join(", ")
        ));
    }
}

/// If this server has just handed over its primary role, adds the steps that remain after that failover to the plan.
fn finish_hand_over(running: &Running, level: Level, plan: &mut Plan) {
    if !running.has_handed_over() {
        return;
    }
    if running.is_plain() && plan.saves_role {
        plan.warn(format!(
            "If you have not done so since the failover, {SAVE_ROLES}"
        ));
    } else if running.is_in_cluster() {
        plan.warn(format!(
            "If this server was the primary, hand back after its restart, {}: {}",
            when_to_hand_back(level),
            hand_back(running, "")
        ));
    }
}

/// In a cluster, returns a sentence that tells the operator to fail back to this node. Without that step, the cluster's
/// primaries would end up on a few hosts. Returns an empty string outside a cluster.
fn last_step(running: &Running, level: Level) -> String {
    if running.is_in_cluster() {
        format!(
            " Finally, {}, hand back: {}",
            when_to_hand_back(level),
            hand_back(running, "")
        )
    } else {
        String::new()
    }
}

fn when_to_hand_back(level: Level) -> &'static str {
    match level {
        Level::Strict => "once any quiet time is over",
        Level::BestEffort => "once it is in sync",
    }
}

/// Formats the command that makes this cluster node the primary again. `options` must be empty or end with a space.
pub(super) fn hand_back(running: &Running, options: &str) -> String {
    let node = running.node();
    match node.url() {
        Some(url) => format!("redis-lock failover {options}--url {url} --to {node}"),
        None => format!("redis-lock failover {options}--to HOST:PORT, with this server's address"),
    }
}
