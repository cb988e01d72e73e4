//! Runs one call of `acquire` over a quorum, including its retries.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::{RedisError, RedisResult, Value};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use crate::lease::{Lease, Term};
use crate::protocol::{
    ATTEMPT_TIMEOUT, Error, Holder, LockInfo, MAX_TIME, MIN_QUORUM_TIMEOUT, Mode, cannot_serve,
    decode_quorum_grant, is_no_reply, no_reply, random_id, round_up, slow_link,
};
use crate::runtime::timeout_while_running;
use crate::transport::{
    CALL_TIMEOUT, Coordinators, Departure, Idle, Lane, LocalQueue, Route, Session,
};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A connection that waits in `BLOCK` counts as dead after this many consecutive probes have shown
/// the lock as free, or as granted to the waiter itself.
const SUSPICIOUS_PROBES: usize = 3;

/// How many unanswered attempts a call remembers, in order to release them before it reports the
/// lock as busy. Older attempts are only released in the background.
const REMEMBERED_ATTEMPTS: usize = 8;

/// The lease that a waiting request asks for if `Lock::short_first_lease` is set. It must outlast
/// the coordinator's two rounds with the nodes, the vote and `SETTLE`. With slow nodes each round
/// can take 1.9 s.
const SHORT_FIRST_LEASE: Duration = Duration::from_secs(5);

enum Outcome {
    Granted(Arc<Lease>),
    Taken,
    /// The lock was taken, but its holder may have been an earlier attempt of this same call.
    Unclear,
}

pub(crate) struct QuorumAcquisition<'a> {
    session: &'a Session,
    coordinators: &'a Arc<Coordinators>,
    holder: Holder,
    mode: Mode,
    deadline: Instant,
    grace: Duration,
    is_endless: bool,
    has_short_first_lease: bool,
    /// Whether a short first lease has been granted and is now being extended to the full `ttl`.
    is_confirming: Arc<AtomicBool>,
    /// The owner names of this call's latest attempts that may have been granted although no reply
    /// arrived.
    abandoned: VecDeque<String>,
}

impl<'a> QuorumAcquisition<'a> {
    pub(crate) fn new(
        session: &'a Session,
        coordinators: &'a Arc<Coordinators>,
        holder: Holder,
        mode: Mode,
        wait: Duration,
        grace: Duration,
        has_short_first_lease: bool,
    ) -> Self {
        Self {
            session,
            coordinators,
            holder,
            mode,
            deadline: Instant::now() + wait.min(MAX_TIME),
            grace: grace.min(MAX_TIME),
            is_endless: wait >= MAX_TIME,
            has_short_first_lease,
            is_confirming: Arc::default(),
            abandoned: VecDeque::new(),
        }
    }

    /// Acquires the lock, or fails once the wait and the grace period after it are over. Extending
    /// a short first lease may take one more attempt timeout.
    pub(crate) async fn run(mut self) -> Result<Arc<Lease>, Error> {
        if matches!(self.mode, Mode::Limit { .. }) {
            return Err(Error::Unsupported(
                "a quorum cannot keep a limit: two majorities can each see room",
            ));
        }
        while !self.rest().is_zero() {
            let key = self.holder.key.clone();
            let place = self.coordinators.queues.join(&key);
            let queue = &place.queue;
            match timeout_at(self.deadline, place.reach_head()).await {
                Ok(Some(mut idle)) => return queue.lead(self.repeat(queue, &mut idle)).await,
                Ok(None) => {}
                Err(_) if queue.is_contended.load(Ordering::Relaxed) && !queue.is_stalled() => {
                    return Err(Error::Busy);
                }
                // The wait ended in the local queue, but no coordinator has said lately that the
                // lock is taken. Ask one below before reporting the lock as busy.
                Err(_) => break,
            }
        }
        self.repeat(&LocalQueue::default(), &mut None).await
    }

    fn rest(&self) -> Duration {
        round_up(self.deadline.saturating_duration_since(Instant::now()))
    }

    async fn repeat(&mut self, queue: &LocalQueue, idle: &mut Idle) -> Result<Arc<Lease>, Error> {
        let (route, deadline, grace) = (&self.session.route, self.deadline, self.grace);
        let is_confirming = self.is_confirming.clone();
        let mut cause = None;
        let outcome = {
            let mut attempts = pin!(async {
                let mut backoff = route.backoff();
                let mut failures = 0;
                loop {
                    let began = Instant::now();
                    let blocks =
                        queue.is_contended.load(Ordering::Relaxed) && !self.rest().is_zero();
                    match self
                        .attempt(blocks.then_some(idle), backoff.untried())
                        .await
                    {
                        Ok(Outcome::Granted(lease)) => return Ok(lease),
                        Ok(Outcome::Unclear) => {}
                        Ok(Outcome::Taken) if self.rest().is_zero() => return Err(Error::Busy),
                        Ok(Outcome::Taken) => {
                            (cause, failures, backoff) = (None, 0, route.backoff());
                            queue.is_contended.store(true, Ordering::Relaxed);
                        }
                        Err(error)
                            if route.ttl_limit().follow(&error, &mut self.holder.settings) => {}
                        Err(error) if cannot_serve(&error) => {
                            queue.is_contended.store(false, Ordering::Relaxed);
                            if !error.is_timeout() || cause.is_none() && !is_no_reply(&error) {
                                cause = Some(error);
                            }
                            failures += 1;
                            if failures > self.coordinators.count() && !self.rest().is_zero() {
                                let cause = route.explain(&self.holder.key, cause.clone());
                                self.coordinators.outage.report(began, &cause);
                            }
                            sleep(backoff.next()).await;
                        }
                        Err(error) => return Err(error.into()),
                    }
                }
            });
            match timeout_at(deadline, &mut attempts).await {
                Ok(outcome) => Some(outcome),
                Err(_) => match timeout_while_running(grace, &mut attempts).await {
                    // The lock was granted in time, so allow extra time for the renewal that
                    // extends its short first lease.
                    None if is_confirming.load(Ordering::Relaxed) => {
                        timeout_while_running(ATTEMPT_TIMEOUT, attempts).await
                    }
                    outcome => outcome,
                },
            }
        };
        outcome.unwrap_or_else(|| Err(route.explain(&self.holder.key, cause).into()))
    }

    /// Sends one request for the lock under a new owner name. If `idle` is given, the request waits
    /// with `BLOCK` on the local queue's connection.
    async fn attempt(&mut self, idle: Option<&mut Idle>, untried: u32) -> RedisResult<Outcome> {
        let mut attempt = Attempt::new(self);
        let blocks = idle.is_some();
        let reply = match idle {
            Some(idle) => {
                let index = self.coordinators.current();
                let reply = self.block(&mut attempt, index, idle).await;
                reply.inspect_err(|error| self.coordinators.report(index, error))
            }
            None => self.ask(&mut attempt, untried).await,
        };
        attempt.finish(&reply);
        if attempt.is_pending {
            self.abandoned.push_front(attempt.holder.owner.clone());
            self.abandoned.truncate(REMEMBERED_ATTEMPTS);
        }
        match decode_quorum_grant(&reply?)? {
            Some((token, _)) if blocks && self.waits_with_short_lease() => {
                // Use the short lease only once. If the nodes are too slow to extend it in time,
                // the next attempt asks for the full `ttl`.
                self.has_short_first_lease = false;
                self.is_confirming.store(true, Ordering::Relaxed);
                let lease = attempt.confirm(token).await;
                self.is_confirming.store(false, Ordering::Relaxed);
                Ok(Outcome::Granted(lease?))
            }
            Some((token, validity)) => {
                let lease = attempt.accept(token, validity, blocks).await?;
                Ok(Outcome::Granted(lease))
            }
            None if self.abandoned.is_empty() => Ok(Outcome::Taken),
            None => {
                self.release_abandoned().await?;
                Ok(Outcome::Unclear)
            }
        }
    }

    fn waits_with_short_lease(&self) -> bool {
        self.has_short_first_lease && self.holder.settings.ttl > SHORT_FIRST_LEASE
    }

    async fn release_abandoned(&mut self) -> RedisResult<()> {
        let (route, key) = (&self.session.route, &self.holder.key);
        while let Some(owner) = self.abandoned.back() {
            let release = route.release(key, owner.as_bytes(), None);
            let limit = Route::share_of(self.holder.settings.ttl);
            route
                .send(key, Lane::Release, limit, || release, drop)
                .await?;
            self.abandoned.pop_back();
        }
        Ok(())
    }

    async fn ask(&self, attempt: &mut Attempt<'_>, untried: u32) -> RedisResult<Value> {
        // Divide the remaining time among the untried coordinators, so that a silent one leaves
        // time for the others. The last one gets a full attempt timeout.
        let left = (self.deadline + self.grace).saturating_duration_since(Instant::now());
        let limit = match untried {
            1 => ATTEMPT_TIMEOUT,
            _ => (left / untried).clamp(MIN_QUORUM_TIMEOUT, ATTEMPT_TIMEOUT),
        };
        let command = attempt.holder.acquire_on_quorum(self.mode, None);
        let begin = |departure| attempt.begin(departure);
        let (route, key) = (&self.session.route, &self.holder.key);
        route
            .send(key, Lane::Acquisition, limit, || command, begin)
            .await
    }

    /// Sends a request with `BLOCK` and waits for the reply. The future owns the connection while
    /// it waits, so dropping the future closes the connection and ends the wait on the coordinator.
    async fn block(
        &self,
        attempt: &mut Attempt<'_>,
        index: usize,
        idle: &mut Idle,
    ) -> RedisResult<Value> {
        let mut connection = match idle.take().filter(|(used, _)| *used == index) {
            Some((_, connection)) => connection,
            None => self.coordinators.dedicated(index).await?,
        };
        let block = if self.is_endless {
            Duration::ZERO
        } else {
            self.rest().max(Duration::from_millis(1))
        };
        let mut waiter = attempt.holder.clone();
        if self.waits_with_short_lease() {
            waiter.settings.ttl = SHORT_FIRST_LEASE;
        }
        let command = waiter.acquire_on_quorum(self.mode, Some(block));
        attempt.begin(Departure {
            sent: Instant::now(),
            coordinator: index,
        });
        let reply = tokio::select! {
            biased;
            reply = connection.send(&command) => reply?,
            error = self.probe(index, &attempt.holder.owner) => {
                // The probe failed, but the blocked request itself is unanswered and may still be
                // granted.
                attempt.request = Request::Failed;
                return Err(error);
            }
        };
        *idle = Some((index, connection));
        Ok(reply)
    }

    /// Inspects the lock once a second, and returns an error when the blocked request can no longer
    /// be expected to get a reply. A timeout could not detect that, because a healthy wait is
    /// silent too.
    async fn probe(&self, index: usize, owner: &str) -> RedisError {
        let key = &self.holder.key;
        let mut suspicious = 0;
        while suspicious < SUSPICIOUS_PROBES {
            sleep(PROBE_INTERVAL).await;
            let info = async {
                let command = self.session.route.info(key);
                LockInfo::of_quorum(key, &self.coordinators.probe(index, command).await?)
            };
            suspicious = match info.await {
                Err(error) if cannot_serve(&error) => return error,
                Ok(info)
                    if !info.is_locked()
                        || info.holders.iter().any(|holder| holder.owner == owner) =>
                {
                    suspicious + 1
                }
                _ => 0,
            };
        }
        no_reply()
    }
}

/// The state of an attempt's request.
#[derive(Clone, Copy)]
enum Request {
    Unsent,
    InFlight { coordinator: usize },
    Failed,
    Answered,
}

/// One `LOCK.QACQUIRE` request, which is not safe to resend. Each attempt has a unique owner name,
/// so dropping the attempt can release a grant whose reply never arrived.
struct Attempt<'a> {
    session: &'a Session,
    coordinators: &'a Coordinators,
    runtime: Handle,
    holder: Holder,
    request: Request,
    sent: Instant,
    /// When the whole call times out. If the attempt is dropped earlier, the caller has cancelled
    /// it.
    call_end: Instant,
    /// Whether the nodes may hold a grant for this attempt, which must then be released on drop.
    is_pending: bool,
}

impl<'a> Attempt<'a> {
    fn new(call: &QuorumAcquisition<'a>) -> Self {
        let mut holder = call.holder.clone();
        holder.owner = format!("{}:{}", holder.owner, random_id());
        Self {
            session: call.session,
            coordinators: call.coordinators,
            runtime: Handle::current(),
            holder,
            request: Request::Unsent,
            sent: Instant::now(),
            call_end: call.deadline + call.grace,
            is_pending: false,
        }
    }

    /// Whether the coordinator is known to have failed or fallen silent during the request.
    fn has_failed(&self) -> bool {
        match self.request {
            Request::Unsent | Request::Answered => false,
            Request::InFlight { coordinator } => {
                coordinator != self.coordinators.current() || self.call_end <= Instant::now()
            }
            Request::Failed => true,
        }
    }

    fn begin(&mut self, Departure { sent, coordinator }: Departure) {
        self.request = Request::InFlight { coordinator };
        self.sent = sent;
        self.is_pending = true;
    }

    fn finish(&mut self, reply: &RedisResult<Value>) {
        if !matches!(self.request, Request::InFlight { .. }) {
            return;
        }
        if reply.as_ref().is_err_and(|error| error.code().is_none()) {
            self.request = Request::Failed;
        } else {
            self.request = Request::Answered;
            self.is_pending = reply.as_ref().is_ok_and(|reply| *reply != Value::Nil);
            if let Err(error) = reply
                && error.code() == Some("NOQUORUM")
                && cannot_serve(error)
            {
                self.session.stranded.add(&self.session.route, &self.holder);
            }
        }
    }

    /// Turns a grant into a lease. The validity is counted from when the request was sent, because
    /// the reply may have been delayed. Time spent waiting therefore uses up the validity, and
    /// after a long wait a renewal restarts the lease.
    async fn accept(
        self,
        token: u64,
        validity: Duration,
        has_waited: bool,
    ) -> RedisResult<Arc<Lease>> {
        let settings = self.holder.settings;
        let mut term = Term::confirmed(settings, self.sent, validity.min(settings.ttl), None);
        if self.sent.elapsed() >= settings.ttl / 3 || settings.is_fixed && has_waited {
            term = self.renew(token, CALL_TIMEOUT).await?;
        }
        self.into_lease(token, term)
    }

    /// Extends a short first lease to the full `ttl`. Each request may take a quarter of the time
    /// limit passed here. That equals the timeout of an ordinary renewal, so equally slow nodes
    /// work for both.
    async fn confirm(self, token: u64) -> RedisResult<Arc<Lease>> {
        let term = self.renew(token, 4 * ATTEMPT_TIMEOUT).await?;
        self.into_lease(token, term)
    }

    /// Renews the grant, and retries transient failures for `limit` or the `ttl`, whichever is
    /// shorter.
    async fn renew(&self, token: u64, limit: Duration) -> RedisResult<Term> {
        let route = &self.session.route;
        let Holder {
            key,
            owner,
            settings,
        } = &self.holder;
        let renew = route.renew(key, owner, token, settings.ttl);
        let last = route
            .retry(key, Lane::Renewal, settings.ttl.min(limit), renew)
            .await?;
        let validity = route.decode_renewal(last.reply, settings.ttl)?;
        Ok(Term::confirmed(
            *settings,
            last.sent,
            validity.unwrap_or_default(),
            None,
        ))
    }

    fn into_lease(mut self, token: u64, term: Term) -> RedisResult<Arc<Lease>> {
        let settings = self.holder.settings;
        if term.end <= Instant::now() {
            return Err(slow_link(settings.ttl));
        }
        let term = term.limited(settings, Instant::now());
        self.is_pending = false;
        let route = self.session.route.clone();
        Ok(Lease::new(route, self.holder.clone(), token, term))
    }

    /// Releases this attempt's grant, and retries for up to one `ttl`. The future returns whether
    /// the coordinator gave a final reply without the need for a retry.
    fn release(&self) -> impl Future<Output = bool> + use<> {
        let route = self.session.route.clone();
        let Holder {
            key,
            owner,
            settings,
        } = self.holder.clone();
        async move {
            let command = route.release(&key, owner.as_bytes(), None);
            match route
                .retry(&key, Lane::Release, settings.ttl, command)
                .await
            {
                Ok(last) => !last.had_failure,
                Err(error) => !route.may_retry(&error),
            }
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_pending {
            return;
        }
        let (first, second) = (self.release(), self.release());
        let (report_health, mut is_healthy) = oneshot::channel();
        let Holder {
            key,
            owner,
            settings,
        } = self.holder.clone();
        let session = self.session;
        session.clean_up(&self.runtime, settings.ttl, async move {
            let _ = report_health.send(first.await);
        });

        let has_failed = self.has_failed();
        let was_in_flight = matches!(self.request, Request::InFlight { .. });
        let (releaser, route) = (session.releaser.clone(), session.route.clone());
        // This task is not registered with the session, so `Locks::close` does not wait for it.
        self.runtime.spawn(async move {
            sleep(ATTEMPT_TIMEOUT).await;
            // The caller may have cancelled before a probe could notice a network partition. So
            // keep repeating the release unless the coordinator answered the first one.
            if has_failed || was_in_flight && is_healthy.try_recv() != Ok(true) {
                releaser.add(route, key, owner);
            }
            // Release once more, because the first release may have reached the nodes before the
            // request for the lock did.
            second.await;
        });
    }
}
