//! Puts the restarts of a shard's servers in order, so that the set-up ends with the roles that it found.

use super::instance::Running;
use super::plan::Plan;
use super::restart::keeps_data;
use crate::config::Config;
use crate::deployment::discovery::Supervisor;

const HAND_OVER: &str = "Set up and restart each replica, run redis-lock failover --no-rewrite --accept-quiet-time, \
                         and then set up this server.";

/// Nothing else saves the roles of plain servers after `--no-rewrite`.
const SAVE_ROLES: &str = "point your clients at the new primary and delete the replicaof line in its file. On the \
                          other replicas, change that line to its address. Otherwise a restart leaves no primary.";

/// Whether this primary gets the module by a restart, without a failover. A Sentinel or a cluster would replace it
/// meanwhile, and a primary that comes back without its data erases that of its replicas.
pub(super) fn restarts_in_place(config: &Config, running: &Running) -> bool {
    // Sentinels may have gone unnoticed if the search for them failed.
    matches!(running.supervisor, Supervisor::Nobody) && keeps_data(config, running)
}

pub(super) fn check(config: &Config, running: &Running, plan: &mut Plan) {
    if plan.next_step.is_none() || !running.is_replicated() {
        return;
    }
    if !running.info.is_primary() {
        finish_hand_over(running, plan);
    } else if restarts_in_place(config, running) {
        restart_in_place(running, plan);
    } else if running.info.has_module() {
        plan.warn(format!(
            "Restarting a primary costs a quiet time, and under Sentinel a failover undoes the new lines. Set up the \
             replicas first, run redis-lock failover, and then set up this server.{}",
            last_step(running)
        ));
    } else if running.is_plain() {
        let cause = if keeps_data(config, running) {
            "that Sentinels may be watching"
        } else {
            "and its restart would erase their data"
        };
        return plan.postpone(format!(
            "This is a primary with replicas, {cause}. {HAND_OVER} Right after the failover, {SAVE_ROLES}"
        ));
    } else {
        return plan.postpone(format!(
            "This is a primary with replicas. {HAND_OVER}{}",
            last_step(running)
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

fn restart_in_place(running: &Running, plan: &mut Plan) {
    plan.describe("");
    plan.describe(
        "The primary restarts in place, after its replicas. Writes fail until it has read its data, and its replicas \
         are in sync again.",
    );
    if running.info.has_module() {
        return plan.warn("Restarting a primary costs a quiet time. Set up the replicas first.");
    }
    let waiting = running.peers.iter().filter(|peer| match &peer.state {
        Ok((info, _)) => !info.has_module(),
        // `replication::check` warns of this replica. It may have another login, and then can never be checked.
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

/// Tells a former primary what is left of its failover.
fn finish_hand_over(running: &Running, plan: &mut Plan) {
    if !running.has_handed_over() {
        return;
    }
    if running.is_plain() && plan.saves_role {
        plan.warn(format!(
            "If you have not done so since the failover, {SAVE_ROLES}"
        ));
    } else if running.is_in_cluster() {
        plan.describe("");
        plan.describe(format!(
            "If this server was the primary, hand back after its restart, once the quiet time is over: {}",
            hand_back(running, "")
        ));
    }
}

/// A sentence to append for a cluster, whose primaries would otherwise gather on few hosts.
fn last_step(running: &Running) -> String {
    if running.is_in_cluster() {
        format!(
            " Finally, once any quiet time is over, hand back: {}",
            hand_back(running, "")
        )
    } else {
        String::new()
    }
}

/// The command that makes this node of a cluster the primary again. Each of `options` ends with a space.
pub(super) fn hand_back(running: &Running, options: &str) -> String {
    let node = running.node();
    match node.url() {
        Some(url) => format!("redis-lock failover {options}--url {url} --to {node}"),
        None => format!("redis-lock failover {options}--to HOST:PORT, with this server's address"),
    }
}
