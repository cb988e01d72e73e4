//! Checks the counters that clients increment through `LOCK.GUARD` for lost or extra updates.
//!
//! A counter starts at 0. Each value that a client sees must lie between two bounds. The lower bound counts the
//! increments that were acknowledged and that no failover can have lost. The upper bound counts all increments that may
//! have run.

use std::collections::BTreeMap;

use super::{Rule, Violation};
use crate::faults::history::{History, Kind, Op, Outcome};

pub(super) fn check(history: &History) -> Vec<Violation> {
    let mut counters: BTreeMap<usize, Vec<&Op>> = BTreeMap::new();
    for op in &history.ops {
        let may_have_run = matches!(op.outcome, Outcome::Value(_) | Outcome::Unknown);
        if matches!(op.kind, Kind::Increment | Kind::ReadCounter) && may_have_run {
            counters.entry(op.key).or_default().push(op);
        }
    }
    let mut violations = Vec::new();
    for ops in counters.values() {
        violations.extend(ops.iter().filter_map(|op| check_value(history, ops, op)));
    }
    violations
}

/// Checks that the counter value returned to `op` is neither too low nor too high.
///
/// `base` is an earlier operation that no failover can have lost. The counter cannot fall below the value that `base`
/// saw, and can exceed that value only through concurrent or later increments.
fn check_value(history: &History, ops: &[&Op], op: &Op) -> Option<Violation> {
    let seen = value(op)?;
    let is_settled = |other: &Op| other.returned < op.sent && !history.may_have_lost(other);
    let increments = |counts: &dyn Fn(&Op) -> bool| -> i64 {
        ops.iter()
            .map(|other| i64::from(other.kind == Kind::Increment && counts(other)))
            .sum()
    };
    let own = |op: &Op| i64::from(op.kind == Kind::Increment);
    let mut least = increments(&is_settled);
    let mut most = increments(&|other| other.sent <= op.returned);
    let base = ops
        .iter()
        .copied()
        .filter(|other| is_settled(other))
        .max_by_key(|other| other.sent);
    if let Some(base) = base {
        let between = increments(&|other| other.returned >= base.sent && other.sent <= op.returned);
        least = least.max(value(base)?);
        most = most.min(value(base)? + between - own(base));
    }
    (seen < least + own(op) || seen > most).then(|| Violation {
        rule: Rule::Counter,
        ops: base.into_iter().chain([op]).copied().collect(),
    })
}

fn value(op: &Op) -> Option<i64> {
    match op.outcome {
        Outcome::Value(value) => Some(value),
        _ => None,
    }
}
