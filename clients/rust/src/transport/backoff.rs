//! Calculates the pauses between retries.

use std::time::Duration;

use crate::protocol::{MAX_BACKOFF, MIN_BACKOFF};

/// Exponential backoff with jitter.
#[derive(Default)]
pub(crate) struct Backoff {
    pause: Duration,
    /// How many other servers are tried without a pause after the first one has failed.
    alternatives: usize,
    tried: usize,
}

impl Backoff {
    /// Creates a backoff that pauses only after all `servers` have failed in turn.
    pub(crate) fn after_each(servers: usize) -> Self {
        Self {
            alternatives: servers - 1,
            ..Self::default()
        }
    }

    /// How many servers, including the current one, can still be tried before the next pause.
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
