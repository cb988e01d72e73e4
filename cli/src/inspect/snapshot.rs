//! What is to be seen at one moment.

use super::lock::Lock;
use super::quorum::Part;
use super::slowlog::SlowLog;
use serde::Serialize;
use std::collections::BTreeMap;

/// The locks of a server or a cluster at one moment.
#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    /// As `INFO server` has it.
    pub(crate) server: String,
    pub(crate) scan: Scan,
    /// `INFO lock`, without the `lock_` of each name.
    pub(crate) figures: BTreeMap<String, u64>,
    /// How much the figures rose each second since the snapshot before; empty for the first.
    pub(crate) rates: BTreeMap<String, f64>,
    /// Those with most waiters first, then by key.
    pub(crate) locks: Vec<Lock>,
    /// What the server would not tell.
    pub(crate) problems: Vec<String>,
    /// For each server that refuses all acquires, its address and the cause.
    pub(crate) outages: Vec<String>,
    /// The servers that replied.
    pub(crate) nodes: Vec<String>,
    pub(crate) slowlog: SlowLog,
    #[serde(skip)]
    pub(crate) part: Part,
}

/// How far the search for held locks has come. A server has no index of them, so keys are looked at
/// piece by piece.
#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Scan {
    /// Whether all keys have been looked at once at least.
    pub(crate) is_complete: bool,
    /// Whether a missing right or a missing server may hide locks.
    pub(crate) has_gaps: bool,
    /// The number of keys of the database, if the server tells it.
    pub(crate) keys: Option<i64>,
}

impl Snapshot {
    /// Combines the snapshots of the nodes of a cluster.
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.scan.is_complete &= other.scan.is_complete;
        self.scan.has_gaps |= other.scan.has_gaps;
        let keys = self.scan.keys.zip(other.scan.keys);
        self.scan.keys = keys.map(|(one, other)| one + other);
        for (name, figure) in other.figures {
            let combine = if is_additive(&name) {
                u64::saturating_add
            } else {
                u64::max
            };
            let total = self.figures.entry(name).or_default();
            *total = combine(*total, figure);
        }
        for (name, rate) in other.rates {
            *self.rates.entry(name).or_default() += rate;
        }
        self.locks.extend(other.locks);
        self.problems.extend(other.problems);
        self.outages.extend(other.outages);
        self.nodes.extend(other.nodes);
        self.slowlog.merge(other.slowlog);
        self
    }

    /// Records why locks may be missing.
    pub(super) fn add_gap(&mut self, problem: String) {
        self.scan.is_complete = false;
        self.scan.has_gaps = true;
        self.problems.push(problem);
    }

    /// Drops each 0 that a node gives for what it does not know of its quorum.
    pub(super) fn apply_doubt(&mut self) {
        if self.part.doubt().is_none() {
            return;
        }
        if self.part == Part::StartingNode {
            self.scan.is_complete = false;
            self.scan.has_gaps = true;
        }
        let of_waiters = [
            "waiters",
            "waiters_peak",
            "contended_keys",
            "oldest_wait_ms",
        ];
        self.figures
            .retain(|name, figure| *figure > 0 || !of_waiters.contains(&name.as_str()));
        self.locks.iter_mut().for_each(Lock::doubt_waiters);
    }

    /// Why there are question marks for a node. The server has told all it knows, so this is none of the `problems`.
    pub(crate) fn remark(&self) -> Option<String> {
        Some(format!("{}: {}", self.nodes.first()?, self.part.doubt()?))
    }

    /// A line of `INFO lock`.
    pub(crate) fn figure(&self, name: &str) -> Option<u64> {
        self.figures.get(name).copied()
    }
}

/// Counts add up over nodes. For a time or a percentile, the highest stands for all.
fn is_additive(figure: &str) -> bool {
    !matches!(
        figure.rsplit('_').next(),
        Some("ms" | "max" | "p50" | "p90" | "p99" | "p999")
    )
}
