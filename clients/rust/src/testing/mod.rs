//! Locks in memory, for tests of code that locks. Needs the feature `testing`.

mod backend;
mod commands;
#[cfg(test)]
#[path = "../../tests/replies/mod.rs"]
mod replies;
mod table;

use std::fmt;

use self::backend::Backend;
use crate::api::Locks;
use crate::transport::Session;

/// Stands in for a server with the module, without a socket. It follows tokio's clock, also a
/// paused one, and needs no closing.
///
/// It keeps all kinds of lock, but no data: [`guarded`](crate::LockGuard::guarded) fails. Clones are
/// the same server, and two that were created apart share nothing.
///
/// ```
/// use redis_lock_client::{Lock, testing::MemoryServer};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), redis_lock_client::Error> {
/// let server = MemoryServer::new();
/// let lock = Lock::new("order:17").acquire(&server.locks()).await?;
/// server.revoke("order:17");
/// assert!(!lock.is_held());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct MemoryServer(Backend);

impl MemoryServer {
    /// A server that is reachable, and has no locks.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Connects to this server. The result of each call is like the [`Locks`] of another process.
    #[must_use]
    pub fn locks(&self) -> Locks {
        Locks::with(Session::new(self.0.clone()))
    }

    /// Lets somebody else hold the key exclusively, until [`revoke`](Self::revoke).
    ///
    /// # Panics
    ///
    /// If the key is held.
    #[track_caller]
    pub fn occupy(&self, key: &str) {
        let was_free = self.0.occupy(key);
        assert!(was_free, "cannot occupy {key:?}: it is held already");
    }

    /// Ends every hold on the key, and gives it to the next waiter. Unlike on a real server, the
    /// holders are told of the loss before this returns.
    ///
    /// # Panics
    ///
    /// If nobody holds the key, so that a test with a mistyped key fails.
    #[track_caller]
    pub fn revoke(&self, key: &str) {
        let was_held = self.0.revoke(key);
        assert!(was_held, "cannot revoke {key:?}: nobody holds it");
    }

    /// While this is false, every request fails with a refused connection. Leases go on expiring.
    pub fn set_reachable(&self, is_reachable: bool) {
        self.0.set_reachable(is_reachable);
    }

    /// The keys that are held now, sorted.
    ///
    /// A dropped guard is released in the background: await
    /// [`release`](crate::LockGuard::release) or [`Locks::close`] first.
    #[must_use]
    pub fn held_keys(&self) -> Vec<String> {
        self.0.held_keys()
    }
}

impl fmt::Debug for MemoryServer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("MemoryServer")
            .field("held_keys", &self.held_keys())
            .finish_non_exhaustive()
    }
}
