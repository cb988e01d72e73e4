//! A grant, kept until it is released, exported or lost.

use std::fmt::Display;
use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

use redis::{Cmd, RedisError, RedisResult, Value};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::alarm::Awake;
use super::handle::Handle;
use super::report::{DeliverOn, HoldReport};
use super::term::Term;
use crate::protocol::{
    Error, HoldOutcome, Holder, MIN_BACKOFF, Settings, allowed_ttl, decode_held, is_no_reply,
    round_up, with_ttl,
};
use crate::runtime::{locked, timeout_while_running};
use crate::transport::{Lane, Route};

const NOT_HELD: &str = "the server no longer has it";
const RUNTIME_ENDED: &str = "its runtime has ended";

pub(crate) struct Lease {
    pub(crate) holder: Holder,
    pub(crate) token: u64,
    route: Route,
    /// The end of the minimum hold, if there is one.
    hold_until: Option<Instant>,
    state: Mutex<State>,
    /// Held during each renewal: it replaces the lease, so two must not cross.
    turn: tokio::sync::Mutex<()>,
    /// Held during all attempts of an extension, which replace a renewal that is due.
    extending: tokio::sync::Mutex<()>,
    /// Notified when the term changes, at an export, and when the release begins.
    pub(crate) changed: Notify,
    loss: Notify,
    /// Kept here and not by the task, since the release needs a runtime that is awake too.
    pub(super) awake: OnceLock<Arc<Awake>>,
}

struct State {
    term: Term,
    is_over: bool,
    is_releasing: bool,
    has_task: bool,
    /// The last failure of a renewal or release that says more than a timeout.
    cause: Option<RedisError>,
    loss_cause: Option<String>,
    /// The hold's event until it is sent. `None` if there was no listener at the grant.
    report: Option<Box<HoldReport>>,
}

/// Why a renewal is sent.
#[derive(Clone, Copy)]
pub(crate) enum Renewal {
    Due,
    Claim,
    Extension(Duration),
}

impl Lease {
    pub(crate) fn new(route: Route, holder: Holder, token: u64, term: Term) -> Arc<Self> {
        let min_hold = holder.settings.min_hold;
        Arc::new(Self {
            hold_until: (!min_hold.is_zero()).then(|| Instant::now() + min_hold),
            holder,
            token,
            route,
            state: Mutex::new(State {
                term,
                is_over: false,
                is_releasing: false,
                has_task: false,
                cause: None,
                loss_cause: None,
                report: None,
            }),
            turn: tokio::sync::Mutex::default(),
            extending: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            loss: Notify::new(),
            awake: OnceLock::new(),
        })
    }

    /// Reads the clock, and returns the state of a lease that is still running.
    fn running(&self) -> Option<MutexGuard<'_, State>> {
        let state = locked(&self.state);
        if !state.is_over && Instant::now() < state.term.end {
            return Some(state);
        }
        let ttl = state.term.ttl;
        if state.term.ends_at_limit(Instant::now()) {
            self.lose(state, "its maximum hold is over");
        } else if state.term.due.is_none() {
            self.lose(state, with_ttl("its fixed lease expired", ttl));
        } else {
            let cause = self.route.explain(&self.holder.key, state.cause.clone());
            let cause = format!("no renewal succeeded before the lease expired: {cause}");
            self.lose(state, with_ttl(&cause, ttl));
        }
        None
    }

    /// Like `running`, until the release begins.
    fn kept(&self) -> Option<MutexGuard<'_, State>> {
        self.running().filter(|state| !state.is_releasing)
    }

    pub(crate) fn end(&self) -> Option<Instant> {
        self.running().map(|state| state.term.end)
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        self.running().map(drop).ok_or(Error::Lost)
    }

    /// The term, until the lock is lost or its release begins.
    pub(crate) fn term(&self) -> Option<Term> {
        self.kept().map(|state| state.term)
    }

    pub(crate) fn last_failure(&self) -> Option<RedisError> {
        let cause = locked(&self.state).cause.clone();
        Some(self.route.explain(&self.holder.key, cause)).filter(|error| !is_no_reply(error))
    }

    /// Reads the clock.
    pub(crate) fn loss_cause(&self) -> Option<String> {
        drop(self.running());
        locked(&self.state).loss_cause.clone()
    }

    pub(crate) fn ttl(&self) -> Duration {
        locked(&self.state).term.ttl
    }

    /// Reads the clock at each poll, since timers are late after a blocked runtime.
    pub(crate) async fn lost(&self) {
        let mut loss = pin!(self.loss.notified());
        poll_fn(|context| match self.end() {
            Some(_) => loss.as_mut().poll(context),
            None => Poll::Ready(()),
        })
        .await;
    }

    /// Runs `work` until the lock is lost. Its timer wakes the callers of `lost` too.
    pub(crate) async fn while_held<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let watch = async {
            loop {
                let changed = self.changed.notified();
                let Some(end) = self.end() else { return };
                let _ = timeout_at(end, changed).await;
            }
        };
        tokio::select! {
            biased;
            () = self.lost() => Err(Error::Lost),
            () = watch => Err(Error::Lost),
            outcome = work => Ok(outcome),
        }
    }

    /// Returns true once, to the task that is to renew this lease.
    pub(crate) fn take_renewing(&self) -> bool {
        self.kept()
            .is_some_and(|mut state| !mem::replace(&mut state.has_task, true))
    }

    /// Counts the lock as lost if nothing will renew or release it.
    pub(crate) fn abandon(&self) {
        let state = locked(&self.state);
        if !state.is_releasing {
            self.lose(state, RUNTIME_ENDED);
        }
    }

    /// From now on the term does not change.
    pub(crate) fn begin_release(&self) {
        locked(&self.state).is_releasing = true;
        self.changed.notify_waiters();
    }

    /// Retries until there is an outcome. A renewal that is due has nobody to report a refusal to,
    /// and retries after that too.
    pub(crate) async fn renew(&self, renewal: Renewal) -> RedisResult<()> {
        let _extending = match renewal {
            Renewal::Extension(_) => Some(self.extending.lock().await),
            _ => None,
        };
        let mut backoff = self.route.backoff();
        // Read anew only after a pause. The rest shrinks during each round trip, so with a module
        // that names no limit there would always be a shorter lease to ask for at once.
        let mut min_hold = self.hold_left();
        while let Err(error) = self.attempt(renewal).await {
            if !matches!(renewal, Renewal::Extension(_)) && self.follow_limit(&error, min_hold) {
                continue;
            }
            if !self.route.may_retry(&error) && !matches!(renewal, Renewal::Due) {
                return Err(error);
            }
            if !error.is_timeout() {
                locked(&self.state).cause = Some(error);
            }
            sleep(backoff.next().min(MIN_BACKOFF.max(self.ttl() / 10))).await;
            min_hold = self.hold_left();
        }
        Ok(())
    }

    /// Returns whether the next renewal asks for less, because the server refused this one.
    fn follow_limit(&self, error: &RedisError, min_hold: Duration) -> bool {
        let term = &mut locked(&self.state).term;
        let mut settings = Settings {
            ttl: term.ttl,
            follows_limit: term.follows_limit,
            min_hold,
            ..self.holder.settings
        };
        let is_shorter = self.route.ttl_limit().follow(error, &mut settings);
        term.ttl = settings.ttl;
        is_shorter
    }

    async fn attempt(&self, renewal: Renewal) -> RedisResult<()> {
        let Holder { key, owner, .. } = &self.holder;
        if matches!(renewal, Renewal::Due) {
            drop(self.extending.lock().await);
        }
        let _turn = self.turn.lock().await;
        let Some(before) = self.term() else {
            return Ok(());
        };
        // The request that had the turn may have made this one needless.
        match renewal {
            Renewal::Due if before.due.is_none_or(|due| Instant::now() < due) => return Ok(()),
            Renewal::Claim if before.is_claimed => return Ok(()),
            _ => {}
        }
        let slot = self.route.admit(key, Lane::Renewal, before.ttl).await?;
        let sent = Instant::now();
        let length = match renewal {
            Renewal::Extension(ttl) => ttl.max(self.hold_left()),
            Renewal::Due | Renewal::Claim => before.renewal(sent),
        };
        let length = length.min(before.rest(sent));
        match self.kept() {
            None => return Ok(()),
            // The nodes of a quorum never shorten a lease.
            Some(_) if self.route.is_quorum() => {}
            Some(mut state) => state.term.expect(sent, length),
        }
        self.changed.notify_waiters();
        let reply = slot
            .send(&self.route.renew(key, owner, self.token, length))
            .await;

        // A lost lock stays lost, and the release may have overtaken this renewal.
        let Some(mut state) = self.kept() else {
            return Ok(());
        };
        if reply
            .as_ref()
            .err()
            .is_none_or(|error| error.code().is_some())
        {
            state.term.cap = before.cap;
        }
        let validity = self.route.decode_renewal(reply?, length)?;
        state.cause = None;
        match (validity, renewal) {
            (Some(validity), Renewal::Extension(_)) => state.term.extend(length, sent, validity),
            (Some(validity), _) => state.term.confirm(sent, validity),
            (None, _) => {
                self.lose(state, NOT_HELD);
                self.changed.notify_waiters();
                return Ok(());
            }
        }
        if self.route.is_quorum() && length == before.rest(sent) {
            state.term.make_last();
        }
        drop(state);
        self.changed.notify_waiters();
        Ok(())
    }

    /// Ends this process's part in the lease, and leaves it on the server.
    pub(crate) async fn export(&self) -> Result<Handle, Error> {
        if self.holder.settings.max_hold.is_some() {
            return Err(Error::Invalid(
                "a lock with hold_at_most cannot be exported",
            ));
        }
        self.while_held(self.renew(Renewal::Claim)).await??;
        let _turn = self.while_held(self.turn.lock()).await?;
        let term = self.term().ok_or(Error::Lost)?;
        self.finish();
        self.changed.notify_waiters();
        let settings = Settings {
            ttl: term.ttl,
            min_hold: self.hold_left().min(term.ttl),
            ..self.holder.settings
        };
        Ok(Handle {
            is_quorum: self.route.is_quorum(),
            holder: Holder {
                settings,
                ..self.holder.clone()
            },
            token: self.token,
            cap: term.cap,
        })
    }

    /// Makes one attempt, since the command may not be safe to repeat.
    pub(crate) async fn guard(&self, command: &Cmd) -> Result<Value, Error> {
        let Route::Server(transport, _) = &self.route else {
            return Err(Error::Unsupported(
                "a quorum cannot guard a write: check the token where the data is stored",
            ));
        };
        let permit = self
            .while_held(transport.admit(&self.holder.key, Lane::Release))
            .await?;
        match transport
            .send(permit, &self.holder.guard(self.token, command))
            .await
        {
            Err(error) if error.code() == Some("NOTHELD") => {
                self.deny();
                Err(Error::Lost)
            }
            reply => reply.map_err(Error::Redis),
        }
    }

    /// Retries for as long as the caller waits. Also for a lost lock, which the server may still
    /// have.
    pub(crate) async fn release(self: &Arc<Self>) -> Result<(), Error> {
        let was_held = if self.hold_left().is_zero() {
            self.send_release(Some(self.token)).await
        } else if let Some(until) = self.hold_until.filter(|_| self.route.is_quorum()) {
            // If the lease is over by then, a token would make the coordinator count a loss.
            let token = (locked(&self.state).term.end > until).then_some(self.token);
            let lease = self.clone();
            tokio::spawn(async move {
                sleep_until(until).await;
                timeout_while_running(lease.ttl(), lease.send_release(token)).await
            });
            Ok(true)
        } else {
            let _turn = self.turn.lock().await;
            self.send_release(Some(self.token)).await
        };
        if matches!(was_held, Ok(false)) {
            self.deny();
            return Err(Error::Lost);
        }
        self.finish();
        Ok(was_held.map(drop)?)
    }

    /// Releases the lock, or cuts its lease to the rest of the minimum hold.
    async fn send_release(&self, token: Option<u64>) -> RedisResult<bool> {
        let Holder { key, owner, .. } = &self.holder;
        let is_remembered = !self.route.is_quorum() && self.hold_left().is_zero();
        let command = || match self.hold_left() {
            Duration::ZERO => self.route.release(key, owner.as_bytes(), token),
            rest => self.route.renew(key, owner, self.token, rest),
        };
        let note = |error| locked(&self.state).cause = Some(error);
        let last = match self
            .route
            .repeat(key, Lane::Release, self.ttl(), command, note)
            .await
        {
            // The server's limit has fallen. The lease stays as it is, and covers the hold.
            Err(error) if allowed_ttl(&error, self.holder.settings).is_some() => return Ok(true),
            last => last?,
        };
        // Only `LOCK.RELEASE` repeats its reply when an earlier attempt has freed the lock.
        let may_have_freed = last.is_repeat && !is_remembered && self.hold_left().is_zero();
        Ok(decode_held(&last.reply)? || may_have_freed)
    }

    fn hold_left(&self) -> Duration {
        self.hold_until.map_or(Duration::ZERO, |until| {
            round_up(until.saturating_duration_since(Instant::now()))
        })
    }

    /// Ends the lease without a notice of loss.
    fn finish(&self) {
        locked(&self.state).is_over = true;
    }

    /// Notes that the server has refused the token. A lease that was over before keeps its cause.
    fn deny(&self) {
        if let Some(state) = self.running() {
            self.lose(state, NOT_HELD);
        }
    }

    fn lose(&self, mut state: MutexGuard<'_, State>, cause: impl Display) {
        if !mem::replace(&mut state.is_over, true) {
            state.loss_cause = Some(cause.to_string());
            let report = state.report.take();
            drop(state);
            self.loss.notify_waiters();
            log::warn!("lock {:?} was lost: {cause}", self.holder.key);
            if let Some(report) = report {
                report_loss(*report, cause.to_string());
            }
        }
    }

    /// Makes the lease send `report` when the hold ends, or at once if the lock is lost already.
    pub(crate) fn observe(&self, report: HoldReport) {
        let mut state = locked(&self.state);
        if let Some(cause) = state.loss_cause.clone() {
            drop(state);
            report_loss(report, cause);
        } else {
            state.report = Some(Box::new(report));
        }
    }

    /// Whether the listeners have yet to be told of the end of this hold.
    pub(crate) fn is_observed(&self) -> bool {
        locked(&self.state).report.is_some()
    }

    /// Tells the listeners how the hold ended, unless they have been told already.
    pub(crate) fn report(&self, outcome: HoldOutcome, cause: Option<String>, thread: DeliverOn) {
        let report = locked(&self.state).report.take();
        if let Some(report) = report {
            report.send(outcome, cause, thread);
        }
    }

    /// Tells the listeners the result of `release`. A loss was reported when it was found.
    pub(crate) fn report_release(&self, result: &Result<(), Error>, thread: DeliverOn) {
        match result {
            Ok(()) => self.report(HoldOutcome::Released, None, thread),
            Err(Error::Lost) => {}
            Err(error) => self.report(HoldOutcome::Abandoned, Some(error.to_string()), thread),
        }
    }
}

/// Always uses the background thread, because any code that reads the lease can find a loss. That
/// includes renewals, and code that holds a mutex.
fn report_loss(report: HoldReport, cause: String) {
    let outcome = match cause.as_str() {
        RUNTIME_ENDED => HoldOutcome::Abandoned,
        _ => HoldOutcome::Lost,
    };
    report.send(outcome, Some(cause), DeliverOn::Background);
}

#[cfg(feature = "testing")]
impl Lease {
    pub(crate) fn watch_for_revocation(self: &Arc<Self>) {
        if let Route::Server(transport, _) = &self.route {
            let adapter = &transport.adapter;
            adapter.report_revocation(&self.holder.key, self.token, self.clone());
        }
    }
}

#[cfg(feature = "testing")]
impl crate::adapter::Revocable for Lease {
    fn revoke(&self) {
        self.deny();
    }
}
