//! The application's handle to a server, a cluster or a quorum.

use std::fmt;
use std::sync::Arc;

use redis::aio::ConnectionLike;

use super::guard::LockGuard;
use super::report::AcquisitionReport;
#[cfg(feature = "cluster")]
use crate::adapter::ClusterAdapter;
use crate::adapter::{Source, SourceAdapter};
use crate::lease::Handle;
use crate::protocol::{Error, Event, HolderInfo, LockInfo, decode_held, random_id};
use crate::transport::{CALL_TIMEOUT, Coordinators, Lane, ListenerId, Route, Session};

/// The connections over which a process acquires its locks. One connection carries commands, and a
/// second one receives notifications while any task waits for a lock.
///
/// Create one `Locks` per server and clone it. Clones share the connections.
#[derive(Clone)]
pub struct Locks {
    pub(super) session: Arc<Session>,
}

impl Locks {
    pub(crate) fn with(session: Arc<Session>) -> Self {
        Self { session }
    }

    /// Sends lock commands over `connection`, and uses `client` to open further connections.
    ///
    /// Prefer a connection that the application does not use. A server replies in order, so on a
    /// shared connection a blocking command delays renewals. During a write pause, a renewal also
    /// delays the application's reads.
    pub fn new<C, S>(client: S, connection: C) -> Self
    where
        C: ConnectionLike + Clone + Send + Sync + 'static,
        S: Source<C>,
    {
        #[cfg(feature = "cluster")]
        if let Some(adapter) = ClusterAdapter::recognise(&client, &connection) {
            return Self::with(Session::new(adapter));
        }
        Self::with(Session::new(SourceAdapter::new(client, connection)))
    }

    /// Connects to a cluster. Reconnections use all settings of `cluster`, such as its
    /// certificates. `node` is a client for any one node, and is used to receive notifications.
    ///
    /// This needs the feature `cluster`.
    ///
    /// # Errors
    ///
    /// Fails if the cluster cannot be reached.
    #[cfg(feature = "cluster")]
    pub async fn cluster(
        cluster: redis::cluster::ClusterClient,
        node: redis::Client,
    ) -> redis::RedisResult<Self> {
        let connection = cluster.get_async_connection().await?;
        let adapter = ClusterAdapter::new(Some(cluster), node, connection);
        Ok(Self::with(Session::new(adapter)))
    }

    /// Acquires locks over a quorum (Redlock), given one client for each coordinator. Requests go
    /// to the first coordinator, and move on to the next when it fails. Connections are opened on
    /// demand.
    ///
    /// # Panics
    ///
    /// Panics if `coordinators` is empty.
    pub fn quorum(coordinators: impl IntoIterator<Item = redis::Client>) -> Self {
        let coordinators = Coordinators::new(coordinators);
        assert!(coordinators.count() > 0, "a quorum needs a coordinator");
        Self::with(Session::quorum(coordinators))
    }

    /// Takes over a lock from the handle that [`LockGuard::export`] returned, and restarts its
    /// lease.
    ///
    /// Resume each handle only once. Two processes that resume the same handle would both believe
    /// that they hold the lock.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if the lock has expired or was released, [`Error::Invalid`] if the
    /// handle is malformed or belongs to another kind of deployment, and [`Error::Closed`] after
    /// [`close`](Self::close). Returns [`Error::Redis`] if the server refuses the request or cannot
    /// be reached within three seconds.
    pub async fn resume(&self, handle: &str) -> Result<LockGuard, Error> {
        let handle = Handle::parse(handle).ok_or(Error::Invalid(
            "the handle is malformed, or its key or owner is not UTF-8",
        ))?;
        let report = AcquisitionReport::begin(&self.session.events, &handle.holder.key);
        if *self.session.is_closed.borrow() {
            return Err(report.failed(Error::Closed));
        }
        match handle.resume(self.session.route.clone()).await {
            Ok(lease) => Ok(LockGuard::new(self, lease, report).await),
            Err(error) => Err(report.failed(error)),
        }
    }

    /// Calls `listener` whenever an acquisition or a hold ends, on this `Locks` or any of its
    /// clones. A lock that is held already may end without an event.
    ///
    /// The listener runs in the calling task when an acquisition ends, and when `release` or
    /// `export` ends a hold. A span that it starts then joins the caller's trace. Like any code in
    /// a task, it must not block there.
    ///
    /// All other events, such as an expired lease or the release of a dropped guard, are delivered
    /// on a separate thread, where a slow listener delays no renewal. If more than 1,024 events wait
    /// for that thread and the oldest has waited for five seconds, new ones are dropped with a
    /// warning.
    ///
    /// A panic in a listener is logged, and affects neither the lock nor other listeners. To
    /// acquire a lock from a listener, spawn a task. A listener that owns a clone of this `Locks`
    /// keeps its connections open until the listener is removed.
    ///
    /// ```
    /// # use redis_lock_client::{Event, Locks};
    /// # fn example(locks: Locks) {
    /// locks.add_listener(|event| {
    ///     if let Event::Hold(hold) = event {
    ///         println!("{:?} was {} after {:?}", hold.key, hold.outcome.as_str(), hold.held);
    ///     }
    /// });
    /// # }
    /// ```
    pub fn add_listener(&self, listener: impl Fn(Event<'_>) + Send + Sync + 'static) -> ListenerId {
        self.session.events.add(Arc::new(listener))
    }

    /// Removes a listener, and returns whether this `Locks` had it. The listener may still receive
    /// an event whose delivery has begun on another thread.
    #[allow(clippy::must_use_candidate, reason = "most callers know the answer")]
    pub fn remove_listener(&self, id: ListenerId) -> bool {
        self.session.events.remove(id)
    }

    /// Tells whether a lock is held, by whom, and for how long.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Redis`] if the server refuses the request or cannot be reached within three
    /// seconds.
    pub async fn inspect(&self, key: &str) -> Result<LockInfo, Error> {
        let route = self.session.route.clone();
        let last = route
            .retry(key, Lane::Inspection, CALL_TIMEOUT, route.info(key))
            .await?;
        Ok(match route {
            Route::Server(..) => LockInfo::of_server(key, &last.reply)?,
            Route::Quorum(_) => LockInfo::of_quorum(key, &last.reply)?,
        })
    }

    /// Evicts a holder that [`inspect`](Self::inspect) returned, and returns whether the server
    /// confirmed the release. The request carries the holder's token, so it cannot evict a later
    /// holder.
    ///
    /// The evicted holder is not notified. It may go on working until its next renewal, or until
    /// its fixed lease ends.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Redis`] if the server refuses the request or cannot be reached.
    pub async fn force_release(&self, holder: &HolderInfo) -> Result<bool, Error> {
        let (route, key) = (self.session.route.clone(), &holder.key);
        for released in 0..holder.holds {
            let mut release = route.release(key, &holder.owner_bytes, holder.token);
            if !route.is_quorum() {
                // Without a request id, the server would treat this release and the holder's own
                // release as two copies of one request.
                release.arg(("REQID", random_id()));
            }
            let last = route
                .retry(key, Lane::Release, CALL_TIMEOUT, release)
                .await?;
            if !decode_held(&last.reply)? {
                return Ok(released > 0);
            }
        }
        Ok(true)
    }

    /// Makes all waiting and future calls of `acquire` fail with
    /// [`Error::Closed`](crate::Error::Closed), also on clones of this `Locks`. Then waits for up
    /// to a second until those calls have left the server's queues, dropped guards are released,
    /// and pending events are delivered.
    ///
    /// Locks that are held are renewed until their release, or until their runtime ends.
    pub async fn close(&self) {
        self.session.close().await;
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Locks")
            .field("is_closed", &*self.session.is_closed.borrow())
            .finish_non_exhaustive()
    }
}
