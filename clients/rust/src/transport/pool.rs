//! The pool of connections to one coordinator. A quorum command blocks its connection, so each
//! connection carries one request at a time. Connections are opened on demand and closed when idle.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use redis::{RedisError, RedisResult};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::room::Ticket;
use crate::adapter::{Connection, Dialer};
use crate::protocol::{CONNECT_TIMEOUT, CONNECTION_IDLE_TIME};
use crate::runtime::{locked, within};

pub(super) struct Pool {
    pub(super) dialer: Box<dyn Dialer>,
    idle: Mutex<Idle>,
    /// Whether a connection is being opened. It stays true if connecting times out.
    is_connecting: AtomicBool,
}

#[derive(Default)]
struct Idle {
    /// The idle connections, each with the time at which it will be closed, in the order of those
    /// times.
    connections: VecDeque<(Instant, Box<dyn Connection>)>,
    closer: Option<JoinHandle<()>>,
}

impl Pool {
    pub(super) fn new(dialer: Box<dyn Dialer>) -> Arc<Self> {
        Arc::new(Self {
            dialer,
            idle: Mutex::default(),
            is_connecting: AtomicBool::new(false),
        })
    }

    pub(super) fn unfinished_handshake(&self) -> Option<RedisError> {
        let is_connecting = self.is_connecting.load(Ordering::Relaxed);
        self.dialer.unfinished_handshake().filter(|_| is_connecting)
    }

    /// Returns an idle connection or opens a new one. Connecting runs in its own task, so a slow
    /// handshake can still serve a later request. That task holds the ticket, because connections
    /// to a silent coordinator would otherwise pile up beyond the limit.
    pub(super) async fn take(
        self: &Arc<Self>,
        ticket: Ticket,
    ) -> RedisResult<(Box<dyn Connection>, Ticket)> {
        // Take the most recently used connection, so that surplus connections stay idle and get
        // closed.
        if let Some((_, connection)) = locked(&self.idle).connections.pop_back() {
            return Ok((connection, ticket));
        }
        let (sender, opened) = oneshot::channel();
        let pool = self.clone();
        self.is_connecting.store(true, Ordering::Relaxed);
        tokio::spawn(async move {
            let connection = within(CONNECT_TIMEOUT, pool.dialer.dial()).await;
            if !connection.as_ref().is_err_and(RedisError::is_timeout) {
                pool.is_connecting.store(false, Ordering::Relaxed);
            }
            if let Err(Ok((connection, _ticket))) =
                sender.send(connection.map(|connection| (connection, ticket)))
            {
                pool.put(connection);
            }
        });
        opened.await.map_err(io::Error::other)?
    }

    pub(super) fn put(self: &Arc<Self>, connection: Box<dyn Connection>) {
        let mut idle = locked(&self.idle);
        let end = Instant::now() + CONNECTION_IDLE_TIME;
        idle.connections.push_back((end, connection));
        // Restart the task if it has finished. That also happens when its runtime shuts down, and
        // the pool may outlive that runtime.
        if idle.closer.as_ref().is_none_or(JoinHandle::is_finished) {
            idle.closer = Some(tokio::spawn(Self::close_when_idle(Arc::downgrade(self))));
        }
    }

    pub(super) fn close_idle(&self) {
        locked(&self.idle).connections.clear();
    }

    async fn close_when_idle(pool: Weak<Self>) {
        while let Some(next) = pool.upgrade().and_then(|pool| pool.close_expired()) {
            sleep_until(next).await;
        }
    }

    /// Closes the connections that have been idle for too long, and returns when the next one
    /// expires.
    fn close_expired(&self) -> Option<Instant> {
        let (mut idle, now) = (locked(&self.idle), Instant::now());
        idle.connections.retain(|(end, _)| now < *end);
        let next = idle.connections.front().map(|(end, _)| *end);
        if next.is_none() {
            idle.closer = None;
        }
        next
    }
}
