//! What was found on one server or Sentinel.

use crate::connect::Node;
use serde::Serialize;
use std::fmt::Display;

/// What `LOCK.DOCTOR` says of a server without a problem.
pub(super) const HEALTHY: &str = "Nothing is wrong with this server for locks.";

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) node: String,
    pub(super) problems: Vec<String>,
    /// These change no exit status.
    pub(super) warnings: Vec<String>,
    /// Why the node could not be examined.
    pub(super) error: Option<String>,
    /// A node that the user's rights keep closed gets no clean bill.
    #[serde(skip)]
    pub(super) was_examined: bool,
}

impl Report {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            node: node.to_string(),
            problems: Vec::new(),
            warnings: Vec::new(),
            error: None,
            was_examined: false,
        }
    }

    /// Says that a check was not possible.
    pub(super) fn skip(&mut self, what: &str, cause: impl Display) {
        let cause = cause.to_string();
        let cause = cause.trim_start_matches(&format!("{}: ", self.node));
        self.warnings.push(format!("Cannot {what}: {cause}"));
    }

    /// For a server that was reached at two addresses.
    pub(super) fn merge_into(self, other: &mut Self) {
        for (lines, known) in [
            (self.problems, &mut other.problems),
            (self.warnings, &mut other.warnings),
        ] {
            for line in lines {
                if !known.contains(&line) {
                    known.push(line);
                }
            }
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.problems.is_empty() && self.error.is_none()
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let healthy = (self.is_healthy() && self.was_examined).then(|| HEALTHY.to_owned());
        let warnings = self.warnings.iter().map(|line| format!("WARNING: {line}"));
        let findings = self.problems.iter().cloned().chain(healthy).chain(warnings);
        findings
            .map(|line| format!("{}: {line}", self.node))
            .chain(self.error.clone())
            .collect()
    }
}
