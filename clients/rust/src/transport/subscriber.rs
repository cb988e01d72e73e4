//! Subscribes to the session's channel, and passes each notification to the acquisition whose
//! request id it names.

use std::collections::HashMap;
use std::fmt::Display;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use redis::{RedisError, RedisResult, Value, cmd};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

use super::backoff::Backoff;
use super::server::Transport;
use crate::adapter::{Ping, Subscription};
use crate::protocol::{
    ATTEMPT_TIMEOUT, CONNECT_TIMEOUT, GRANT_SUFFIX, MAX_BACKOFF, Notice, REFUSED_SUBSCRIPTION,
    SUBSCRIBER_IDLE_TIME, decode_message, is_transient, random_id,
};
use crate::runtime::{locked, within};

/// Receives the notifications for one request id on behalf of an acquisition.
#[derive(Default)]
pub(crate) struct Listener {
    pub(crate) wake_up: Notify,
    /// The grant in the latest notification, if it had one.
    pub(crate) notice: Mutex<Option<Notice>>,
}

pub(crate) struct Subscriber {
    channel: String,
    transport: Arc<Transport>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    listeners: HashMap<String, Arc<Listener>>,
    waiters: usize,
    last_wait: Option<Instant>,
    task: Option<JoinHandle<()>>,
    /// Whether waiters must poll, because subscribing has failed and has not succeeded since.
    is_polling: bool,
    refused_until: Option<Instant>,
}

impl State {
    /// Whether the subscription's task is alive. It may have ended with its runtime, which a
    /// `Locks` can outlive.
    fn is_running(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    fn wake_all(&self) {
        for listener in self.listeners.values() {
            listener.wake_up.notify_one();
        }
    }

    /// Turns polling on or off, and returns whether that is a change. A change wakes all waiters,
    /// because they must repeat their requests with the other channel name.
    fn set_polling(&mut self, is_polling: bool) -> bool {
        let is_change = mem::replace(&mut self.is_polling, is_polling) != is_polling;
        if is_change {
            self.wake_all();
        }
        is_change
    }

    fn stop(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

/// Counts as one waiter until it is dropped. The subscription stays open while there are waiters.
pub(crate) struct Waiter<'a>(&'a Subscriber);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut state = locked(&self.0.state);
        state.waiters -= 1;
        state.last_wait = Some(Instant::now());
    }
}

impl Subscriber {
    pub(crate) fn new(transport: Arc<Transport>) -> Self {
        Self {
            channel: format!("redis-lock:{}{GRANT_SUFFIX}", random_id()),
            transport,
            state: Mutex::default(),
        }
    }

    pub(crate) fn is_polling(&self) -> bool {
        locked(&self.state).is_polling
    }

    /// The channel for `NOTIFY`. While waiters poll, it lacks `GRANT_SUFFIX`. That suffix lets the
    /// server shorten a waiter's time in the queue, and a waiter without a subscription would not
    /// hear of that.
    pub(crate) fn channel(&self) -> &str {
        if self.is_polling() {
            self.channel.trim_end_matches(GRANT_SUFFIX)
        } else {
            &self.channel
        }
    }

    /// Registers a listener for a request id. Call this before sending the request, because the
    /// notification can arrive before the reply.
    pub(crate) fn listen(&self, id: &str, listener: &Arc<Listener>) {
        locked(&self.state)
            .listeners
            .insert(id.to_owned(), listener.clone());
    }

    pub(crate) fn forget(&self, id: &str) {
        locked(&self.state).listeners.remove(id);
    }

    pub(crate) fn is_running(&self) -> bool {
        locked(&self.state).is_running()
    }

    /// Registers a waiter, and starts the subscription's task unless it is running.
    pub(crate) fn add_waiter(self: &Arc<Self>) -> Waiter<'_> {
        let mut state = locked(&self.state);
        state.waiters += 1;
        if !state.is_running() {
            let subscriber = self.clone();
            state.task = Some(tokio::spawn(async move {
                tokio::select! {
                    () = subscriber.stay_subscribed() => {}
                    () = subscriber.stop_when_idle() => {}
                }
            }));
        }
        Waiter(self)
    }

    pub(crate) fn stop(&self) {
        locked(&self.state).stop();
    }

    async fn stop_when_idle(&self) {
        let mut pause = SUBSCRIBER_IDLE_TIME;
        loop {
            sleep(pause).await;
            let mut state = locked(&self.state);
            pause = match state.last_wait {
                Some(last) if state.waiters == 0 => {
                    SUBSCRIBER_IDLE_TIME.saturating_sub(last.elapsed())
                }
                _ => SUBSCRIBER_IDLE_TIME,
            };
            if pause.is_zero() {
                return state.stop();
            }
        }
    }

    /// Subscribes, and resubscribes after each failure for as long as there are waiters.
    async fn stay_subscribed(&self) {
        let mut backoff = Backoff::default();
        loop {
            let refused_until = locked(&self.state).refused_until;
            if let Some(end) = refused_until {
                sleep_until(end).await;
            }
            let began = Instant::now();
            let subscription = async {
                self.receive(within(CONNECT_TIMEOUT, self.subscribe()).await?)
                    .await;
                Ok(())
            };
            let outcome = tokio::select! {
                outcome = subscription => outcome,
                () = self.transport.moved.notified() => Ok(()),
            };
            match outcome {
                Ok(()) if began.elapsed() > MAX_BACKOFF => backoff = Backoff::default(),
                Ok(()) => {}
                Err(error) => self.fall_back(&error),
            }
            sleep(backoff.next()).await;
            let mut state = locked(&self.state);
            if state.waiters == 0 {
                return state.stop();
            }
        }
    }

    async fn subscribe(&self) -> RedisResult<Subscription> {
        let subscription = self.transport.adapter.subscribe(&self.channel).await?;
        // Make all waiters repeat their requests, because notifications that were published before
        // this subscription are lost.
        locked(&self.state).wake_all();
        Ok(subscription)
    }

    /// Passes notifications to their listeners until the connection breaks or stops answering
    /// pings.
    async fn receive(&self, subscription: Subscription) {
        let Subscription { messages, mut ping } = subscription;
        let checks = async {
            if matches!(
                within(ATTEMPT_TIMEOUT, self.was_refused(&mut ping)).await,
                Ok(true)
            ) {
                self.warn("the server refused SUBSCRIBE");
            } else {
                locked(&self.state).set_polling(false);
            }
            silence(ping).await;
        };
        let mut messages = pin!(messages.take_until(checks));
        while let Some(text) = messages.next().await {
            let (id, notice) = decode_message(&text, Instant::now());
            if let Some(listener) = locked(&self.state).listeners.get(id) {
                *locked(&listener.notice) = notice;
                listener.wake_up.notify_one();
            }
        }
    }

    /// Detects whether the server refused `SUBSCRIBE`, since early versions of redis-rs 1 discard
    /// that error. With RESP2, a plain `PONG` means that the connection is not subscribed. An array
    /// in reply to `HELLO` confirms that RESP2 is in use.
    async fn was_refused(&self, ping: &mut Ping) -> RedisResult<bool> {
        Ok(matches!(ping().await?, Value::SimpleString(_))
            && matches!(
                self.transport.adapter.send(&cmd("HELLO")).await?,
                Value::Array(_)
            ))
    }

    fn fall_back(&self, error: &RedisError) {
        if !is_transient(error) {
            locked(&self.state).refused_until = Some(Instant::now() + REFUSED_SUBSCRIPTION);
        }
        self.warn(error);
    }

    fn warn(&self, cause: impl Display) {
        if locked(&self.state).set_polling(true) {
            log::warn!("cannot subscribe, falling back to polling: {cause}");
        }
    }
}

/// Pings the server regularly, and returns when a `PING` gets no reply. An error reply counts as a
/// reply, since it shows that the connection works.
async fn silence(mut ping: Ping) {
    loop {
        sleep(ATTEMPT_TIMEOUT).await;
        let reply = within(ATTEMPT_TIMEOUT, ping()).await;
        if reply.is_err_and(|error| error.code().is_none()) {
            return;
        }
    }
}
