//! Chooses which coordinator of a quorum to use, and sends single requests to it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use redis::{Cmd, RedisError, RedisResult, Value, make_extension_error};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use super::backlog::Backlog;
use super::local_queue::LocalQueues;
use super::outage::Outage;
use super::pool::Pool;
use super::room::{Lane, Room, Ticket};
use super::ttl_limit::TtlLimit;
use crate::adapter::{Connection, Dialer};
use crate::protocol::{ATTEMPT_TIMEOUT, Fields, cannot_serve, is_full, no_reply};
use crate::runtime::{BACKUP_DELAY, timeout_while_running, with_backup, within};

/// Limits the concurrent probes per coordinator. If a node is silent, each probe takes the
/// coordinator's whole node timeout, so probes for many keys could use up all connections.
const PROBES_AT_ONCE: usize = 2;

struct Coordinator {
    room: Arc<Room>,
    pool: Arc<Pool>,
    replies: AtomicUsize,
    probes: Semaphore,
    failed_probe: Notify,
}

pub(crate) struct Coordinators {
    all: Vec<Coordinator>,
    current: AtomicUsize,
    pub(crate) queues: LocalQueues,
    pub(super) ttl_limit: TtlLimit,
    pub(crate) outage: Outage,
    pub(super) backlog: Backlog,
}

/// A connection that is reserved for one request. Dropping it closes the connection, which ends the
/// request on the coordinator.
pub(crate) struct Reservation<'a> {
    coordinators: &'a Coordinators,
    pub(super) index: usize,
    lane: Lane,
    limit: Duration,
    connection: Box<dyn Connection>,
    _ticket: Ticket,
}

impl Coordinators {
    pub(crate) fn new(dialers: impl IntoIterator<Item = impl Dialer + 'static>) -> Self {
        let all = dialers.into_iter().map(|dialer| Coordinator {
            room: Arc::default(),
            pool: Pool::new(Box::new(dialer)),
            replies: AtomicUsize::new(0),
            probes: Semaphore::new(PROBES_AT_ONCE),
            failed_probe: Notify::new(),
        });
        Self {
            all: all.collect(),
            current: AtomicUsize::new(0),
            queues: LocalQueues::default(),
            ttl_limit: TtlLimit::default(),
            outage: Outage::default(),
            backlog: Backlog::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Switches to the next coordinator if `error` shows that the one at `index` cannot serve,
    /// unless another request has switched already.
    pub(crate) fn report(&self, index: usize, error: &RedisError) {
        if cannot_serve(error) {
            let next = (index + 1) % self.count();
            let _ =
                self.current
                    .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    pub(super) fn unfinished_handshake(&self) -> Option<RedisError> {
        self.all
            .iter()
            .find_map(|coordinator| coordinator.pool.unfinished_handshake())
    }

    /// Opens a connection for a request with `BLOCK`. It does not count towards
    /// `QUORUM_CONNECTIONS`.
    pub(crate) async fn dedicated(&self, index: usize) -> RedisResult<Box<dyn Connection>> {
        within(ATTEMPT_TIMEOUT, self.all[index].pool.dialer.dial()).await
    }

    /// Waits for a free connection to the coordinator `fixed`, or to the current one if that is
    /// `None`. `limit` is the timeout for connecting, and separately for the reply.
    pub(super) async fn reserve(
        &self,
        fixed: Option<usize>,
        lane: Lane,
        limit: Duration,
    ) -> RedisResult<Reservation<'_>> {
        let choose = || fixed.unwrap_or_else(|| self.current());
        loop {
            let index = choose();
            let report = |error: &_| self.report(index, error);
            let ticket = self.all[index].enter(lane, limit).await;
            let ticket = ticket.inspect_err(report)?;
            if index == choose() {
                return self.connect(index, ticket, lane, limit).await;
            }
        }
    }

    /// Returns the current coordinator and a ticket for it, if a request may be sent without
    /// `with_backup`.
    pub(super) fn enter_inline(&self) -> Option<(usize, Ticket)> {
        let index = self.current();
        Some((index, self.all[index].room.enter_inline()?))
    }

    pub(super) async fn connect(
        &self,
        index: usize,
        ticket: Ticket,
        lane: Lane,
        limit: Duration,
    ) -> RedisResult<Reservation<'_>> {
        let began = Instant::now();
        let (connection, ticket) = within(limit, self.all[index].pool.take(ticket))
            .await
            .inspect_err(|_| self.outage.note_failure(began))
            .inspect_err(|error| self.report(index, error))?;
        Ok(Reservation {
            coordinators: self,
            index,
            lane,
            limit,
            connection,
            _ticket: ticket,
        })
    }

    /// Sends an inspection to one coordinator. If it fails, the other pending probes of that
    /// coordinator fail too, instead of timing out one after the other.
    pub(crate) async fn probe(self: &Arc<Self>, index: usize, command: Cmd) -> RedisResult<Value> {
        let coordinators = self.clone();
        let work = async move { coordinators.probe_in_turn(index, &command).await };
        with_backup(Some(BACKUP_DELAY), None, Box::pin(work)).await
    }

    async fn probe_in_turn(&self, index: usize, command: &Cmd) -> RedisResult<Value> {
        let coordinator = &self.all[index];
        let attempt = async {
            let _turn = coordinator.probes.acquire().await;
            let reservation = self.reserve(Some(index), Lane::Inspection, ATTEMPT_TIMEOUT);
            reservation.await?.send(command).await
        };
        let reply = tokio::select! {
            biased;
            () = coordinator.failed_probe.notified() => return Err(no_reply()),
            reply = attempt => reply,
        };
        if reply.as_ref().is_err_and(cannot_serve) {
            coordinator.failed_probe.notify_waiters();
        }
        reply
    }

    pub(super) fn close_idle(&self) {
        for coordinator in &self.all {
            coordinator.pool.close_idle();
        }
    }
}

impl Coordinator {
    /// Waits for a free connection, but fails if the coordinator answers no request for `limit`.
    /// The requests that occupy a silent coordinator's connections may have much longer timeouts
    /// than this one.
    async fn enter(&self, lane: Lane, limit: Duration) -> RedisResult<Ticket> {
        let mut ticket = pin!(self.room.enter(lane));
        loop {
            let replies = self.replies.load(Ordering::Relaxed);
            match timeout_while_running(limit, &mut ticket).await {
                Some(ticket) => return Ok(ticket),
                None if replies == self.replies.load(Ordering::Relaxed) => return Err(no_reply()),
                None => {}
            }
        }
    }
}

impl Reservation<'_> {
    pub(crate) async fn send(mut self, command: &Cmd) -> RedisResult<Value> {
        let (coordinators, index) = (self.coordinators, self.index);
        let coordinator = &coordinators.all[index];
        let began = Instant::now();
        let mut reply = within(self.limit, self.connection.send(command)).await;
        if reply.as_ref().is_err_and(|error| error.code().is_none()) {
            // This connection broke or timed out, so the coordinator's idle connections are
            // probably dead too.
            coordinator.pool.close_idle();
        } else if !reply.as_ref().is_err_and(is_full) {
            coordinator.replies.fetch_add(1, Ordering::Relaxed);
            coordinator.pool.put(self.connection);
        }
        if let (Lane::Inspection, Ok(info)) = (self.lane, &reply)
            && Fields::new(info)?.is("state", "unknown")
        {
            let detail = Some("too few nodes answered".into());
            reply = Err(make_extension_error("NOQUORUM".into(), detail));
        }
        match &reply {
            Ok(_) => coordinators.outage.end(began),
            Err(error) => {
                if cannot_serve(error) {
                    coordinators.outage.note_failure(began);
                }
                coordinators.report(index, error);
            }
        }
        reply
    }
}
