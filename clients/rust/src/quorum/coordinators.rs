//! The connections to the coordinators, and which coordinator is in use.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use redis::aio::MultiplexedConnection;
use redis::{Client, Cmd, RedisError, RedisResult, Value, make_extension_error};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use crate::connection::connect;
use crate::info::Fields;
use crate::protocol::{ATTEMPT_TIMEOUT, CONNECT_TIMEOUT, is_transient, no_reply};
use crate::sync::{locked, within};
use crate::transport::Lane;

/// A coordinator works on one request of a connection at a time. More would only spend their
/// timeout in its buffer.
const PIPELINE_DEPTH: usize = 8;

type Connecting = Arc<Shared<BoxFuture<'static, RedisResult<MultiplexedConnection>>>>;

/// A connection that is opened on demand.
#[derive(Default)]
struct Link(Mutex<Option<Connecting>>);

impl Link {
    /// Connects in a task, so that a slow handshake can serve a later attempt.
    fn open(&self, client: &Client) -> Connecting {
        let start = || {
            let client = client.clone();
            let task = tokio::spawn(async move { within(CONNECT_TIMEOUT, connect(&client)).await });
            let outcome = task.map(|outcome| outcome.map_err(io::Error::other)?);
            Arc::new(outcome.boxed().shared())
        };
        locked(&self.0).get_or_insert_with(start).clone()
    }

    fn discard(&self, failed: &Connecting) {
        locked(&self.0).take_if(|current| Arc::ptr_eq(current, failed));
    }
}

#[derive(Default)]
struct Links {
    renewals: Link,
    /// `LOCK.QINFO` waits for the slowest node.
    inspections: Link,
    /// Shared, so that the release of an abandoned acquisition arrives after it.
    others: Link,
    failed_probe: Notify,
}

pub(crate) struct Coordinators {
    all: Vec<(Client, Links)>,
    current: AtomicUsize,
    /// By lane.
    room: [Semaphore; Lane::COUNT],
}

/// Room for one attempt on an open connection.
pub(crate) struct Reservation<'a> {
    coordinators: &'a Coordinators,
    index: usize,
    lane: Lane,
    limit: Duration,
    connecting: Connecting,
    connection: MultiplexedConnection,
    _room: SemaphorePermit<'a>,
}

impl Coordinators {
    pub(crate) fn new(clients: impl IntoIterator<Item = Client>) -> Self {
        Self {
            all: clients
                .into_iter()
                .map(|client| (client, Links::default()))
                .collect(),
            current: AtomicUsize::new(0),
            room: std::array::from_fn(|lane| {
                // With a silent node, each inspection takes the coordinator's whole node timeout.
                let is_slow = lane == Lane::Inspection as usize;
                Semaphore::new(if is_slow { 1 } else { PIPELINE_DEPTH })
            }),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Moves on from a coordinator that has failed, unless another request has done so.
    pub(crate) fn report(&self, index: usize, error: &RedisError) {
        if is_transient(error) {
            let next = (index + 1) % self.count();
            let _ =
                self.current
                    .compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }

    /// Opens a connection that closes when it is dropped, and never sends a request again.
    pub(crate) async fn dedicated(&self, index: usize) -> RedisResult<MultiplexedConnection> {
        within(ATTEMPT_TIMEOUT, connect(&self.all[index].0)).await
    }

    /// Waits for room, then for a connection to the given coordinator or else the current one.
    /// `limit` applies to connecting, and again to the reply.
    pub(crate) async fn reserve(
        &self,
        index: Option<usize>,
        lane: Lane,
        limit: Duration,
    ) -> RedisResult<Reservation<'_>> {
        let room = self.room[lane as usize].acquire().await;
        let index = index.unwrap_or_else(|| self.current());
        let link = self.link(index, lane);
        let connecting = link.open(&self.all[index].0);
        let connected = async {
            Shared::clone(&connecting)
                .await
                .inspect_err(|_| link.discard(&connecting))
        };
        let connection = within(limit, connected)
            .await
            .inspect_err(|error| self.report(index, error))?;
        Ok(Reservation {
            coordinators: self,
            index,
            lane,
            limit,
            connecting,
            connection,
            _room: room.expect("lanes are never closed"),
        })
    }

    /// Sends an inspection to one coordinator. A failure also fails the probes that wait behind
    /// it, which would otherwise time out one after the other.
    pub(crate) async fn probe(&self, index: usize, command: &Cmd) -> RedisResult<Value> {
        let (_, links) = &self.all[index];
        let attempt = async {
            let reservation = self.reserve(Some(index), Lane::Inspection, ATTEMPT_TIMEOUT);
            reservation.await?.send(command).await
        };
        let reply = tokio::select! {
            biased;
            () = links.failed_probe.notified() => return Err(no_reply()),
            reply = attempt => reply,
        };
        if reply.as_ref().is_err_and(is_transient) {
            links.failed_probe.notify_waiters();
        }
        reply
    }

    fn link(&self, index: usize, lane: Lane) -> &Link {
        let (_, links) = &self.all[index];
        match lane {
            Lane::Renewal => &links.renewals,
            Lane::Inspection => &links.inspections,
            Lane::Release | Lane::Acquisition => &links.others,
        }
    }
}

impl Reservation<'_> {
    pub(crate) async fn send(mut self, command: &Cmd) -> RedisResult<Value> {
        let error = match within(self.limit, command.query_async(&mut self.connection)).await {
            Ok(reply)
                if self.lane == Lane::Inspection && Fields::new(&reply)?.is("state", "unknown") =>
            {
                make_extension_error("NOQUORUM".into(), Some("too few nodes answered".into()))
            }
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        if error.code().is_none() {
            self.coordinators
                .link(self.index, self.lane)
                .discard(&self.connecting);
        }
        self.coordinators.report(self.index, &error);
        Err(error)
    }
}
