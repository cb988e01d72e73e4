//! Sends single requests to a server or cluster. It limits the requests in flight, applies the
//! attempt timeout, and finds the new primary after a failure. The multiplexed connection pipelines
//! the requests.

use std::collections::BTreeMap;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis::{Arg, Cmd, RedisError, RedisResult, Value};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::backlog::Backlog;
use super::outage::Outage;
use super::room::Lane;
use super::ttl_limit::TtlLimit;
use crate::adapter::Adapter;
use crate::protocol::{
    ATTEMPT_TIMEOUT, CONNECT_TIMEOUT, LOOKUP_INTERVAL, MAX_IN_FLIGHT, hides_cause, is_transient,
    needs_lookup, no_reply,
};
use crate::runtime::{locked, share_woken_task, timeout_while_running, within, yield_once};

/// After this long without a reply, the package starts to diagnose the cause. It is half of
/// `GRACE`, so that the diagnosis is ready even for a call that does not wait.
const SLOW_REPLY: Duration = Duration::from_millis(500);

/// The most requests of one kind that may be in flight to a server. Each kind has its own limit, so
/// it never waits behind another kind.
fn capacity(lane: Lane) -> usize {
    match lane {
        Lane::Renewal => MAX_IN_FLIGHT,
        Lane::Acquisition => MAX_IN_FLIGHT / 2,
        Lane::Release => MAX_IN_FLIGHT / 8 * 3,
        Lane::Inspection => MAX_IN_FLIGHT / 8,
    }
}

/// The most requests that may be sent without a backup task, over all lanes. A connection of
/// redis-rs has a channel of 50 requests, and a future that waits for room in it keeps that room
/// until it is polled again.
const MAX_INLINE: usize = 32;

/// Permission to have one request in flight.
pub(crate) struct Permit {
    server: usize,
    _room: OwnedSemaphorePermit,
    _inline: Option<OwnedSemaphorePermit>,
}

#[derive(Default)]
struct Lookups {
    /// The number of successful lookups of the primary. A request that was sent before the latest
    /// lookup says nothing about the current primary.
    generation: u64,
    task: Option<JoinHandle<()>>,
    last_start: Option<Instant>,
    /// Why the last lookup failed. The next reply from the server clears this.
    error: Option<RedisError>,
    /// Whether the primary has replied to a request since the last lookup began.
    has_reply: bool,
    moves_subscriber: bool,
    /// The runtime that probably drives the connection: the one that created this transport, or
    /// that made the last successful lookup.
    runtime: Option<Handle>,
}

pub(crate) struct Transport {
    pub(crate) adapter: Box<dyn Adapter>,
    /// Notified at the first reply over a new connection, which may lead to another server.
    pub(crate) moved: Notify,
    pub(super) ttl_limit: TtlLimit,
    pub(super) backlog: Backlog,
    lanes: Mutex<BTreeMap<(usize, Lane), Arc<Semaphore>>>,
    inline: Arc<Semaphore>,
    lookups: Mutex<Lookups>,
    outages: Mutex<BTreeMap<usize, Arc<Outage>>>,
}

impl Transport {
    pub(crate) fn new(adapter: Box<dyn Adapter>) -> Self {
        Self {
            adapter,
            moved: Notify::new(),
            ttl_limit: TtlLimit::default(),
            backlog: Backlog::default(),
            lanes: Mutex::default(),
            inline: Arc::new(Semaphore::new(MAX_INLINE)),
            lookups: Mutex::new(Lookups {
                runtime: Handle::try_current().ok(),
                ..Lookups::default()
            }),
            outages: Mutex::default(),
        }
    }

    /// Waits until a request of this lane may be sent. Requests are admitted in order of arrival.
    /// Only the package's tasks and work in `with_backup` may wait here, because a future that is
    /// not polled would keep its permit.
    pub(crate) async fn admit(&self, key: &str, lane: Lane) -> Permit {
        let (server, room) = self.room(key, lane);
        Permit {
            server,
            _room: room.acquire_owned().await.expect("lanes are never closed"),
            _inline: None,
        }
    }

    /// Admits a request that is sent without a backup task, unless the lane is half full. The other
    /// half stays available however many of those requests are never polled again.
    pub(crate) fn admit_inline(&self, key: &str, lane: Lane) -> Option<Permit> {
        let inline = self.inline.clone().try_acquire_owned().ok()?;
        let (server, room) = self.room(key, lane);
        if room.available_permits() <= capacity(lane) / 2 {
            return None;
        }
        Some(Permit {
            server,
            _inline: Some(inline),
            _room: room.try_acquire_owned().ok()?,
        })
    }

    fn room(&self, key: &str, lane: Lane) -> (usize, Arc<Semaphore>) {
        let server = self.adapter.server_of(key);
        let room = locked(&self.lanes)
            .entry((server, lane))
            .or_insert_with(|| Arc::new(Semaphore::new(capacity(lane))))
            .clone();
        (server, room)
    }

    /// Sends a request once, and waits for up to the attempt timeout for its reply.
    pub(crate) async fn send(
        self: &Arc<Self>,
        permit: Permit,
        command: &Cmd,
    ) -> RedisResult<Value> {
        let generation = locked(&self.lookups).generation;
        let server = permit.server;
        let began = Instant::now();
        let mut request = pin!(self.adapter.send(command));
        let reply = if let Some(reply) = timeout_while_running(SLOW_REPLY, &mut request).await {
            reply
        } else {
            self.look_into_silence(server, command, began);
            // `within` would nest the futures of all callers one level deeper.
            timeout_while_running(ATTEMPT_TIMEOUT.saturating_sub(SLOW_REPLY), request)
                .await
                .unwrap_or_else(|| Err(no_reply()))
        };
        if reply
            .as_ref()
            .is_err_and(|error| error.is_timeout() || hides_cause(error))
        {
            self.look_into_silence(server, command, began);
        }
        if reply.as_ref().is_err_and(RedisError::is_timeout) {
            // The connection's own timeout may have fired early, while the request is still in
            // flight. So keep the permit until the attempt timeout is over.
            tokio::spawn(async move {
                sleep_until(began + ATTEMPT_TIMEOUT).await;
                drop(permit);
            });
        }
        if !reply.as_ref().is_err_and(is_transient) {
            locked(&self.outages).entry(server).or_default().end(began);
        } else if began.elapsed() >= ATTEMPT_TIMEOUT
            || generation == locked(&self.lookups).generation
        {
            // An early failure on a connection that has been replaced is no sign of an outage.
            locked(&self.outages)
                .entry(server)
                .or_default()
                .note_failure(began);
        }
        let is_broken = reply
            .as_ref()
            .is_err_and(RedisError::is_unrecoverable_error);
        let reply = self.follow_reply(generation, reply);
        // The package pauses before it retries an I/O error. But a refused reconnection reports its
        // own error instead, which goes straight to an application that may retry at once.
        if is_broken && reply.as_ref().is_err_and(|error| !error.is_io_error()) {
            yield_once().await;
        }
        reply
    }

    /// Starts a lookup if the reply to a request of this `generation` calls for one. Returns the
    /// reply, or a more useful error.
    fn follow_reply(
        self: &Arc<Self>,
        generation: u64,
        reply: RedisResult<Value>,
    ) -> RedisResult<Value> {
        let mut lookups = locked(&self.lookups);
        match reply {
            _ if generation != lookups.generation => reply,
            Err(error) if needs_lookup(&error) => {
                let is_broken = error.is_unrecoverable_error();
                self.start_lookup(&mut lookups, is_broken);
                // For a broken connection, prefer the error of the failed reconnection, which is
                // more useful than "broken pipe".
                Err(lookups.error.clone().filter(|_| is_broken).unwrap_or(error))
            }
            _ => {
                lookups.has_reply = true;
                lookups.error = None;
                if mem::take(&mut lookups.moves_subscriber) {
                    self.moved.notify_waiters();
                }
                reply
            }
        }
    }

    fn look_into_silence(self: &Arc<Self>, server: usize, command: &Cmd, began: Instant) {
        // The connection may run on another runtime whose polling worker is blocked. Spawning an
        // empty task there makes an idle worker poll the sockets.
        let runtime = locked(&self.lookups).runtime.clone();
        if let Some(runtime) = runtime {
            runtime.spawn(async {});
        }
        let outage = locked(&self.outages).entry(server).or_default().clone();
        if let Some(Arg::Simple(key)) = command.args_iter().nth(1)
            && outage.needs_diagnosis(began)
        {
            let (transport, key) = (self.clone(), String::from_utf8_lossy(key).into_owned());
            tokio::spawn(async move {
                if let Some(dialer) = transport.adapter.dialer_for(&key).await {
                    outage.diagnose(&*dialer).await;
                }
            });
        }
    }

    pub(crate) fn outage_of(&self, key: &str) -> Arc<Outage> {
        let server = self.adapter.server_of(key);
        locked(&self.outages).entry(server).or_default().clone()
    }

    /// Why the last attempt to reconnect failed, unless it merely timed out.
    pub(crate) fn cause(&self) -> Option<RedisError> {
        locked(&self.lookups)
            .error
            .clone()
            .filter(|error| !error.is_timeout())
    }

    /// Looks up the primary in a separate task, so that cancelling the caller does not interrupt
    /// the lookup.
    fn start_lookup(self: &Arc<Self>, lookups: &mut Lookups, is_broken: bool) {
        if let (Some(task), Some(start)) = (&lookups.task, lookups.last_start) {
            // Let a running lookup finish. If it has outlasted its own timeout, its runtime must be
            // blocked or idle, so replace it.
            if !task.is_finished() && start.elapsed() <= CONNECT_TIMEOUT + SLOW_REPLY {
                return;
            }
            task.abort();
        }
        // Lookups are rate-limited. But if a working connection has just been closed, reconnect at
        // once, because a short lease could expire during the pause.
        let start = match lookups.last_start {
            Some(last) if !(is_broken && lookups.has_reply) => {
                Instant::now().max(last + LOOKUP_INTERVAL)
            }
            _ => Instant::now(),
        };
        lookups.last_start = Some(start);
        lookups.has_reply = false;
        let transport = self.clone();
        lookups.task = Some(tokio::spawn(async move {
            sleep_until(start).await;
            let outcome = within(CONNECT_TIMEOUT, transport.adapter.look_up_primary()).await;
            // Over a slow link, the new connection is the first proof that the server is up.
            if matches!(outcome, Ok(true)) {
                locked(&transport.outages)
                    .values()
                    .for_each(|outage| outage.note_reconnection());
            }
            let mut lookups = locked(&transport.lookups);
            if let Ok(moves_subscriber) = outcome {
                lookups.generation += 1;
                lookups.runtime = Some(Handle::current());
                lookups.moves_subscriber = moves_subscriber;
            }
            lookups.error = outcome.err();
        }));
        // The caller may be blocking this worker in another executor's `block_on`.
        share_woken_task(&Handle::current());
    }
}
