//! The recorded history of a run: each request with its reply and timing.
//!
//! Timestamps are nanoseconds on one monotonic clock. The server executes a request at some point between its send time
//! and the time at which its reply was read.

use std::time::Instant;

/// The monotonic clock that supplies the timestamps in a [`History`].
#[derive(Clone, Copy)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    /// Nanoseconds since the start.
    pub(super) fn now(self) -> u64 {
        u64::try_from(self.0.elapsed().as_nanos()).unwrap()
    }
}

/// One millisecond in nanoseconds.
pub(super) const MS: u64 = 1_000_000;

/// A timestamp later than all others, for an event that never happens.
pub(super) const NEVER: u64 = u64::MAX;

/// How a request wants to hold its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Exclusive,
    Shared,
    /// Shared, with a `LIMIT` and a number of `PERMITS`.
    Limit(usize, usize),
}

impl Mode {
    pub(super) fn permits(self) -> usize {
        match self {
            Self::Limit(_, permits) => permits,
            _ => 1,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Acquire {
        mode: Mode,
        /// Whether the command is `LOCK.RACQUIRE`, which lets a holder acquire its lock again.
        is_reentrant: bool,
        /// The lease that the client can rely on, in milliseconds.
        ttl: u64,
        /// The `BLOCK` timeout in milliseconds. 0 means no timeout.
        block: Option<u64>,
    },
    /// Releases one hold. A re-entered lock needs one release per acquire.
    Release,
    Renew {
        ttl: u64,
    },
    /// Runs a command with `LOCK.GUARD`.
    Guard,
    /// `LOCK.RACQUIRE ... TOKEN`, which re-enters a lock that the owner already holds under that token.
    Reenter {
        ttl: u64,
    },
    /// The final retry of an acquire, whose reply delivered the token. This retry restarts the lease.
    Claim {
        ttl: u64,
        /// Whether the grant may have come from another server. If so, the lease may stay longer than `ttl`, because a
        /// retry can shorten it only on the server that made the grant.
        is_inherited: bool,
    },
    /// A `PING` on the connection that requested `WATCHDOG`. The holder assumes that it has the lock while that
    /// connection is open.
    Ping,
    /// Increments the lock's counter through `LOCK.GUARD`.
    Increment,
    ReadCounter,
    /// Reads the owner's remaining lease in milliseconds. `max_ttl` is the server's `lock.max-ttl`.
    ReadLease {
        max_ttl: u64,
    },
}

/// The result of a request, as seen by its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The connection closed or failed before the reply, so the request may or may not have run.
    Unknown,
    /// The test gave up waiting for the reply while the connection was still open.
    Open,
    /// The lock was granted with this token.
    Granted(i64),
    /// The lock was not granted.
    Nil,
    /// The status of a request that needs a hold, such as a release or renewal: 1 for success, and 0 or -1 if the owner
    /// did not hold the lock.
    Answer(i64),
    /// The value of a counter, or the milliseconds left on a lease.
    Value(i64),
    /// The request failed with an error or an unexpected reply.
    Refused,
}

/// A request for one lock. A multi-key request is recorded once per lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Op {
    pub(super) owner: u32,
    pub(super) key: usize,
    pub(super) kind: Kind,
    pub(super) sent: u64,
    /// The time at which the reply was read, or [`NEVER`] if there was no reply.
    pub(super) returned: u64,
    pub(super) outcome: Outcome,
    /// Whether another client sent the request on behalf of a disconnected owner.
    pub(super) is_for_dead: bool,
}

/// One `LOCK.QUEUE` observation: the owners that were waiting for a lock, in queue order.
#[derive(Clone, Debug)]
pub(super) struct Look {
    pub(super) key: usize,
    pub(super) sent: u64,
    pub(super) returned: u64,
    pub(super) queue: Vec<u32>,
}

/// A fault that may end holds between `from` and `to`: on one lock, or on all if `key` is `None`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Break {
    pub(super) key: Option<usize>,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// A forward jump of the server's clock, which shortens running leases by `by`. It happened at some point between
/// `from` and `to` on the test's clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leap {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) by: u64,
}

/// A period whose writes a failover may have lost. Unlike a [`Break`], it does not end holds: the checker still counts
/// the owner of a lost grant as a holder.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    pub(super) from: u64,
    pub(super) to: u64,
}

/// The requests, queue observations and faults that a test recorded. The checker replays `ops` in order.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) ops: Vec<Op>,
    pub(super) looks: Vec<Look>,
    pub(super) breaks: Vec<Break>,
    pub(super) leaps: Vec<Leap>,
    pub(super) losses: Vec<Loss>,
}

impl History {
    /// Whether a failover may have lost what a request wrote.
    pub(super) fn may_have_lost(&self, op: &Op) -> bool {
        self.losses
            .iter()
            .any(|loss| op.returned >= loss.from && op.sent <= loss.to)
    }
}
