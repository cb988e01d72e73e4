//! The number of a semaphore's permits that one share takes.

use std::fmt;

/// The most permits that one share can take. Each is a member of the lock's sorted set, so this bounds the time that a
/// grant, a renewal or a release blocks the server.
pub const MAX_PERMITS: u16 = 1_000;

/// Writing this many permits takes about as long as one step of the engine's work budget.
const PERMITS_PER_STEP: usize = 16;

/// What each permit after the first adds to the cost of a renewal, in thousandths of a renewal. Renewing
/// [`MAX_PERMITS`] takes about 200 times as long as renewing one.
const THOUSANDTHS_PER_PERMIT: u64 = 199;

/// A number of permits, from 1 to [`MAX_PERMITS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permits(u16);

impl Permits {
    pub const ONE: Self = Self(1);

    /// `None` if `count` is out of range.
    pub fn new(count: u64) -> Option<Self> {
        let count = u16::try_from(count).ok()?;
        (1..=MAX_PERMITS).contains(&count).then_some(Self(count))
    }

    pub fn get(self) -> u16 {
        self.0
    }

    pub fn are_several(self) -> bool {
        self != Self::ONE
    }

    /// The steps that writing these permits adds to the cost of a grant or a renewal. See
    /// [`SLICE`](crate::engine::SLICE).
    pub(crate) fn extra_work_steps(self) -> usize {
        usize::from(self.0) / PERMITS_PER_STEP
    }

    /// How many renewals of one permit cost as much as `renewals` of these permits.
    pub(crate) fn equivalent_single_permit_renewals(self, renewals: u64) -> u64 {
        renewals + renewals * u64::from(self.0 - 1) * THOUSANDTHS_PER_PERMIT / 1_000
    }
}

impl fmt::Display for Permits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
