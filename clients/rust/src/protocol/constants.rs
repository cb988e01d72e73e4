//! The constants that all packages share. `docs/contributing/clients.md` explains them.

use std::time::Duration;

pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const GRACE: Duration = Duration::from_secs(1);
pub(crate) const MIN_BACKOFF: Duration = Duration::from_millis(50);
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(1);
pub(crate) const MAX_IN_FLIGHT: usize = 256;
/// To each coordinator, apart from those that wait for a lock.
pub(crate) const QUORUM_CONNECTIONS: usize = 64;
/// So many of them are kept for renewals and releases.
pub(crate) const RESERVED_CONNECTIONS: usize = 16;
pub(crate) const CONNECTION_IDLE_TIME: Duration = Duration::from_secs(10);
pub(crate) const TTL_LIMIT_MEMORY: Duration = Duration::from_secs(60);
pub(crate) const MIN_GUESSED_TTL: Duration = Duration::from_secs(1);
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const SUBSCRIBER_IDLE_TIME: Duration = Duration::from_secs(10);
pub(crate) const REFUSED_SUBSCRIPTION: Duration = Duration::from_secs(30);
pub(crate) const CLAIM_DELAY: Duration = Duration::from_millis(100);
pub(crate) const MIN_QUORUM_TIMEOUT: Duration = Duration::from_millis(100);

/// The highest token, and the most milliseconds, that the server accepts.
pub(crate) const MAX_NUMBER: u64 = (1 << 53) - 1;
pub(crate) const MAX_TIME: Duration = Duration::from_millis(MAX_NUMBER);

/// Asks the server to put the grant into the message, and to watch the waiter's connection.
pub(crate) const GRANT_SUFFIX: &str = "+grant";

/// Longer than an attempt, since connecting takes several round trips.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
