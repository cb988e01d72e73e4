//! The connection that locks are acquired over.

use std::fmt;
use std::sync::Arc;

use redis::aio::ConnectionLike;

#[cfg(feature = "cluster")]
use crate::cluster::ClusterAdapter;
use crate::connection::{Source, SourceAdapter};
use crate::session::Session;

/// The connections that the locks of a process use: one for commands, and one for notifications
/// while somebody waits.
///
/// Create one of these for a server, and clone it.
#[derive(Clone)]
pub struct Locks(pub(crate) Arc<Session>);

impl Locks {
    /// Uses a connection, and the client that made it.
    ///
    /// The application may share the connection. But a server replies in order, so a blocking
    /// command then delays renewals, and a renewal during a write pause delays reads.
    pub fn new<C, S>(client: S, connection: C) -> Self
    where
        C: ConnectionLike + Clone + Send + Sync + 'static,
        S: Source<C>,
    {
        #[cfg(feature = "cluster")]
        if let Some(adapter) = ClusterAdapter::recognise(&client, &connection) {
            return Self(Session::new(adapter));
        }
        Self(Session::new(SourceAdapter::new(client, connection)))
    }

    /// Connects to a cluster, and reconnects with all settings of its client, such as
    /// certificates. `node` is the client of any node, for notifications.
    ///
    /// # Errors
    ///
    /// If the cluster cannot be reached.
    #[cfg(feature = "cluster")]
    pub async fn cluster(
        cluster: redis::cluster::ClusterClient,
        node: redis::Client,
    ) -> redis::RedisResult<Self> {
        let connection = cluster.get_async_connection().await?;
        let adapter = ClusterAdapter::new(Some(cluster), node, connection);
        Ok(Self(Session::new(adapter)))
    }

    /// Fails waiting and later calls of `acquire` with [`Error::Closed`](crate::Error::Closed), for
    /// all clones. Waits up to a second until their places are given up and dropped guards are
    /// released.
    ///
    /// Locks that are held stay held until their release.
    pub async fn close(&self) {
        self.0.close().await;
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Locks")
            .field("is_closed", &*self.0.is_closed.borrow())
            .finish_non_exhaustive()
    }
}
