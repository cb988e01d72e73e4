//! The pauses between attempts.

use std::time::Duration;

use crate::protocol::{MAX_BACKOFF, MIN_BACKOFF};

/// Growing pauses, with jitter.
#[derive(Default)]
pub(crate) struct Backoff {
    pause: Duration,
    /// How many more servers are tried before each pause.
    alternatives: usize,
    tried: usize,
}

impl Backoff {
    /// Pauses only after each of so many servers has failed.
    pub(crate) fn after_each(servers: usize) -> Self {
        Self {
            alternatives: servers - 1,
            ..Self::default()
        }
    }

    /// How many servers are left before the next pause.
    pub(crate) fn untried(&self) -> u32 {
        u32::try_from(self.alternatives - self.tried + 1).unwrap_or(u32::MAX)
    }

    pub(crate) fn next(&mut self) -> Duration {
        if self.tried < self.alternatives {
            self.tried += 1;
            return Duration::ZERO;
        }
        self.tried = 0;
        self.pause = (self.pause * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        self.pause.mul_f64(rand::random_range(0.5..1.0))
    }
}
