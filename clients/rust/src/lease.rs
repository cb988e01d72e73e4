//! A grant, kept until it is released or lost.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

use redis::{RedisError, RedisResult};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::error::Error;
use crate::protocol::{Holder, decode_held, no_reply};
use crate::sync::locked;
use crate::transport::{Lane, Transport};

const NOT_HELD: &str = "the server no longer has it";

pub(crate) struct Lease {
    pub(crate) holder: Holder,
    pub(crate) token: u64,
    transport: Arc<Transport>,
    state: Mutex<State>,
    loss: Notify,
}

struct State {
    /// By this process's clock, and no later than on the server. None once the lock is lost.
    end: Option<Instant>,
    is_releasing: bool,
    /// Why the last renewal failed.
    cause: Option<RedisError>,
}

impl Lease {
    pub(crate) fn new(transport: Arc<Transport>, holder: Holder, token: u64, end: Instant) -> Self {
        let state = Mutex::new(State {
            end: Some(end),
            is_releasing: false,
            cause: None,
        });
        Self {
            holder,
            token,
            transport,
            state,
            loss: Notify::new(),
        }
    }

    /// Reads the clock, and returns the end of a lease that is still running.
    pub(crate) fn end(&self) -> Option<Instant> {
        let mut state = locked(&self.state);
        if Instant::now() < state.end? {
            return state.end;
        }
        let cause = state.cause.take().unwrap_or_else(no_reply);
        self.lose(state, format_args!("the lease expired: {cause}"));
        None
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

    /// Waits for the loss with a timer, which wakes the callers of `lost` too.
    pub(crate) async fn watch(&self) {
        while let Some(end) = self.end() {
            let _ = timeout_at(end, self.lost()).await;
        }
    }

    /// Counts the lock as lost if nothing will renew or release it.
    pub(crate) fn abandon(&self) {
        let state = locked(&self.state);
        if !state.is_releasing {
            self.lose(state, "its runtime has ended");
        }
    }

    pub(crate) fn begin_release(&self) {
        locked(&self.state).is_releasing = true;
    }

    /// Makes one attempt, and returns whether it extended the lease.
    pub(crate) async fn renew(&self) -> bool {
        let permit = self.transport.admit(&self.holder.key, Lane::Renewal).await;
        let sent = Instant::now();
        let reply = self
            .transport
            .send(permit, &self.holder.renew(self.token))
            .await;
        let mut state = locked(&self.state);
        match decode_held(reply) {
            // A lost lock stays lost, and the release may have overtaken this renewal.
            _ if state.is_releasing || state.end.is_none_or(|end| end <= Instant::now()) => {}
            Ok(true) => {
                state.end = Some(sent + self.holder.ttl);
                state.cause = None;
                return true;
            }
            Ok(false) => self.lose(state, NOT_HELD),
            Err(error) => state.cause = Some(error),
        }
        false
    }

    /// Returns `None` if the lease ends before the server has replied.
    pub(crate) async fn release(&self) -> Option<Result<(), Error>> {
        let reply = tokio::select! {
            biased;
            () = self.watch() => return None,
            reply = self.send_release() => reply,
        };
        Some(match reply {
            Ok(true) => Ok(()),
            Ok(false) => {
                self.lose(locked(&self.state), NOT_HELD);
                Err(Error::Lost)
            }
            Err(error) => Err(error.into()),
        })
    }

    /// Retries without a limit. Also for a lost lock, which the server may still have.
    pub(crate) async fn send_release(&self) -> RedisResult<bool> {
        let command = self.holder.release(self.token);
        decode_held(self.transport.retry(&self.holder.key, &command).await)
    }

    fn lose(&self, mut state: MutexGuard<'_, State>, cause: impl Display) {
        if state.end.take().is_some() {
            drop(state);
            self.loss.notify_waiters();
            log::warn!("lock {:?} was lost: {cause}", self.holder.key);
        }
    }
}
