//! `redis-lock doctor`

use crate::connect::cluster::{self, Member};
use crate::connect::{Target, in_parallel};
use crate::failure::{Result, status};
use crate::output::{print, print_json};
use crate::reply::{items, text};
use clap::Args;
use redis::cmd;
use serde::Serialize;
use serde_json::json;

/// The whole reply of a healthy server.
const HEALTHY: &str = "Nothing is wrong with this server for locks.";

/// The start of a finding that is no problem on the replicas of a cluster.
const IS_REPLICA: &str = "This server grants no locks now: it is a replica";

#[derive(Args)]
pub(crate) struct Options {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Report {
    node: String,
    problems: Vec<String>,
    /// Why the node could not be examined.
    error: Option<String>,
}

impl Report {
    fn is_healthy(&self) -> bool {
        self.problems.is_empty() && self.error.is_none()
    }

    fn lines(&self) -> Vec<String> {
        let healthy = self.is_healthy().then_some(HEALTHY);
        let findings = self.problems.iter().map(String::as_str).chain(healthy);
        findings
            .map(|line| format!("{}: {line}", self.node))
            .chain(self.error.clone())
            .collect()
    }
}

pub(crate) fn run(target: &Target, options: &Options) -> Result<u8> {
    let members = cluster::members(&mut target.connect()?)?;
    let reports = in_parallel(&members, |member| {
        let outcome = examine(member);
        Report {
            node: member.node.to_string(),
            error: outcome.as_ref().err().map(ToString::to_string),
            problems: outcome.unwrap_or_default(),
        }
    });
    let is_healthy = reports.iter().all(Report::is_healthy);
    if options.json {
        print_json(&json!({ "healthy": is_healthy, "nodes": reports }))?;
    } else {
        print(reports.iter().flat_map(Report::lines))?;
    }
    Ok(if is_healthy {
        status::OK
    } else {
        status::FAILED
    })
}

fn examine(member: &Member) -> Result<Vec<String>> {
    let reply = member.node.open()?.call(&cmd("LOCK.DOCTOR"))?;
    let findings = items(&reply)
        .iter()
        .filter_map(text)
        .filter(|line| line != HEALTHY);
    Ok(findings
        .filter(|line| member.has_locks || !line.starts_with(IS_REPLICA))
        .collect())
}
