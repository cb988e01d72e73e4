//! Checks the Sentinels that monitor a primary.

use super::fence;
use super::forecast::Replacement;
use super::member::Member;
use super::report::Report;
use super::settings::MAX_LAG;
use super::shard::{USUAL_LAG_S, needed_down_after_ms};
use crate::deployment::discovery::{Link, Watch};
use crate::deployment::sentinel_rights::{self, PROMOTION};
use crate::deployment::sentinels::View;
use crate::deployment::{Info, Level, REWRITE_BREAKS_START, is_same};
use crate::failure::Failure;

/// Warns, in the primary's report, that the Sentinels could not be queried.
pub(super) fn unknown(members: &mut [Member], failure: &Failure) -> Replacement {
    if let Some(primary) = members.first_mut() {
        let what = "look for Sentinels, or ask them";
        primary.report.skip(what, failure);
    }
    Replacement::Unknown
}

/// Checks whether the Sentinels could replace a crashed primary. Returns that verdict and the reports on the Sentinels.
///
/// Replicas that Sentinel remembers, but that are unreachable and disconnected, are removed from `members`. Their
/// reports are returned too.
pub(super) fn judge(
    members: &mut Vec<Member>,
    watch: Watch,
    level: Level,
) -> (Replacement, Vec<Report>) {
    let Watch { service, sentinels } = watch;
    let named = match sentinels.first() {
        Some((_, Ok(view))) => view.primary.address(),
        Some((_, Err(failure))) => return (unknown(members, failure), Vec::new()),
        None => return (Replacement::Unknown, Vec::new()),
    };
    let lags = members.iter().filter_map(|member| member.number(MAX_LAG));
    // The higher the servers' `min-replicas-max-lag`, the higher the `down-after-milliseconds` that the Sentinels need.
    // Cap the lag at `USUAL_LAG_S` for this check, so that an excessive lag is reported as a problem of the servers,
    // not of the Sentinels.
    let lag_s = lags.filter(|lag| *lag > 0).fold(USUAL_LAG_S, u64::min);

    fence::warn_of_shared_host(members, sentinels.iter().map(|(node, _)| node));
    let (mut reports, mut times, mut can_promote) = (Vec::new(), Vec::new(), false);
    for (node, view) in sentinels {
        let mut report = Report::new(&node);
        match view {
            Ok(view) => {
                judge_view(&view, &mut report);
                if level == Level::Strict {
                    check_down_after(&view, &service, lag_s, &mut report);
                } else if let Some(primary) = members.first() {
                    let warning = fence::hasty_sentinel(primary, view.down_after_ms(), &service);
                    report.warnings.extend(warning);
                }
                if !is_same(&view.primary.address(), &named) {
                    report.problems.push(format!(
                        "This Sentinel names {} as the primary, but another names {named}. Check that they can \
                         reach each other.",
                        view.primary.address()
                    ));
                }
                times.push(view.down_after_ms());
                can_promote |= view.knows_replica() && view.lack_of_peers().is_none();
            }
            // An unreachable Sentinel is only a warning. The checks of the other Sentinels show whether enough remain
            // for a failover.
            Err(failure) => report.skip("examine this Sentinel", failure),
        }
        reports.push(report);
    }
    reports.sort_by(|one, other| one.node.cmp(&other.node));
    reports.extend(take_lost_replicas(members, &service));
    check_roles(members);

    // Require every eligible replica to accept Sentinel's promotion commands. If one rejects them, Sentinel does not
    // notice, and can pick that same replica in every failover attempt.
    let mut can_promote = Some(can_promote);
    for replica in members.iter_mut().skip(1) {
        replica.is_barred = replica.info.as_ref().is_some_and(Info::is_barred);
        if replica.report.was_examined && !replica.is_barred && replica.link != Link::Indirect {
            can_promote = match (can_promote, accepts_promotion(replica, &service)) {
                (Some(false), _) | (_, Some(false)) => Some(false),
                (one, other) => one.and(other),
            };
        }
    }
    // Sentinel runs CONFIG REWRITE in every failover. So the warning that a server would not start after a rewrite
    // counts as a problem here.
    for Member { report, .. } in members {
        let is_fatal = |line: &mut String| line.starts_with(REWRITE_BREAKS_START);
        report
            .problems
            .extend(report.warnings.extract_if(.., is_fatal));
    }
    let replacement = Replacement::BySentinel {
        earliest_ms: times.iter().copied().min().unwrap_or_default(),
        latest_ms: times.iter().copied().max().unwrap_or_default(),
        can_promote,
    };
    (replacement, reports)
}

/// Removes unreachable, disconnected replicas from `members`, and returns their reports. Sentinel
/// remembers replicas that are gone for good, and counting them would make the doctor recommend a
/// `min-replicas-to-write` that cannot be met.
fn take_lost_replicas(members: &mut Vec<Member>, service: &str) -> Vec<Report> {
    let is_lost = |member: &mut Member| member.is_down && member.link == Link::None;
    let lost = members.extract_if(members.len().min(1).., is_lost);
    lost.map(|Member { mut report, .. }| {
        report.next_start = None;
        report.problems.push(format!(
            "The Sentinels know this replica, but it cannot be reached. Start it, or send SENTINEL RESET {service} to \
             one Sentinel after the other, 30 seconds apart, if it is gone for good and the primary is up."
        ));
        report
    })
    .collect()
}

fn check_roles(members: &mut [Member]) {
    for (index, member) in members.iter_mut().enumerate() {
        let problem = match (index, member.field("role")) {
            (0, "slave") => "This server is a replica, but the Sentinels name it as the primary.",
            (1.., "master") => "This server is a primary, but the Sentinels name another one.",
            _ => continue,
        };
        let remedy = "If that lasts, see their logs.";
        member.report.problems.push(format!("{problem} {remedy}"));
    }
}

/// Whether a replica accepts the commands with which Sentinel promotes it. Returns `None` if one of them is disabled or
/// renamed, since the Sentinels may know its new name. If the check cannot run, adds a warning and returns
/// `Some(true)`.
fn accepts_promotion(replica: &mut Member, service: &str) -> Option<bool> {
    let Member { server, report, .. } = replica;
    let lacks = match sentinel_rights::hidden_command(server) {
        Ok(Some(name)) => {
            report.warnings.push(format!(
                "{name} is disabled or renamed, so Sentinel cannot promote this replica, unless every Sentinel has \
                 the line sentinel rename-command {service} {name} with its new name. Deny it by ACL rules instead."
            ));
            return None;
        }
        Ok(None) => sentinel_rights::lacks(server, &PROMOTION),
        Err(failure) => Err(failure),
    };
    let lacks = lacks.unwrap_or_else(|failure| {
        report.skip("check the Sentinels' rights", failure);
        Vec::new()
    });
    for lack in &lacks {
        let lack = report.without_own_name(lack);
        report
            .problems
            .push(format!("Sentinel cannot promote this replica: {lack}"));
    }
    Some(lacks.is_empty())
}

fn judge_view(view: &View, report: &mut Report) {
    report.was_examined = true;
    report.problems = view.faults();
    if !view.knows_replica() {
        report.problems.push(view.lack_of_replica());
    }
    let silent = view.unreachable();
    let warnings = silent.map(|address| format!("This Sentinel does not reach {address}."));
    report.warnings.extend(warnings);
}

fn check_down_after(view: &View, service: &str, lag_s: u64, report: &mut Report) {
    let needed = needed_down_after_ms(lag_s);
    if view.down_after_ms() < needed {
        report.problems.push(format!(
            "This Sentinel would replace an unreachable primary before it has stopped granting locks. Send \
             SENTINEL SET {service} down-after-milliseconds {needed}."
        ));
    }
}
