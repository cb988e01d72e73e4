//! The doctor's findings for one server or Sentinel.

use crate::connect::Node;
use crate::deployment::wording::Topic;
use serde::Serialize;
use std::collections::HashMap;
use std::fmt::Display;

/// The first line of the `LOCK.DOCTOR` reply if the server has no problems. Notes may follow it.
pub(super) const HEALTHY: &str = "Nothing is wrong with this server for locks.";

/// Whether a server would start again, with its data, after `CONFIG REWRITE`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NextStart {
    Works,
    Fails,
    /// A restart could lose data, because of a problem with the append-only file.
    LosesData,
    Unknown,
}

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) node: String,
    pub(super) problems: Vec<String>,
    /// Findings that are printed but do not affect the exit status.
    pub(super) warnings: Vec<String>,
    /// The error that kept the node from being examined. It counts as a problem.
    pub(super) error: Option<String>,
    /// Whether the node was examined, even if some checks were skipped. An unexamined node is not reported as healthy.
    #[serde(skip)]
    pub(super) was_examined: bool,
    /// Whether the server would restart with its data after `CONFIG REWRITE`. `None` leaves this node out of the
    /// overall verdict on restarts, as for a Sentinel.
    #[serde(skip)]
    pub(super) next_start: Option<NextStart>,
    /// Maps the text of a problem to its topic, if it has one, so that `setup` need not parse the text.
    #[serde(skip)]
    pub(super) topics: HashMap<String, Topic>,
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
            topics: HashMap::new(),
        }
    }

    pub(super) fn add_problem(&mut self, text: String, topic: Option<Topic>) {
        self.topics.extend(topic.map(|topic| (text.clone(), topic)));
        self.problems.push(text);
    }

    /// Adds a warning that a check was skipped.
    pub(super) fn skip(&mut self, what: &str, cause: impl Display) {
        let cause = self.without_own_name(cause);
        self.warnings.push(format!("Cannot {what}: {cause}"));
    }

    /// Strips this node's address from the start of `message`, since each report line begins with
    /// it.
    pub(super) fn without_own_name(&self, message: impl Display) -> String {
        let name = format!("{}: ", self.node);
        message.to_string().trim_start_matches(&name).to_owned()
    }

    /// Adds this report's problems and warnings to `other`, without duplicates. Used when a server was examined twice.
    pub(super) fn merge_into(self, other: &mut Self) {
        other.topics.extend(self.topics);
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
