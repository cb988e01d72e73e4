//! Notices a writer that hangs on the disk, or has died.

use lock::time::MonotonicMillis;

const STALLED_AFTER_MS: u64 = 10_000;
/// A longer gap between two looks may have frozen the writer too, as when the whole process was stopped.
const LONGEST_GAP_MS: u64 = 1_000;

#[derive(Default)]
pub(crate) struct Heartbeat {
    turns: u64,
    looked_at: MonotonicMillis,
    silent_ms: u64,
}

impl Heartbeat {
    pub(crate) fn look(&mut self, turns: u64, now: MonotonicMillis) {
        let gap = now.0.saturating_sub(self.looked_at.0).min(LONGEST_GAP_MS);
        let silent_ms = if turns == self.turns {
            self.silent_ms + gap
        } else {
            0
        };
        *self = Self {
            turns,
            looked_at: now,
            silent_ms,
        };
    }

    pub(crate) fn failure(&self) -> Option<String> {
        (self.silent_ms >= STALLED_AFTER_MS).then(|| {
            format!(
                "its writer has been stuck for {} seconds",
                self.silent_ms / 1_000
            )
        })
    }
}
