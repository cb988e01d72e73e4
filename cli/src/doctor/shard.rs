//! A primary and its replicas: finds them, and judges whether a successor would be safe.

use super::compare;
use super::cost::{Cost, Pause, time, verdict};
use super::member::{Found, Member};
use crate::connect::in_parallel;
use crate::deployment::Info;

const MAX_TTL: &str = "lock.max-ttl";
const MIN_REPLICAS: &str = "min-replicas-to-write";
const MAX_LAG: &str = "min-replicas-max-lag";

const USUAL_MAX_TTL_MS: u64 = 60_000;
pub(super) const USUAL_LAG_S: u64 = 2;

/// Ends the search in a ring of replicas.
const MAX_HOPS: usize = 8;

/// Who replaces a crashed primary.
#[derive(Clone, Copy)]
pub(super) enum Replacement {
    ByHand,
    ByCluster,
    /// With the lowest and the highest `down-after-milliseconds`.
    BySentinel {
        earliest_ms: u64,
        latest_ms: u64,
        /// Whether one of them has the votes for it, and a replica.
        can_promote: bool,
    },
    /// There may be Sentinels, which could not be asked.
    Unknown,
}

/// How long Sentinel has to leave a primary that is cut off, so that it refuses writes before it is replaced.
pub(super) fn needed_down_after_ms(lag_s: u64) -> u64 {
    lag_s.saturating_add(3).saturating_mul(1_000)
}

/// Returns the primary, and then all replicas.
pub(super) fn discover(first: Member) -> Vec<Member> {
    let follow = |member: &Member, address| {
        Member::examine(member.server.node.at(&address), Found::Discovered)
    };
    let mut members = vec![first];
    while let Some(top) = members.first().filter(|_| members.len() < MAX_HOPS)
        && let Some(address) = top.info.as_ref().and_then(Info::primary)
    {
        let primary = follow(top, address);
        if members.iter().any(|known| known.is_same_server(&primary)) {
            break;
        }
        members.insert(0, primary);
    }
    let mut next = 0;
    while let Some(member) = members.get(next) {
        let addresses = member.info.iter().flat_map(Info::replicas);
        let nodes = addresses.map(|address| member.server.node.at(&address));
        for replica in in_parallel(nodes, |node| Member::examine(node, Found::Discovered)) {
            if !members.iter().any(|known| known.is_same_server(&replica)) {
                members.push(replica);
            }
        }
        next += 1;
    }
    members
}

/// Adds what only a comparison shows. The first member is the primary.
pub(super) fn judge(members: &mut [Member], replacement: Replacement) -> Cost {
    let mut has_fault = members.iter().any(Member::may_evict);
    let mut is_complete = members.iter().all(|member| member.info.is_some());
    let pause = if let [only] = members {
        let is_safe = match only.number(MAX_TTL) {
            Some(0) => only.is_durable(),
            known => known.map(|_| true),
        };
        has_fault |= is_safe == Some(false);
        is_complete &= is_safe.is_some();
        restart_pause(only)
    } else {
        compare::versions(members);
        has_fault |= !compare::clocks(members);
        has_fault |= !check_max_ttl(members);
        has_fault |= !check_min_replicas(members, replacement);
        is_complete &= !matches!(replacement, Replacement::Unknown)
            && members
                .iter()
                .all(|member| member.number(MAX_TTL).is_some() && member.number(MAX_LAG).is_some());
        if let Replacement::BySentinel { earliest_ms, .. } = replacement {
            let mut lags = members.iter().filter_map(|member| member.number(MAX_LAG));
            has_fault |= lags.any(|lag| earliest_ms < needed_down_after_ms(lag));
        }
        if matches!(replacement, Replacement::ByCluster) {
            let why =
                "Its quiet time would end before the old primary has noticed that it is cut off.";
            has_fault |= !compare::raise(members, "cluster-node-timeout", 0, why);
        }
        check_links(members);
        failover_pause(members, replacement)
    };
    let victim = members.first().map(|primary| primary.report.node.clone());
    let two_holders = verdict(has_fault, is_complete);
    Cost::new(&victim.unwrap_or_default(), members, two_holders, &pause)
}

fn check_links(members: &mut [Member]) {
    for member in members {
        if member.field("master_link_status") == "down" {
            let problem = "This replica is not in sync with its primary. See its log.";
            member.report.problems.push(problem.to_owned());
        }
    }
}

/// A successor waits for the longest lease that it would grant itself.
fn check_max_ttl(members: &mut [Member]) -> bool {
    let why = "A replica that is promoted may lack the last locks, and grants them again, unless all servers have the \
               same limit on leases. Longer ones are then refused.";
    compare::raise(members, MAX_TTL, USUAL_MAX_TTL_MS, why)
}

/// Each server has to need half of the replicas, and to give up on them after the same time.
fn check_min_replicas(members: &mut [Member], replacement: Replacement) -> bool {
    let replicas = members.len().saturating_sub(1) as u64;
    let half = replicas.div_ceil(2);
    let pair = |member: &Member| member.number(MIN_REPLICAS).zip(member.number(MAX_LAG));
    let in_force = members.iter().filter_map(pair);
    let in_force = in_force.filter(|(needed, lag)| *needed > 0 && *lag > 0);
    let mut wanted_lag = in_force.map(|(_, lag)| lag).min().unwrap_or(USUAL_LAG_S);
    let mut why_lag = "The servers differ in how long they grant locks when they are cut off, so a successor may not \
                       wait long enough.";
    if let Replacement::BySentinel { earliest_ms, .. } = replacement
        && earliest_ms < needed_down_after_ms(wanted_lag)
    {
        wanted_lag = wanted_lag.min(USUAL_LAG_S);
        why_lag = "Sentinel would replace a primary that is cut off while that still grants locks.";
    }
    let direct = members
        .first()
        .map(|primary| primary.field("connected_slaves").parse());
    let has_chain = direct
        .and_then(Result::ok)
        .is_some_and(|direct: u64| direct < half);

    let mut is_safe = true;
    for member in members {
        let why = match pair(member) {
            Some((needed, lag)) if needed < half || lag == 0 => format!(
                "A primary that is cut off goes on to grant locks that its successor grants too, unless it refuses \
                 all writes with fewer than {half} of the {replicas} replicas.{}",
                if has_chain {
                    " Too few follow the primary itself, so connect them to it first."
                } else {
                    ""
                }
            ),
            Some((_, lag)) if lag != wanted_lag => why_lag.to_owned(),
            _ => continue,
        };
        // More is safe, and may be meant for replicas that are down.
        let needed = half.max(member.number(MIN_REPLICAS).unwrap_or(0));
        member.demand(&why, &[(MIN_REPLICAS, needed), (MAX_LAG, wanted_lag)]);
        is_safe = false;
    }
    is_safe
}

/// The quiet time of this server, as docs/failures.md gives it.
fn quiet_ms(member: &Member) -> Option<u64> {
    let max_ttl = member.number(MAX_TTL)?;
    if max_ttl == 0 {
        return Some(0);
    }
    let mut others_grant = member
        .number(MAX_LAG)?
        .saturating_add(2)
        .saturating_mul(1_000);
    if [member.field("redis_mode"), member.field("server_mode")].contains(&"cluster") {
        others_grant = others_grant.max(member.number("cluster-node-timeout")?);
    }
    let ms = max_ttl.saturating_add(others_grant);
    Some(ms.saturating_add(ms / 100 + 2))
}

fn then_quiet(ms: Option<u64>) -> String {
    match ms {
        Some(0) => String::new(),
        Some(ms) => format!(", and then for a quiet time of {}", time(ms)),
        None => ", and then for any quiet time".to_owned(),
    }
}

fn restart_pause(server: &Member) -> Pause {
    let ms = match server.is_durable() {
        Some(true) => Some(0),
        _ => quiet_ms(server),
    };
    let words = format!("Nothing is granted until it is restarted{}", then_quiet(ms));
    Pause { ms, words }
}

fn failover_pause(members: &[Member], replacement: Replacement) -> Pause {
    let replicas = members.get(1..).unwrap_or_default();
    let quiet: Option<Vec<u64>> = replicas.iter().map(quiet_ms).collect();
    let quiet = quiet.and_then(|times| times.into_iter().max());
    let needed = replicas
        .iter()
        .filter_map(|replica| replica.number(MIN_REPLICAS));
    let node_timeout = replicas
        .iter()
        .find_map(|replica| replica.number("cluster-node-timeout"));
    let automatic = |ms, who| {
        (
            Some(ms),
            format!("for about {} until {who} has promoted a replica", time(ms)),
        )
    };
    let (waiting, until) = match (replacement, node_timeout) {
        // The successor has one replica less.
        _ if needed.max() >= Some(replicas.len() as u64) => (
            Some(0),
            "until it is back, since its successor lacks the replicas to write".to_owned(),
        ),
        (
            Replacement::BySentinel {
                can_promote: false, ..
            },
            _,
        ) => (
            Some(0),
            "until you mend the Sentinels, which can promote no replica now".to_owned(),
        ),
        (Replacement::BySentinel { latest_ms, .. }, _) => automatic(latest_ms, "Sentinel"),
        (Replacement::ByCluster, Some(ms)) => automatic(ms, "the cluster"),
        (Replacement::ByHand, _) => (Some(0), "until you promote a replica".to_owned()),
        _ => (None, "until a replica is promoted".to_owned()),
    };
    Pause {
        ms: waiting
            .zip(quiet)
            .map(|(one, other)| one.saturating_add(other)),
        words: format!("Nothing is granted {until}{}", then_quiet(quiet)),
    }
}
