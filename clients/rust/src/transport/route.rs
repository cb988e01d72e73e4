//! Offers one interface for the requests of a held lock, whether it is on a server or on a quorum.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use redis::{Cmd, RedisError, RedisResult, Value};
use tokio::time::{Instant, sleep};

use super::backoff::Backoff;
use super::coordinators::{Coordinators, Reservation};
use super::room::Lane;
use super::server::{Permit, Transport};
use super::subscriber::Subscriber;
use super::ttl_limit::TtlLimit;
use crate::protocol::{
    ATTEMPT_TIMEOUT, GRACE, MAX_TIME, MIN_QUORUM_TIMEOUT, cannot_serve, decode_held, hides_cause,
    is_transient, milliseconds, no_reply, request, timed_out,
};
use crate::runtime::{BACKUP_DELAY, timeout_while_running, with_backup};

/// How long a call is retried if neither a wait nor a lease limits its time.
pub(crate) const CALL_TIMEOUT: Duration = ATTEMPT_TIMEOUT.saturating_add(GRACE);

#[derive(Clone)]
pub(crate) enum Route {
    Server(Arc<Transport>, Arc<Subscriber>),
    Quorum(Arc<Coordinators>),
}

/// Permission to send one request. The quorum's futures are boxed so that they do not enlarge the
/// futures of requests to a single server.
pub(crate) enum Slot<'a> {
    Server(&'a Arc<Transport>, Permit),
    Quorum(Reservation<'a>),
}

impl Slot<'_> {
    fn departure(&self) -> Departure {
        Departure {
            sent: Instant::now(),
            coordinator: match self {
                Self::Server(..) => 0,
                Self::Quorum(reservation) => reservation.index,
            },
        }
    }

    pub(crate) async fn send(self, command: &Cmd) -> RedisResult<Value> {
        match self {
            Self::Server(transport, permit) => transport.send(permit, command).await,
            Self::Quorum(reservation) => Box::pin(reservation.send(command)).await,
        }
    }
}

/// When a request was sent, and over a quorum also to which coordinator.
#[derive(Clone, Copy)]
pub(crate) struct Departure {
    pub(crate) sent: Instant,
    pub(crate) coordinator: usize,
}

/// Passes the departure of a request from `with_backup` to the caller. It does so on drop, because
/// a cancelled caller must know whether there is anything to undo.
struct DepartureReport<F: FnMut(Departure)> {
    departure: Arc<OnceLock<Departure>>,
    on_departure: F,
}

impl<F: FnMut(Departure)> Drop for DepartureReport<F> {
    fn drop(&mut self) {
        if let Some(departure) = self.departure.get() {
            (self.on_departure)(*departure);
        }
    }
}

/// The final reply to a request that may have been retried.
pub(crate) struct Retried {
    pub(crate) reply: Value,
    pub(crate) sent: Instant,
    /// Whether an earlier attempt may have taken effect, or still may.
    pub(crate) is_repeat: bool,
    /// Whether an earlier attempt failed, including one that failed before it was sent.
    pub(crate) had_failure: bool,
}

impl Route {
    pub(crate) fn is_quorum(&self) -> bool {
        matches!(self, Self::Quorum(_))
    }

    /// Whether a retry may succeed, either on the same server or on the next coordinator.
    pub(crate) fn may_retry(&self, error: &RedisError) -> bool {
        match self {
            Self::Server(..) => is_transient(error),
            Self::Quorum(_) => cannot_serve(error),
        }
    }

    /// Chooses the most informative error for a call that has run out of time. `last` is the call's
    /// latest failure other than a timeout.
    pub(crate) fn explain(&self, key: &str, last: Option<RedisError>) -> RedisError {
        let connecting = match self {
            Self::Server(transport, _) => transport
                .outage_of(key)
                .diagnosis()
                .or_else(|| Some(timed_out(format!("cannot connect: {}", transport.cause()?)))),
            Self::Quorum(coordinators) => coordinators.unfinished_handshake(),
        };
        match (last, connecting) {
            (Some(last), Some(cause)) if hides_cause(&last) => {
                (last.kind(), "no connection", cause.to_string()).into()
            }
            (last, connecting) => last.or(connecting).unwrap_or_else(no_reply),
        }
    }

    pub(crate) fn backoff(&self) -> Backoff {
        match self {
            Self::Server(..) => Backoff::default(),
            Self::Quorum(coordinators) => Backoff::after_each(coordinators.count()),
        }
    }

    pub(crate) fn ttl_limit(&self) -> &TtlLimit {
        match self {
            Self::Server(transport, _) => &transport.ttl_limit,
            Self::Quorum(coordinators) => &coordinators.ttl_limit,
        }
    }

    /// Waits until the renewal of a held lock may be sent, and warns if that takes too long for its
    /// `ttl`.
    pub(crate) async fn admit_renewal(&self, key: &str, ttl: Duration) -> RedisResult<Slot<'_>> {
        let slot = self.admit(key, Lane::Renewal, Self::share_of(ttl));
        match self {
            Self::Server(transport, _) => {
                let outage = transport.outage_of(key);
                transport.backlog.watch(&outage, ttl, slot).await
            }
            Self::Quorum(quorum) => quorum.backlog.watch(&quorum.outage, ttl, slot).await,
        }
    }

    /// A coordinator gets a quarter of the `available` time to answer, which leaves time to try the
    /// next one.
    pub(crate) fn share_of(available: Duration) -> Duration {
        (available / 4).clamp(MIN_QUORUM_TIMEOUT, ATTEMPT_TIMEOUT)
    }

    /// Waits until a request may be sent. Only the package's tasks and work in `with_backup` may
    /// wait here.
    async fn admit(&self, key: &str, lane: Lane, limit: Duration) -> RedisResult<Slot<'_>> {
        Ok(match self {
            Self::Server(transport, _) => Slot::Server(transport, transport.admit(key, lane).await),
            Self::Quorum(coordinators) => {
                Slot::Quorum(Box::pin(coordinators.reserve(None, lane, limit)).await?)
            }
        })
    }

    /// Sends a request once. `limit` is the timeout of a coordinator, and `command` is called just
    /// before sending. If the request was sent, `on_departure` is called by the time this future
    /// finishes or is dropped.
    ///
    /// The application may stop polling this future at any time. So unless its lane has plenty of
    /// room, the request runs in `with_backup`.
    pub(crate) async fn send(
        &self,
        key: &str,
        lane: Lane,
        limit: Duration,
        command: impl FnOnce() -> Cmd + Send + 'static,
        mut on_departure: impl FnMut(Departure),
    ) -> RedisResult<Value> {
        let slot = match self {
            Self::Server(transport, _) => transport
                .admit_inline(key, lane)
                .map(|permit| Slot::Server(transport, permit)),
            Self::Quorum(quorum) => match quorum.enter_inline() {
                Some((index, ticket)) => Some(Slot::Quorum(
                    quorum.connect(index, ticket, lane, limit).boxed().await?,
                )),
                None => None,
            },
        };
        if let Some(slot) = slot {
            on_departure(slot.departure());
            let command = command();
            // `Slot::send` would nest the futures of all callers one level deeper, which counts
            // against the `recursion_limit` of the application's crate.
            return match slot {
                Slot::Server(transport, permit) => transport.send(permit, &command).await,
                Slot::Quorum(reservation) => reservation.send(&command).boxed().await,
            };
        }
        let report = DepartureReport {
            departure: Arc::default(),
            on_departure,
        };
        let (route, key, departure) = (self.clone(), key.to_owned(), report.departure.clone());
        let work = async move {
            let slot = route.admit(&key, lane, limit).await?;
            departure.get_or_init(|| slot.departure());
            slot.send(&command()).await
        }
        .boxed();
        with_backup(Some(BACKUP_DELAY), None, work).await
    }

    /// Sends a request, and retries transient errors until `limit` is over.
    pub(crate) async fn retry(
        &self,
        key: &str,
        lane: Lane,
        limit: Duration,
        command: Cmd,
    ) -> RedisResult<Retried> {
        let (mut cause, command) = (None, move || command);
        let attempts = self.repeat(key, lane, limit, command, |error| cause = Some(error));
        let outcome = timeout_while_running(limit, attempts).await;
        outcome.unwrap_or_else(|| Err(self.explain(key, cause)))
    }

    /// Sends a request, and retries transient errors until the future is dropped. `note` is called
    /// with each of those errors that is not a timeout.
    pub(crate) async fn repeat(
        &self,
        key: &str,
        lane: Lane,
        available: Duration,
        command: impl FnOnce() -> Cmd + Clone + Send + 'static,
        mut note: impl FnMut(RedisError),
    ) -> RedisResult<Retried> {
        let (mut backoff, limit) = (self.backoff(), Self::share_of(available));
        let (mut requests, mut sent, mut had_failure) = (0_u64, Instant::now(), false);
        loop {
            let count = |departure: Departure| (requests, sent) = (requests + 1, departure.sent);
            match self.send(key, lane, limit, command.clone(), count).await {
                Err(error) if self.may_retry(&error) => {
                    had_failure = true;
                    if !error.is_timeout() {
                        note(error);
                    }
                    sleep(backoff.next()).await;
                }
                reply => {
                    return Ok(Retried {
                        reply: reply?,
                        sent,
                        is_repeat: requests > 1,
                        had_failure,
                    });
                }
            }
        }
    }

    /// Sends a release or a withdrawal from the queue, and retries until the future is dropped.
    pub(crate) async fn give_up(&self, key: &str, command: Cmd) -> RedisResult<Value> {
        let attempts = self.repeat(key, Lane::Release, MAX_TIME, move || command, drop);
        Ok(attempts.await?.reply)
    }

    pub(crate) fn renew(&self, key: &str, owner: &str, token: u64, length: Duration) -> Cmd {
        let mut command = self.command("LOCK.RENEW", "LOCK.QRENEW", key);
        command.arg((owner, milliseconds(length), "TOKEN", token));
        command
    }

    /// Returns for how long a renewal's reply confirms the lease, or `None` if the lock is lost.
    pub(crate) fn decode_renewal(
        &self,
        reply: Value,
        length: Duration,
    ) -> RedisResult<Option<Duration>> {
        match reply {
            Value::Int(validity @ 1..) if self.is_quorum() => Ok(Some(
                length.min(Duration::from_millis(validity.unsigned_abs())),
            )),
            reply => Ok(decode_held(&reply)?.then_some(length)),
        }
    }

    pub(crate) fn release(&self, key: &str, owner: &[u8], token: Option<u64>) -> Cmd {
        let mut command = self.command("LOCK.RELEASE", "LOCK.QRELEASE", key);
        command.arg(owner).arg(token.map(|token| ("TOKEN", token)));
        command
    }

    pub(crate) fn info(&self, key: &str) -> Cmd {
        self.command("LOCK.INFO", "LOCK.QINFO", key)
    }

    fn command(&self, on_server: &str, on_quorum: &str, key: &str) -> Cmd {
        let name = if self.is_quorum() {
            on_quorum
        } else {
            on_server
        };
        request(name, key)
    }
}
