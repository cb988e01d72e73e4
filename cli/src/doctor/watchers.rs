//! The Sentinels of a primary.

use super::member::Member;
use super::report::Report;
use super::shard::{Replacement, USUAL_LAG_S, needed_down_after_ms};
use crate::connect::{Address, Node, Target, in_parallel};
use crate::deployment::sentinels::{self, Instance, View};
use crate::deployment::{REWRITE_BREAKS_START, Server, is_same};
use crate::failure::{Result, status};
use std::collections::BTreeSet;

pub(super) struct Watchers {
    pub(super) reports: Vec<Report>,
    pub(super) replacement: Replacement,
}

/// The first member is the primary.
pub(super) fn examine(target: &Target, members: &mut [Member]) -> Watchers {
    let none = |replacement| Watchers {
        reports: Vec::new(),
        replacement,
    };
    let lags = members
        .iter()
        .map(|member| member.number("min-replicas-max-lag"));
    // A longer one is for the servers to shorten.
    let lag_s = lags
        .flatten()
        .filter(|lag| *lag > 0)
        .fold(USUAL_LAG_S, u64::min);
    let is_alone = members.len() == 1 && target.service.is_none();
    let Some(primary) = members.first_mut().filter(|_| !is_alone) else {
        return none(Replacement::ByHand);
    };
    let (node, service, view) = match find(target, primary) {
        Ok(Some(found)) => found,
        Ok(None) => return none(Replacement::ByHand),
        Err(failure) => {
            primary
                .report
                .skip("look for Sentinels, or ask them", failure);
            return none(Replacement::Unknown);
        }
    };

    let peers = view.peers.iter().map(|peer| node.at(&peer.address()));
    let mut views = in_parallel(peers, |peer| {
        let view = View::read(&mut Server::new(peer.clone()), &service);
        (peer, view)
    });
    let named = view.primary.address();
    views.insert(0, (node, Ok(view)));

    let (mut reports, mut times) = (Vec::new(), Vec::new());
    let (mut replicas, mut can_promote) = (BTreeSet::new(), false);
    for (node, view) in views {
        let mut report = Report::new(&node);
        match view {
            Ok(view) => {
                judge(&view, &service, lag_s, &mut report);
                if !is_same(&view.primary.address(), &named) {
                    report.problems.push(format!(
                        "This Sentinel takes {} for the primary, and another one {named}. See whether they reach \
                         each other.",
                        view.primary.address()
                    ));
                }
                times.push(view.down_after_ms());
                replicas.extend(view.replicas.iter().map(Instance::address));
                can_promote |= view.knows_replica() && view.lack_of_peers().is_none();
            }
            // The others say whether enough are left.
            Err(failure) => report.skip("examine this Sentinel", failure),
        }
        reports.push(report);
    }
    reports.extend(lost_replicas(replicas, members, &service));
    // Sentinel rewrites the files in every failover, and asks nobody.
    for Member { report, .. } in members {
        let is_fatal = |line: &mut String| line.starts_with(REWRITE_BREAKS_START);
        report
            .problems
            .extend(report.warnings.extract_if(.., is_fatal));
    }
    Watchers {
        reports,
        replacement: Replacement::BySentinel {
            earliest_ms: times.iter().copied().min().unwrap_or_default(),
            latest_ms: times.iter().copied().max().unwrap_or_default(),
            can_promote,
        },
    }
}

/// The primary lists only the replicas that are connected, while Sentinels remember the others.
fn lost_replicas(known: BTreeSet<Address>, members: &[Member], service: &str) -> Vec<Report> {
    let is_member = |address: &Address| {
        let mut addresses = members
            .iter()
            .filter_map(|member| member.report.node.parse().ok());
        addresses.any(|other| is_same(address, &other))
    };
    let missing = known.into_iter().filter(|address| !is_member(address));
    let reports = in_parallel(missing, |address| {
        let node = members.first()?.server.node.at(&address);
        let failure = node
            .open()
            .err()
            .filter(|failure| failure.status == status::UNREACHABLE)?;
        let mut report = Report::new(&node);
        report.problems.push(format!(
            "The Sentinels know this replica, but it cannot be reached. Start it, or send SENTINEL RESET {service} to \
             one Sentinel after the other, 30 seconds apart, if it is gone for good."
        ));
        report.error = Some(failure.to_string());
        Some(report)
    });
    reports.into_iter().flatten().collect()
}

/// A Sentinel, its name for the primary, and its view: the one that the user named, or any that the primary hears.
fn find(target: &Target, primary: &mut Member) -> Result<Option<(Node, String, View)>> {
    let mut target = target.clone();
    let service = match target.service.clone() {
        Some(service) => service,
        None if sentinels::are_watching(&mut primary.server)? => {
            let (address, service) = sentinels::overhear(&primary.server.node)?;
            target.seeds = vec![primary.server.node.at(&address)];
            service
        }
        None => return Ok(None),
    };
    let node = target.connect_to_sentinel()?.node;
    let view = View::read(&mut Server::new(node.clone()), &service)?;
    Ok(Some((node, service, view)))
}

fn judge(view: &View, service: &str, lag_s: u64, report: &mut Report) {
    report.was_examined = true;
    report.problems = view.faults();
    if !view.knows_replica() {
        report.problems.push(view.lack_of_replica());
    }
    let needed = needed_down_after_ms(lag_s);
    if view.down_after_ms() < needed {
        report.problems.push(format!(
            "This Sentinel would replace a primary that is cut off while that still grants locks. Send SENTINEL SET \
             {service} down-after-milliseconds {needed}."
        ));
    }
    let silent = view.unreachable();
    let warnings = silent.map(|address| format!("This Sentinel does not reach {address}."));
    report.warnings.extend(warnings);
}
