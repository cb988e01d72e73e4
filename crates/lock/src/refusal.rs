//! Why a request gets no lock, in the words of the reply.

/// A refusal. The first word of its text is the code that clients look at.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR owner has too many holds of this lock")]
    TooManyHolds,
    #[error("ERR no token is left, the clock of this server is too far ahead")]
    NoTokenLeft,
    #[error("DEADLOCK {0}")]
    Deadlock(String),
    #[error("QUEUEFULL as many clients wait as {0} allows")]
    QueueFull(&'static str),
    #[error("QUEUEFULL too many requests of this owner wait for the lock")]
    OwnerWaits,
    #[error("ENDED this request is over: its lock was released, or it gave up its place")]
    Ended,
    /// Nobody is known to hold the lock, but somebody may.
    #[error(
        "QUIET {0} ms left until this server grants locks: it was started, was promoted, stood still or lost its \
         replicas, and may not know all that are held"
    )]
    Quiet(u64),
    /// With the server's own code, which it has answered until a moment ago.
    #[error("NOREPLICAS the replicas have not confirmed yet that they still follow this server")]
    Unconfirmed,
    /// Client packages read the limit from this text.
    #[error("ERR ttl is longer than lock.max-ttl allows: {0} ms")]
    TtlOverMax(u64),
    /// In the server's own words.
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    #[error("ERR as many leases are renewed here as {0} allows")]
    TooManyWatches(&'static str),
    #[error("ERR too many connections have the lease of this hold renewed")]
    TooManyWatchers,
    #[error("ERR ttl is shorter than lock.watchdog-min-ttl allows with WATCHDOG: {0} ms")]
    WatchTooShort(u64),
    #[error("ERR WATCHDOG needs a lock with a token, and other software wrote this one")]
    WatchWithoutToken,
    #[error("NOPERM the user of this request may not use the lock any more")]
    NotPermitted,
    /// The lock is another server's: its slot, and the address.
    #[error("MOVED {0}")]
    Moved(String),
    /// The same, while its slot is still moving.
    #[error("ASK {0}")]
    Ask(String),
    /// Cluster clients send such a request again.
    #[error("TRYAGAIN some of these locks are moving to another server")]
    TryAgain,
    #[error("UNBLOCKED this server is a replica now, the lock is granted elsewhere")]
    Demoted,
}
