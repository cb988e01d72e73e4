//! The events that an application's listeners receive.

use std::time::Duration;

use super::error::Error;

/// An event for a listener that was added with [`Locks::add_listener`](crate::Locks::add_listener).
///
/// Each key of a [`MultiLock`](crate::MultiLock) has its own events. Re-entry, extensions and
/// renewals cause no events.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// A call that acquires or resumes a lock has ended.
    Acquisition(AcquisitionEvent<'a>),
    /// A lock is no longer held. Exactly one such event follows each granted acquisition.
    Hold(HoldEvent<'a>),
}

/// The end of a call that acquires or resumes a lock.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct AcquisitionEvent<'a> {
    /// The name of the lock.
    pub key: &'a str,
    /// How long the call took.
    pub waited: Duration,
    /// The fencing token, if the lock was granted.
    pub token: Option<u64>,
    /// How the call ended.
    pub outcome: AcquisitionOutcome,
    /// The reason why the call failed. `None` if the lock was granted or the call was cancelled.
    pub error: Option<&'a Error>,
}

/// How an acquisition ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AcquisitionOutcome {
    /// The caller got the lock.
    Granted,
    /// The lock was not granted before the caller's wait ended.
    Busy,
    /// The server refused the request because waiting would have been a deadlock.
    Deadlock,
    /// The future was dropped before it finished.
    Cancelled,
    /// The call failed with any other error, including [`Error::QueueFull`] and [`Error::Closed`].
    Error,
}

/// The end of the time for which this process held a lock.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct HoldEvent<'a> {
    /// The name of the lock.
    pub key: &'a str,
    /// The time from the grant to the end of the hold.
    pub held: Duration,
    /// The fencing token of the grant.
    pub token: u64,
    /// How the hold ended.
    pub outcome: HoldOutcome,
    /// Why the lock was lost or abandoned. `None` if it was released or exported.
    pub cause: Option<&'a str>,
}

/// How a hold ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum HoldOutcome {
    /// The lock was held until its release.
    Released,
    /// The lock was lost before its release was confirmed.
    Lost,
    /// The lock was turned into a handle by [`LockGuard::export`](crate::LockGuard::export).
    Exported,
    /// The release failed, or the lock's runtime ended. The server may keep the lock until its
    /// lease expires.
    Abandoned,
}

impl AcquisitionOutcome {
    /// The outcome's name in lower case, for use as the label of a metric.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Granted => "granted",
            Self::Busy => "busy",
            Self::Deadlock => "deadlock",
            Self::Cancelled => "cancelled",
            Self::Error => "error",
        }
    }
}

impl HoldOutcome {
    /// The outcome's name in lower case, for use as the label of a metric.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Lost => "lost",
            Self::Exported => "exported",
            Self::Abandoned => "abandoned",
        }
    }
}
