//! Whether all replicas that could replace this primary still follow it.

use super::peak::{FORGET_MS, Peak};
use crate::failover::rule::SafetyRule;

/// The lag at which a replica is missing. The server counts whole seconds, so a healthy replica has 2 for moments.
const SILENT_MS: u64 = 3_000;
/// How long before that a replica had already been late.
const LATE_MS: u64 = 1_000;

/// A connected replica that can be promoted. A tool that copies the data cannot, and announces no port.
#[derive(Clone, Copy, Debug)]
pub struct Replica {
    /// False during a full sync.
    pub is_online: bool,
    /// The last offset that it has acknowledged, and how long ago.
    pub offset: u64,
    pub lag_ms: u64,
}

/// The latest loss of a replica, until as many are back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) at: u64,
    count_before: usize,
    /// Whether enough Sentinels have said hello since.
    pub(super) is_answered: bool,
    /// Until when a Sentinel that may have switched to a successor needs for its first hello.
    pub(super) awaits_hello_until: u64,
}

/// Times are milliseconds on the monotonic clock.
#[derive(Clone, Debug, Default)]
pub(super) struct Replicas {
    pub(super) known: Peak,
    pub(super) connected: usize,
    /// How many of them acknowledge.
    pub(super) present: usize,
    pub(super) loss: Option<Loss>,
    /// Set for ten minutes after an unplanned promotion, since this server knows neither its predecessor nor its siblings.
    pub(super) promoted_at: Option<u64>,
}

impl Replicas {
    /// Counts the replicas, and returns whether one was just lost. They must have acknowledged more than `old_offset`.
    pub(super) fn count(
        &mut self,
        replicas: &[Replica],
        old_offset: Option<u64>,
        turn_ms: u64,
        now: u64,
    ) -> bool {
        // In a slow turn, this server itself has left the acknowledgements unread.
        let silent_ms = SILENT_MS + turn_ms / 1_000 * 1_000;
        let answers =
            |it: &&Replica| it.is_online && it.lag_ms < silent_ms && Some(it.offset) > old_offset;
        let present = replicas.iter().filter(answers).count();
        let is_one_lost = present < self.present;
        if is_one_lost {
            let late_ms = if replicas.len() < self.connected {
                0
            } else {
                LATE_MS
            };
            self.loss = Some(Loss {
                at: now.saturating_sub(late_ms),
                count_before: self.present,
                is_answered: false,
                awaits_hello_until: 0,
            });
        }
        self.loss.take_if(|loss| present >= loss.count_before);
        (self.connected, self.present) = (replicas.len(), present);
        self.known.raise(present, now);
        is_one_lost
    }

    /// How many must acknowledge. `is_supervised` says whether Sentinels or a cluster promote replicas by themselves.
    pub(super) fn needed(&self, is_supervised: bool) -> usize {
        if is_supervised && self.promoted_at.is_some() && SafetyRule::NewPrimary.is_enforced() {
            usize::MAX
        } else {
            self.known.count
        }
    }

    pub(super) fn forget_absentees(&mut self, now: u64) {
        self.known.forget_all_but(self.present, now);
        self.promoted_at.take_if(|at| now - *at >= FORGET_MS);
    }
}
