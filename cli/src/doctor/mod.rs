//! `redis-lock doctor`: finds a deployment from one address, asks each server's `LOCK.DOCTOR`, compares the servers,
//! and says what a crash would cost.

mod compare;
mod cost;
mod member;
mod quorum;
mod report;
mod shard;
mod watchers;

use crate::connect::{Connection, Mode, Node, Target, cluster, in_parallel};
use crate::failure::{Result, status};
use crate::output::{print, print_json};
use crate::reply::{items, text_field};
use clap::Args;
use cost::Cost;
use member::{Found, Member};
use redis::cmd;
use report::Report;
use serde_json::json;
use shard::Replacement;
use std::collections::BTreeMap;

#[derive(Args)]
pub(crate) struct Options {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Default)]
struct Findings {
    reports: Vec<Report>,
    /// One for each primary or quorum.
    costs: Vec<Cost>,
}

impl Findings {
    fn add(&mut self, members: Vec<Member>, cost: Cost) {
        let reports = members.into_iter().map(|member| member.report);
        self.reports.extend(reports);
        self.costs.push(cost);
    }
}

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    let mut findings = Findings::default();
    match target.connect() {
        Ok(server) => examine(target, server, &mut findings)?,
        Err(failure) if failure.status == status::UNREACHABLE => return Err(failure),
        Err(failure) => {
            for target in monitored(target).ok_or(failure)? {
                examine(&target, target.connect()?, &mut findings)?;
            }
        }
    }
    let Findings { reports, costs } = findings;
    let cost = Cost::worst(costs);
    let is_healthy = reports.iter().all(Report::is_healthy) && cost.two_holders != Some(true);
    if options.json {
        print_json(&json!({ "healthy": is_healthy, "nodes": reports, "crash": cost }))?;
    } else {
        print(reports.iter().flat_map(Report::lines).chain(cost.summary))?;
    }
    Ok(if is_healthy {
        status::OK
    } else {
        status::FAILED
    })
}

/// A target for each primary, if the address is that of a Sentinel and no name was given.
fn monitored(target: &Target) -> Option<Vec<Target>> {
    if target.service.is_some() {
        return None;
    }
    let mut sentinel = target.connect_to_sentinel().ok()?;
    let primaries = sentinel.call(cmd("SENTINEL").arg("MASTERS")).ok()?;
    let named = |primary| {
        let mut target = target.clone();
        target.service = text_field(primary, "name");
        target
    };
    let targets: Vec<Target> = items(&primaries).iter().map(named).collect();
    (!targets.is_empty()).then_some(targets)
}

fn examine(target: &Target, mut server: Connection, findings: &mut Findings) -> Result<()> {
    if server.mode == Mode::Cluster {
        return examine_cluster(&mut server, findings);
    }
    let mut first = Member::examine(server.node, Found::Named);
    if let Some((mut nodes, cost)) = quorum::examine(&mut first) {
        let is_node = nodes.iter().position(|node| node.is_same_server(&first));
        if let Some(index) = is_node {
            nodes.remove(index).report.merge_into(&mut first.report);
        }
        findings.add(nodes, cost);
        if is_node.is_some() || !first.has_module() {
            findings.reports.push(first.report);
            return Ok(());
        }
    }
    if first.is_coordinator() && !first.has_module() {
        let problem = "This server grants no locks: it has only the coordinator module, and names no nodes. Set \
                       quorum.nodes.";
        first.report.problems.push(problem.to_owned());
        findings.reports.push(first.report);
        return Ok(());
    }
    let mut members = shard::discover(first);
    let mut watchers = watchers::examine(target, &mut members);
    let cost = shard::judge(&mut members, watchers.replacement);
    findings.add(members, cost);
    findings.reports.append(&mut watchers.reports);
    Ok(())
}

fn examine_cluster(server: &mut Connection, findings: &mut Findings) -> Result<()> {
    let nodes = cluster::members(server)?;
    let examine = |node: &Node| Member::examine(node.clone(), Found::Named);
    let members = in_parallel(nodes.iter().map(|member| &member.node), examine);
    let mut shards: BTreeMap<usize, Vec<Member>> = BTreeMap::new();
    for (node, member) in nodes.iter().zip(members) {
        let shard = shards.entry(node.shard).or_default();
        shard.insert(if node.has_locks { 0 } else { shard.len() }, member);
    }
    // Replicas are elected by a majority of all primaries, the crashed one included.
    let replacement = if shards.len() < 3 {
        Replacement::ByHand
    } else {
        Replacement::ByCluster
    };
    let mut shards: Vec<Vec<Member>> = shards.into_values().collect();
    shards.sort_by_key(|members| members.first().map(|primary| primary.report.node.clone()));
    for mut members in shards {
        let cost = shard::judge(&mut members, replacement);
        findings.add(members, cost);
    }
    Ok(())
}
