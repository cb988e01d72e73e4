//! What was found on one server or Sentinel.

use crate::connect::Node;
use serde::Serialize;
use std::fmt::Display;

/// What `LOCK.DOCTOR` says of a server without a problem.
pub(super) const HEALTHY: &str = "Nothing is wrong with this server for locks.";

/// Whether a server would start again, with its data, after `CONFIG REWRITE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextStart {
    Works,
    Fails,
    /// Its append-only file would not bring all data back.
    LosesData,
    Unknown,
}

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
    /// `None` for a Sentinel, and for a replica that may be gone for good.
    #[serde(skip)]
    pub(super) next_start: Option<NextStart>,
}

impl Report {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            node: node.to_string(),
            problems: Vec::new(),
            warnings: Vec::new(),
            error: None,
            was_examined: false,
            next_start: None,
        }
    }

    /// Says that a check was not possible.
    pub(super) fn skip(&mut self, what: &str, cause: impl Display) {
        let cause = self.without_own_name(cause);
        self.warnings.push(format!("Cannot {what}: {cause}"));
    }

    /// Each line of the report begins with that name anyway.
    pub(super) fn without_own_name(&self, message: impl Display) -> String {
        let name = format!("{}: ", self.node);
        message.to_string().trim_start_matches(&name).to_owned()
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

    pub(super) fn problem_count(&self) -> usize {
        self.problems.len() + usize::from(self.error.is_some())
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let healthy = (self.problem_count() == 0 && self.was_examined).then(|| HEALTHY.to_owned());
        let warnings = self.warnings.iter().map(|line| format!("WARNING: {line}"));
        let findings = self.problems.iter().cloned().chain(healthy).chain(warnings);
        findings
            .map(|line| format!("{}: {line}", self.node))
            .chain(self.error.clone())
            .collect()
    }
}
