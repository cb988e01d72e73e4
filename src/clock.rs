//! Reads the server's clocks into the engine's time types.

use lock::time::{MonotonicMicros, Now, UnixMicros};
use module_api::{monotonic_clock as monotonic_micros, wall_clock as wall_micros};

/// The current wall clock time. Leases and tokens use it, since they outlive the process.
pub(crate) fn wall_clock() -> UnixMicros {
    UnixMicros(wall_micros())
}

/// The present moment on the monotonic clock.
pub(crate) fn monotonic_clock() -> MonotonicMicros {
    MonotonicMicros(monotonic_micros())
}

/// The present moment on both clocks.
pub(crate) fn clocks() -> Now {
    Now {
        wall: wall_clock(),
        monotonic: monotonic_clock(),
    }
}
