//! One call of `acquire` over a quorum.

use std::sync::atomic::Ordering;
use std::time::Duration;

use redis::{RedisError, RedisResult, Value};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout_at};

use super::coordinators::Coordinators;
use super::line::{Idle, Line, Lines};
use crate::error::Error;
use crate::info::LockInfo;
use crate::lease::Lease;
use crate::protocol::{
    ATTEMPT_TIMEOUT, GRACE, Holder, MAX_TIME, MIN_QUORUM_TIMEOUT, Mode, decode_quorum_grant,
    is_transient, no_reply, random_id, round_up, slow_link,
};
use crate::route::CALL_TIMEOUT;
use crate::session::Session;
use crate::term::Term;
use crate::transport::Lane;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// After so many probes in a row that find no reason to wait, a blocked connection counts as dead.
const SUSPICIOUS_PROBES: usize = 3;

pub(crate) struct QuorumAcquisition<'a> {
    session: &'a Session,
    coordinators: &'a Coordinators,
    holder: Holder,
    mode: Mode,
    deadline: Instant,
    is_endless: bool,
}

impl<'a> QuorumAcquisition<'a> {
    pub(crate) fn new(
        session: &'a Session,
        coordinators: &'a Coordinators,
        holder: Holder,
        mode: Mode,
        wait: Duration,
    ) -> Self {
        Self {
            session,
            coordinators,
            holder,
            mode,
            deadline: Instant::now() + wait.min(MAX_TIME),
            is_endless: wait >= MAX_TIME,
        }
    }

    /// Returns within the wait and the grace.
    pub(crate) async fn run(self, lines: &Lines) -> Result<Lease, Error> {
        if matches!(self.mode, Mode::Limit(_)) {
            return Err(Error::Unsupported(
                "a quorum cannot keep a limit: two majorities can each see room",
            ));
        }
        if !self.rest().is_zero() {
            let place = lines.join(&self.holder.key);
            match timeout_at(self.deadline, place.line.head.lock()).await {
                Ok(mut idle) => return self.repeat(&place.line, &mut idle).await,
                Err(_) if place.line.is_contended.load(Ordering::Relaxed) => {
                    return Err(Error::Busy);
                }
                // Only a coordinator can say that the lock is busy.
                Err(_) => {}
            }
        }
        self.repeat(&Line::default(), &mut None).await
    }

    fn rest(&self) -> Duration {
        round_up(self.deadline.saturating_duration_since(Instant::now()))
    }

    async fn repeat(&self, line: &Line, idle: &mut Idle) -> Result<Lease, Error> {
        let mut cause = None;
        let attempts = async {
            let mut backoff = self.session.route().backoff();
            loop {
                let blocks = line.is_contended.load(Ordering::Relaxed) && !self.rest().is_zero();
                match self.attempt(blocks.then_some(idle)).await {
                    Ok(Some(lease)) => return Ok(lease),
                    Ok(None) if self.rest().is_zero() => return Err(Error::Busy),
                    Ok(None) => {
                        cause = None;
                        line.is_contended.store(true, Ordering::Relaxed);
                    }
                    Err(error) if is_transient(&error) => {
                        line.is_contended.store(false, Ordering::Relaxed);
                        if cause.is_none() || !error.is_timeout() {
                            cause = Some(error);
                        }
                        sleep(backoff.next()).await;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        };
        let outcome = timeout_at(self.deadline + GRACE, attempts).await;
        outcome.unwrap_or_else(|_| Err(cause.unwrap_or_else(no_reply).into()))
    }

    /// Asks under a new owner, with `BLOCK` if it gets the line's connection.
    async fn attempt(&self, idle: Option<&mut Idle>) -> RedisResult<Option<Lease>> {
        let mut attempt = Attempt::new(self.session, self.holder.clone());
        let blocks = idle.is_some();
        let reply = match idle {
            Some(idle) => {
                let index = self.coordinators.current();
                let reply = self.block(&mut attempt, index, idle).await;
                reply.inspect_err(|error| self.coordinators.report(index, error))
            }
            None => self.ask(&mut attempt).await,
        };
        attempt.is_pending &= match &reply {
            Ok(reply) => *reply != Value::Nil,
            Err(error) => error.code().is_none(),
        };
        match decode_quorum_grant(&reply?)? {
            Some((token, validity)) => attempt.accept(token, validity, blocks).await.map(Some),
            None => Ok(None),
        }
    }

    async fn ask(&self, attempt: &mut Attempt<'_>) -> RedisResult<Value> {
        // A silent coordinator must leave time for the next.
        let left = (self.deadline + GRACE).saturating_duration_since(Instant::now());
        let limit = match self.coordinators.count() {
            1 => ATTEMPT_TIMEOUT,
            _ => (left / 2).clamp(MIN_QUORUM_TIMEOUT, ATTEMPT_TIMEOUT),
        };
        let reservation = self
            .coordinators
            .reserve(None, Lane::Acquisition, limit)
            .await?;
        attempt.begin();
        reservation
            .send(&attempt.holder.acquire_on_quorum(self.mode, None))
            .await
    }

    /// Owns the connection meanwhile, so that dropping this future ends the wait on the coordinator.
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
        let command = attempt.holder.acquire_on_quorum(self.mode, Some(block));
        attempt.begin();
        let reply = tokio::select! {
            biased;
            reply = command.query_async(&mut connection) => reply?,
            error = self.probe(index, &attempt.holder.owner) => return Err(error),
        };
        *idle = Some((index, connection));
        Ok(reply)
    }

    /// Returns when no reply to `BLOCK` is to be expected. Silence alone is what waiting looks like.
    async fn probe(&self, index: usize, owner: &str) -> RedisError {
        let key = &self.holder.key;
        let mut suspicious = 0;
        while suspicious < SUSPICIOUS_PROBES {
            sleep(PROBE_INTERVAL).await;
            let info = async {
                let command = self.session.route().info(key);
                LockInfo::of_quorum(key, &self.coordinators.probe(index, &command).await?)
            };
            suspicious = match info.await {
                Err(error) if is_transient(&error) => return error,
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

/// One `LOCK.QACQUIRE`. It cannot be sent again, but its owner is unique, so dropping it can
/// release whatever it was granted.
struct Attempt<'a> {
    session: &'a Session,
    runtime: Handle,
    holder: Holder,
    sent: Instant,
    /// Whether the nodes may have a grant for the owner.
    is_pending: bool,
}

impl<'a> Attempt<'a> {
    fn new(session: &'a Session, mut holder: Holder) -> Self {
        holder.owner = format!("{}:{}", holder.owner, random_id());
        Self {
            session,
            runtime: Handle::current(),
            holder,
            sent: Instant::now(),
            is_pending: false,
        }
    }

    fn begin(&mut self) {
        self.sent = Instant::now();
        self.is_pending = true;
    }

    /// The validity counts from the request, since a reply can be late. So a wait uses it up, and
    /// a renewal has to start it anew.
    async fn accept(
        mut self,
        token: u64,
        validity: Duration,
        has_waited: bool,
    ) -> RedisResult<Lease> {
        let route = self.session.route();
        let Holder { key, owner, policy } = &self.holder;
        let mut term = Term::confirmed(*policy, self.sent, validity.min(policy.ttl), None);
        if self.sent.elapsed() >= policy.ttl / 3 || policy.is_fixed && has_waited {
            let renew = || route.renew(key, owner, token, policy.ttl);
            let last = route
                .retry(key, Lane::Renewal, policy.ttl.min(CALL_TIMEOUT), renew)
                .await?;
            let validity = route.decode_renewal(last.reply, policy.ttl)?;
            term = Term::confirmed(*policy, last.sent, validity.unwrap_or_default(), None);
        }
        if term.end <= Instant::now() {
            return Err(slow_link());
        }
        self.is_pending = false;
        Ok(Lease::new(route, self.holder.clone(), token, term))
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_pending {
            return;
        }
        let release = || {
            let route = self.session.route();
            let Holder { key, owner, policy } = self.holder.clone();
            async move {
                let command = || route.release(&key, owner.as_bytes(), None);
                let _ = route.retry(&key, Lane::Release, policy.ttl, command).await;
            }
        };
        self.session
            .clean_up(&self.runtime, self.holder.policy.ttl, release());
        // The first release may overtake the request. Closing does not wait for this one.
        let again = release();
        self.runtime.spawn(async move {
            sleep(ATTEMPT_TIMEOUT).await;
            again.await;
        });
    }
}
