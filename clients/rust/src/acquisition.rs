//! The state of one call of `acquire`, however many requests that takes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use redis::{RedisError, RedisResult};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::error::Error;
use crate::lease::Lease;
use crate::protocol::{
    Backoff, GRACE, Holder, Mode, Queue, Reply, decode_acquire, is_transient, no_reply, random_id,
};
use crate::session::Session;
use crate::subscriber::Waiter;
use crate::transport::Lane;

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// There is no subscription, and a free lock needs none.
    Trying,
    Waiting,
    /// The caller's time is over.
    Leaving,
}

#[derive(Clone, Copy)]
struct Grant {
    token: u64,
    sent: Instant,
}

/// Dropping it gives up its place or its grant in the background.
pub(crate) struct Acquisition<'a> {
    session: &'a Session,
    runtime: Handle,
    holder: Holder,
    mode: Mode,
    keep: Duration,
    id: String,
    phase: Phase,
    wake_up: Arc<Notify>,
    waiter: Option<Waiter<'a>>,
    backoff: Backoff,
    /// Whether the server may have a place or a grant for the id.
    is_pending: bool,
    /// A grant that arrived with its renewal due.
    late: Option<Grant>,
    /// The last real error since the server last said that the lock is taken.
    cause: Option<RedisError>,
}

impl<'a> Acquisition<'a> {
    pub(crate) fn new(session: &'a Session, holder: Holder, mode: Mode, keep: Duration) -> Self {
        Self {
            session,
            runtime: Handle::current(),
            holder,
            mode,
            keep,
            id: random_id(),
            phase: if session.subscriber.is_running() {
                Phase::Waiting
            } else {
                Phase::Trying
            },
            wake_up: Arc::default(),
            waiter: None,
            backoff: Backoff::default(),
            is_pending: false,
            late: None,
            cause: None,
        }
    }

    /// Returns within the wait and the grace.
    pub(crate) async fn run(mut self, wait: Duration) -> Result<Lease, Error> {
        if !wait.is_zero()
            && let Ok(outcome) = timeout(wait, self.repeat()).await
        {
            return outcome;
        }
        self.phase = Phase::Leaving;
        self.backoff = Backoff::default();
        if let Ok(outcome) = timeout(GRACE, self.repeat()).await {
            return outcome;
        }
        if let Some(grant) = self
            .late
            .filter(|grant| grant.sent.elapsed() < self.holder.ttl)
        {
            return Ok(self.lease(grant));
        }
        let cause = self.session.transport.cause().or(self.cause.take());
        Err(cause.unwrap_or_else(no_reply).into())
    }

    /// Sends requests until there is an outcome.
    async fn repeat(&mut self) -> Result<Lease, Error> {
        loop {
            let (sent, reply) = self.attempt().await;
            match reply {
                Err(error) if is_transient(&error) => {
                    if !error.is_timeout() {
                        self.cause = Some(error);
                    }
                    let _ = timeout(self.backoff.next(), self.wake_up.notified()).await;
                }
                Err(error) => return Err(error.into()),
                Ok(Reply::Granted(token)) => {
                    if let Some(lease) = self.accept(Grant { token, sent }).await? {
                        return Ok(lease);
                    }
                }
                Ok(reply) if self.phase == Phase::Leaving => {
                    self.is_pending = false;
                    return Err(match reply {
                        Reply::Ended if self.late.is_some() => slow_link().into(),
                        _ => Error::Busy,
                    });
                }
                Ok(Reply::Ended) => self.start_over().await,
                Ok(reply) => self.await_turn(reply).await,
            }
            if self.phase == Phase::Trying {
                self.phase = Phase::Waiting;
            }
        }
    }

    async fn attempt(&mut self) -> (Instant, RedisResult<Reply>) {
        let Session {
            transport,
            subscriber,
            ..
        } = self.session;
        let (queue, lane) = match self.phase {
            Phase::Trying => (Queue::Skip, Lane::Acquisition),
            Phase::Waiting => {
                subscriber.listen(&self.id, &self.wake_up);
                let (keep, channel) = (self.keep, &subscriber.channel);
                (Queue::Join { keep, channel }, Lane::Acquisition)
            }
            Phase::Leaving if self.is_pending => (Queue::Leave, Lane::Release),
            Phase::Leaving => (Queue::Leave, Lane::Acquisition),
        };
        let command = self.holder.acquire(&self.id, self.mode, queue);
        let permit = transport.admit(&self.holder.key, lane).await;
        let was_pending = std::mem::replace(&mut self.is_pending, true);
        let sent = Instant::now();
        let reply = decode_acquire(transport.send(permit, &command).await);
        if reply.as_ref().is_err_and(|error| !is_transient(error)) {
            self.is_pending = was_pending;
        }
        (sent, reply)
    }

    async fn await_turn(&mut self, reply: Reply) {
        self.cause = None;
        self.late = None;
        self.waiter = Some(self.session.subscriber.add_waiter());
        let pause = match reply {
            Reply::Queued => {
                self.backoff = Backoff::default();
                self.keep / 3
            }
            _ if self.phase == Phase::Trying => return,
            _ => self.backoff.next(),
        };
        let _ = timeout(pause, self.wake_up.notified()).await;
    }

    /// Takes a grant if enough of its lease is left. The same request starts a lease anew, but on
    /// a slow link every reply is late, so that is tried once.
    async fn accept(&mut self, grant: Grant) -> RedisResult<Option<Lease>> {
        let (age, ttl) = (grant.sent.elapsed(), self.holder.ttl);
        if age < ttl / 3 || self.late.is_some() && age < ttl {
            return Ok(Some(self.lease(grant)));
        }
        self.cause = Some(slow_link());
        if self.late.replace(grant).is_some() {
            if self.phase == Phase::Leaving {
                return Err(slow_link());
            }
            let release = self.holder.release(grant.token);
            self.session
                .transport
                .retry(&self.holder.key, &release)
                .await?;
            self.start_over().await;
        }
        Ok(None)
    }

    /// Takes a new id, since the grant of the old one is gone.
    async fn start_over(&mut self) {
        self.session.subscriber.forget(&self.id);
        self.id = random_id();
        self.is_pending = false;
        self.late = None;
        sleep(self.backoff.next()).await;
    }

    fn lease(&mut self, grant: Grant) -> Lease {
        self.is_pending = false;
        let end = grant.sent + self.holder.ttl;
        Lease::new(
            self.session.transport.clone(),
            self.holder.clone(),
            grant.token,
            end,
        )
    }
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        self.session.subscriber.forget(&self.id);
        if !self.is_pending {
            return;
        }
        let (transport, holder) = (self.session.transport.clone(), self.holder.clone());
        let withdrawal = holder.acquire(&self.id, self.mode, Queue::Leave);
        let limit = self.keep.saturating_add(holder.ttl);
        self.session.clean_up(&self.runtime, limit, async move {
            let reply = transport.retry(&holder.key, &withdrawal).await;
            if let Ok(Reply::Granted(token)) = decode_acquire(reply) {
                let _ = transport.retry(&holder.key, &holder.release(token)).await;
            }
        });
    }
}

fn slow_link() -> RedisError {
    let text = "the lease expired before the reply arrived: raise ttl";
    io::Error::new(io::ErrorKind::TimedOut, text).into()
}
