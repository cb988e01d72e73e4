//! The connections to one coordinator. Each quorum command blocks its connection, so each has one
//! request at a time. They are opened on demand, and closed when idle.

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
    /// From when a connection is asked for until one is open.
    is_connecting: AtomicBool,
}

#[derive(Default)]
struct Idle {
    /// With the time at which each is closed, the earliest first.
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

    /// Connects in a task, so that a slow handshake can serve a later attempt. The task has the
    /// ticket meanwhile, or a silent coordinator would collect connections beyond the bound.
    pub(super) async fn take(
        self: &Arc<Self>,
        ticket: Ticket,
    ) -> RedisResult<(Box<dyn Connection>, Ticket)> {
        // The one that was used last, so that the others can become idle.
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
        // The task also ends with its runtime, which the pool may outlive.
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

    /// Returns when the next one is due.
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
