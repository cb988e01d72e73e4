//! Decides where `--best-effort` applies, and drops the findings that it excuses.

use super::member::Member;
use super::settings::MAX_TTL;
use crate::deployment::{Level, wording};

pub(super) const NOT_FOR_A_QUORUM: &str =
    "A quorum has no best-effort level, so its nodes are judged strictly.";

/// Returns the level at which to judge a shard, and removes the `LOCK.DOCTOR` problems that do not apply at that level.
///
/// A shard in which any server has `lock.max-ttl` is judged strictly. That setting alone costs a quiet time and still
/// allows a second holder, so the flag must not hide a half-finished strict set-up.
pub(super) fn apply(asked: Level, members: &mut [Member]) -> Level {
    if asked == Level::Strict {
        return asked;
    }
    for member in members.iter_mut() {
        let reason = if member.number(MAX_TTL) > Some(0) {
            "This server has lock.max-ttl, so its shard is judged strictly, despite --best-effort. If you do not want \
             that, follow \"Leave the strict level\" in the manual's best-effort.md."
        } else if !matches!(member.field("lock_votes"), "" | "0") {
            NOT_FOR_A_QUORUM
        } else {
            continue;
        };
        member.report.warnings.push(reason.to_owned());
        return Level::Strict;
    }
    for member in members {
        let report = &mut member.report;
        if report
            .problems
            .iter()
            .any(|line| wording::evicts_locks_last(line))
        {
            report.warnings.push(wording::EVICTION_NOTE.to_owned());
            member.is_eviction_accepted = true;
        }
        (report.problems).retain(|line| {
            !wording::demands_strict_level(line) && !wording::evicts_locks_last(line)
        });
    }
    asked
}
