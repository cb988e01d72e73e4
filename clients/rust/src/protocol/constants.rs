//! Constants that are the same in the packages of all languages. `docs/contributing/clients.md`
//! explains them.

use std::time::Duration;

pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const GRACE: Duration = Duration::from_secs(1);
pub(crate) const MIN_BACKOFF: Duration = Duration::from_millis(50);
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(1);
pub(crate) const MAX_IN_FLIGHT: usize = 256;
/// The most connections to each coordinator, not counting those that wait in `BLOCK`.
pub(crate) const QUORUM_CONNECTIONS: usize = 64;
/// How many of the `QUORUM_CONNECTIONS` are reserved for renewals and releases.
pub(crate) const RESERVED_CONNECTIONS: usize = 16;
pub(crate) const CONNECTION_IDLE_TIME: Duration = Duration::from_secs(10);
pub(crate) const TTL_LIMIT_MEMORY: Duration = Duration::from_secs(60);
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const SUBSCRIBER_IDLE_TIME: Duration = Duration::from_secs(10);
pub(crate) const REFUSED_SUBSCRIPTION: Duration = Duration::from_secs(30);
pub(crate) const CLAIM_DELAY: Duration = Duration::from_millis(100);
pub(crate) const MIN_QUORUM_TIMEOUT: Duration = Duration::from_millis(100);

/// The highest token that the server accepts, and also the longest time in milliseconds.
pub(crate) const MAX_NUMBER: u64 = (1 << 53) - 1;
pub(crate) const MAX_TIME: Duration = Duration::from_millis(MAX_NUMBER);

/// This suffix on a channel's name asks the server to include the grant in its notification, and to
/// shorten the waiter's time in the queue if its connection closes.
pub(crate) const GRANT_SUFFIX: &str = "+grant";

/// The time limit for connecting. It exceeds `ATTEMPT_TIMEOUT` because connecting takes several
/// round trips.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
