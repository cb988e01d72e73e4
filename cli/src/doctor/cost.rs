//! What a crash would cost.

use super::member::Member;
use crate::deployment::discovery::Link;
use crate::text::duration;
use serde::Serialize;

/// Begins the module's note on settings that are in force, but not in the configuration.
const UNSAVED: &str = "A restart would undo";

#[derive(Serialize)]
pub(super) struct Cost {
    /// `None` if a server could not be examined or replicas form a chain, and nothing else decides it.
    pub(super) two_holders: Option<bool>,
    /// For how long nothing is granted, besides the time that a restart or a person takes.
    no_grants_ms: Option<u64>,
    pub(super) summary: Vec<String>,
}

/// The time without grants.
pub(super) struct Pause {
    pub(super) ms: Option<u64>,
    /// Ends a sentence.
    pub(super) words: String,
}

impl Cost {
    /// `victim` is who crashes.
    pub(super) fn new(
        victim: &str,
        members: &[Member],
        two_holders: Option<bool>,
        pause: &Pause,
    ) -> Self {
        let mut warnings = members.iter().flat_map(|member| &member.report.warnings);
        let holders = match two_holders {
            Some(true) => "two holders are possible",
            None if members.iter().any(|member| member.link == Link::Indirect) => {
                "two holders cannot be ruled out, since a replica follows another replica"
            }
            None => "two holders cannot be ruled out, since some checks were skipped",
            Some(false) if warnings.any(|line| line.starts_with(UNSAVED)) => {
                "each lock keeps one holder, provided that you save the settings named above"
            }
            Some(false) => "each lock keeps one holder",
        };
        Self {
            two_holders,
            no_grants_ms: pause.ms,
            summary: vec![format!("If {victim} crashes, {holders}. {}.", pause.words)],
        }
    }

    /// Continues the summary's line.
    pub(super) fn and(mut self, sentence: Option<String>) -> Self {
        if let Some((line, sentence)) = self.summary.last_mut().zip(sentence) {
            line.push(' ');
            line.push_str(&sentence);
        }
        self
    }

    pub(super) fn worst(costs: Vec<Self>) -> Self {
        let verdicts = || costs.iter().map(|cost| cost.two_holders);
        let pauses: Option<Vec<u64>> = costs.iter().map(|cost| cost.no_grants_ms).collect();
        Self {
            two_holders: verdict(
                verdicts().any(|verdict| verdict == Some(true)),
                !costs.is_empty() && verdicts().all(|verdict| verdict.is_some()),
            ),
            no_grants_ms: pauses.and_then(|pauses| pauses.into_iter().max()),
            summary: costs.into_iter().flat_map(|cost| cost.summary).collect(),
        }
    }
}

/// One fault decides that two holders are possible, but ruling them out takes every check.
pub(super) fn verdict(has_fault: bool, is_complete: bool) -> Option<bool> {
    (has_fault || is_complete).then_some(has_fault)
}

pub(super) fn time(ms: u64) -> String {
    duration(ms.try_into().unwrap_or(i64::MAX))
}
