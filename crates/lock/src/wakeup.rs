//! When the engine's timer must next fire.

use super::time::{MonotonicMicros, UnixMicros};

/// When the timer must next fire, as one deadline for each clock. The deadlines are absolute times, so comparing two
/// values shows whether to reset the timer, without reading a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wakeup {
    /// Whether the timer must fire immediately.
    pub at_once: bool,
    /// When to next check whether the lease of a contended lock has expired, on the wall clock.
    pub wall_deadline: Option<UnixMicros>,
    /// The earliest deadline on the monotonic clock.
    pub monotonic_deadline: Option<MonotonicMicros>,
}

impl Wakeup {
    /// Adds a monotonic deadline, keeping whichever is earlier.
    #[must_use]
    pub fn with_monotonic_deadline(mut self, monotonic: Option<MonotonicMicros>) -> Self {
        self.monotonic_deadline = match (self.monotonic_deadline, monotonic) {
            (Some(first), Some(other)) => Some(first.min(other)),
            (first, other) => first.or(other),
        };
        self
    }
}
