//! When the engine's timer must next fire.

use super::time::{SteadyMicros, UnixMicros};

/// The next deadline on each clock. They are absolute, so a change can be detected without reading a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    /// Something is due at once.
    pub at_once: bool,
    /// The first expiry of a lease that somebody waits for.
    pub expiry: Option<UnixMicros>,
    /// The earliest deadline on the monotonic clock.
    pub steady: Option<SteadyMicros>,
}

impl Wakeup {
    /// Adds a monotonic deadline, keeping whichever is earlier.
    #[must_use]
    pub fn and_at(mut self, steady: Option<SteadyMicros>) -> Self {
        self.steady = match (self.steady, steady) {
            (Some(first), Some(other)) => Some(first.min(other)),
            (first, other) => first.or(other),
        };
        self
    }
}
