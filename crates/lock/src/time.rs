//! Points in time. Nothing in this crate reads a clock: the caller passes the time.

/// A moment on the server's wall clock, in milliseconds since the Unix epoch: the unit of the
/// deadlines that the server keeps with its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixMillis(pub i64);

/// A moment on the server's wall clock, in microseconds since the Unix epoch: the unit of tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct UnixMicros(pub u64);

impl UnixMillis {
    /// The beginning of this millisecond.
    pub fn as_micros(self) -> UnixMicros {
        UnixMicros(u64::try_from(self.0).unwrap_or(0).saturating_mul(1_000))
    }
}

impl UnixMicros {
    /// Rounds down to whole milliseconds.
    pub fn as_millis(self) -> UnixMillis {
        // A u64 divided by 1000 is below i64::MAX.
        UnixMillis(i64::try_from(self.0 / 1_000).unwrap_or(i64::MAX))
    }
}

/// A moment on the monotonic clock, in milliseconds since an arbitrary start. Used to time waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MonotonicMillis(pub u64);

impl MonotonicMillis {
    /// The beginning of this millisecond.
    pub fn as_micros(self) -> MonotonicMicros {
        MonotonicMicros(self.0.saturating_mul(1_000))
    }
}

/// A moment on the monotonic clock, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct MonotonicMicros(pub u64);

impl MonotonicMicros {
    /// Rounds down to whole milliseconds.
    pub fn as_millis(self) -> MonotonicMillis {
        MonotonicMillis(self.0 / 1_000)
    }
}

/// The current time on both clocks. Leases and tokens use the wall clock, because they outlive the process and are
/// compared with key expiry times. Waits use the monotonic clock, so that clock changes do not affect them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    pub wall: UnixMicros,
    pub monotonic: MonotonicMicros,
}

impl Now {
    /// The time since `earlier` on whichever clock has advanced more, rounded up. The wall clock can be set back, and the
    /// monotonic clock can stop while a virtual machine is paused.
    pub fn ms_since(self, earlier: Self) -> u64 {
        let wall = self.wall.0.saturating_sub(earlier.wall.0);
        let monotonic = self.monotonic.0.saturating_sub(earlier.monotonic.0);
        wall.max(monotonic).div_ceil(1_000)
    }
}
