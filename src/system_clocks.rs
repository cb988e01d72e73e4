//! Detects jumps of the system's wall clock.

use crate::clock::wall_clock;
use lock::time::UnixMicros;
use std::time::Instant;

/// A reading of the wall clock and of the system's monotonic clock.
///
/// The server's own monotonic clock is no reference for a jump. Valkey 9.1 counts processor ticks at a rate that it
/// estimates once, so its clock drifts away from a correct wall clock.
#[derive(Clone, Copy)]
pub(crate) struct SystemClocks {
    wall: UnixMicros,
    monotonic: Instant,
}

impl SystemClocks {
    pub(crate) fn read() -> Self {
        Self {
            wall: wall_clock(),
            monotonic: Instant::now(),
        }
    }

    /// The net jump of the wall clock since `earlier`, in milliseconds. Negative means backwards.
    pub(crate) fn step_ms_since(self, earlier: Self) -> i64 {
        let wall = self.wall.0.wrapping_sub(earlier.wall.0).cast_signed();
        let monotonic = self.monotonic.duration_since(earlier.monotonic);
        let monotonic = i64::try_from(monotonic.as_micros()).unwrap_or(i64::MAX);
        wall.saturating_sub(monotonic) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn clock_step_is_elapsed_wall_time_minus_elapsed_monotonic_time() {
        let start = Instant::now();
        let at = |wall: u64, monotonic: u64| SystemClocks {
            wall: UnixMicros(wall * 1_000),
            monotonic: start + Duration::from_millis(monotonic),
        };
        assert_eq!(at(5_100, 110).step_ms_since(at(5_000, 10)), 0);
        assert_eq!(at(7_100, 110).step_ms_since(at(5_000, 10)), 2_000);
        assert_eq!(at(3_100, 110).step_ms_since(at(5_000, 10)), -2_000);
    }
}
