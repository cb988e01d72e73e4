//! The errors with which the engine refuses a request.

use crate::gate::{Cause, FenceCause};
use crate::permits::Permits;

/// An engine error. The `Display` text is the error reply, and starts with the code that clients match.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR owner has re-entered this lock too many times")]
    TooManyHolds,
    /// A retry asks for another number of permits than its original, whose number is the value.
    #[error("ERR PERMITS differs from the first request with this REQID, which asked for {0}")]
    PermitsMismatch(Permits),
    #[error("ERR no token is left, the clock of this server is too far ahead")]
    NoTokenLeft,
    #[error("DEADLOCK {0}")]
    Deadlock(String),
    #[error("QUEUEFULL too many waiters ({0} reached)")]
    QueueFull(&'static str),
    #[error("QUEUEFULL too many requests of this owner wait for the lock")]
    TooManyOwnerWaits,
    #[error("ENDED this request is over: its lock was released, or it gave up its place")]
    Ended,
    /// Grants are paused (the quiet time). The number is an estimate of the milliseconds left for this request's TTL.
    #[error(
        "QUIET {0} ms left: this server grants no new lock with this TTL, since {1}. Try again, or see LOCK.DOCTOR"
    )]
    Quiet(u64, Cause),
    /// Another primary may have replaced this one. The error code is the one that the server itself uses while replicas
    /// are missing, so that clients treat both cases alike.
    #[error("NOREPLICAS the replicas have not confirmed yet that they still follow this server")]
    Unconfirmed,
    /// Like `Unconfirmed`, on a primary that is not strict.
    #[error("NOREPLICAS this server may have been replaced: {0}. See LOCK.DOCTOR")]
    Fenced(FenceCause),
    /// Like `Fenced`, for a lease that would outlast a successor's pause.
    #[error(
        "NOREPLICAS this server has just lost a replica, and a failover would not cover a TTL above \
         lock.failover-quiet. Try again, since this ends within seconds"
    )]
    LongLease,
    /// The requested TTL exceeds `lock.max-ttl`. The client packages parse that limit from the error text, so keep its
    /// format.
    #[error("ERR ttl is longer than lock.max-ttl allows: {0} ms")]
    TtlOverMax(u64),
    /// The server has reached `maxmemory`. The text is the same as that of the server's own error.
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    #[error("ERR too many WATCHDOG leases ({0} reached)")]
    TooManyWatches(&'static str),
    #[error("ERR too many WATCHDOG connections for this lock")]
    TooManyWatchers,
    #[error("ERR ttl is shorter than lock.watchdog-min-ttl allows with WATCHDOG: {0} ms")]
    WatchTooShort(u64),
    #[error("ERR WATCHDOG works only on locks acquired with this module")]
    WatchWithoutToken,
    #[error("NOPERM the user of this request may not use the lock any more")]
    NotPermitted,
    /// Another cluster node serves the lock. The value is the slot and that node's address.
    #[error("MOVED {0}")]
    Moved(String),
    /// Like `Moved`, but the slot is still migrating.
    #[error("ASK {0}")]
    Ask(String),
    /// The request cannot be redirected to a single cluster node, for example because a slot migration may have split
    /// its keys between two. Cluster clients retry on `TRYAGAIN`.
    #[error("TRYAGAIN some of these locks are moving to another server")]
    TryAgain,
    #[error("UNBLOCKED this server is a replica now, retry on the new primary")]
    Demoted,
    #[error(
        "ERR this server can't block a subscribed connection; use another connection, or QUEUE"
    )]
    Subscribed,
    /// The other module unblocks the client before the server reads its next request, so a retry can wait.
    #[error("TRYAGAIN another module has blocked this connection during the request")]
    AlreadyBlocked,
}
