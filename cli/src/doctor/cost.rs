//! The consequences of a crash: whether a lock could get two holders, and how long grants would
//! stop.

use super::files::RELATIVE_DIR;
use super::member::Member;
use crate::deployment::Level;
use crate::deployment::discovery::Link;
use crate::text::duration;
use serde::Serialize;

/// The start of the `LOCK.DOCTOR` note about settings that are active but not saved.
const UNSAVED: &str = "A restart would undo";

#[derive(Serialize)]
pub(super) struct Cost {
    /// Whether a crash could give a lock two holders. `None` means unknown: no fault was found, but some checks were
    /// skipped or a replica follows another replica. `Some(false)` disregards the rare exceptions with replicas.
    pub(super) two_holders: Option<bool>,
    /// For how long no locks would be granted after a crash, if that is known. Excludes the time that a restart or a
    /// manual step takes.
    no_grants_ms: Option<u64>,
    pub(super) summary: Vec<String>,
    /// Whether the operator has accepted the risk of two holders, with `--best-effort`.
    #[serde(skip)]
    is_accepted: bool,
}

/// The period after a crash in which no locks are granted.
pub(super) struct Pause {
    pub(super) ms: Option<u64>,
    /// The description for the summary, without a final full stop.
    pub(super) words: String,
}

impl Cost {
    /// Builds the result and its summary sentence. `victim` names the server that is assumed to crash.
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
            Some(false) if depends_on_start_folder(members) => {
                "each lock keeps one holder, provided that the server restarts with the same dir"
            }
            Some(false) => "each lock keeps one holder",
        };
        let caveat = if two_holders == Some(false) && has_replica(members) {
            " That relies on timing, and has rare exceptions: see the manual's guarantees.md."
        } else {
            ""
        };
        let summary = format!("If {victim} crashes, {holders}.{caveat} {}.", pause.words);
        Self {
            two_holders,
            no_grants_ms: pause.ms,
            summary: vec![summary],
            is_accepted: false,
        }
    }

    /// The result for a shard at the best-effort level. Its summary leaves out the risk of two holders, which
    /// [`Self::worst`] states once for all shards.
    pub(super) fn accepted(victim: &str, pause: &Pause) -> Self {
        Self {
            two_holders: Some(true),
            no_grants_ms: pause.ms,
            summary: vec![format!("If {victim} crashes: {}.", pause.words)],
            is_accepted: true,
        }
    }

    pub(super) fn is_unacceptable(&self) -> bool {
        self.two_holders == Some(true) && !self.is_accepted
    }

    /// Appends a sentence to the last line of the summary.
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
        let risk = costs
            .iter()
            .any(|cost| cost.is_accepted)
            .then(|| Level::RISK.to_owned());
        Self {
            is_accepted: risk.is_some() && !costs.iter().any(Self::is_unacceptable),
            two_holders: verdict(
                verdicts().any(|verdict| verdict == Some(true)),
                !costs.is_empty() && verdicts().all(|verdict| verdict.is_some()),
            ),
            no_grants_ms: pauses.and_then(|pauses| pauses.into_iter().max()),
            summary: costs
                .into_iter()
                .flat_map(|cost| cost.summary)
                .chain(risk)
                .collect(),
        }
    }
}

fn has_replica(members: &[Member]) -> bool {
    let mut infos = members.iter().filter_map(|member| member.info.as_ref());
    infos.any(|info| !info.is_primary())
}

/// Whether a single server has no quiet time, and would miss its append-only file if it were started in another folder.
fn depends_on_start_folder(members: &[Member]) -> bool {
    let [only] = members else { return false };
    let mut warnings = only.report.warnings.iter();
    only.number("lock.max-ttl") == Some(0) && warnings.any(|line| line.starts_with(RELATIVE_DIR))
}

/// Returns `Some(true)` if a fault was found, `Some(false)` if all checks ran and found none, and
/// `None` otherwise.
pub(super) fn verdict(has_fault: bool, is_complete: bool) -> Option<bool> {
    (has_fault || is_complete).then_some(has_fault)
}

pub(super) fn time(ms: u64) -> String {
    duration(ms.try_into().unwrap_or(i64::MAX))
}
