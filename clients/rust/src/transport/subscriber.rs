//! Hands the notifications of one channel to the acquisitions that they name.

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

/// Where an acquisition gets the notifications for one id.
#[derive(Default)]
pub(crate) struct Listener {
    pub(crate) wake_up: Notify,
    /// The grant in the last message.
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
    /// From a failure to subscribe until the next success.
    is_polling: bool,
    refused_until: Option<Instant>,
}

impl State {
    /// The task also ends with its runtime, which `Locks` may outlive.
    fn is_running(&self) -> bool {
        self.task.as_ref().is_some_and(|task| !task.is_finished())
    }

    fn wake_all(&self) {
        for listener in self.listeners.values() {
            listener.wake_up.notify_one();
        }
    }

    /// Returns whether that is a change. The waiters then have to name the other channel.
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

/// Keeps the subscription until it is dropped.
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

    /// The channel for `NOTIFY`. A waiter that polls would not hear that its place was cut short,
    /// so it does not opt in.
    pub(crate) fn channel(&self) -> &str {
        if self.is_polling() {
            self.channel.trim_end_matches(GRANT_SUFFIX)
        } else {
            &self.channel
        }
    }

    /// Must precede the request, because a notification can overtake the reply.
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

    /// Subscribes in the background, unless that is done.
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

    /// Subscribes, and again after each failure while somebody waits.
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
        // Earlier notifications may be lost.
        locked(&self.state).wake_all();
        Ok(subscription)
    }

    /// Returns when the connection is broken or silent.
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

    /// Early versions of redis-rs 1 drop an error reply to `SUBSCRIBE`. In RESP2, where `HELLO`
    /// returns an array, only a connection without a subscription gets a plain `PONG`.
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

/// Returns when a `PING` gets no reply. An error reply is a sign of life too.
async fn silence(mut ping: Ping) {
    loop {
        sleep(ATTEMPT_TIMEOUT).await;
        let reply = within(ATTEMPT_TIMEOUT, ping()).await;
        if reply.is_err_and(|error| error.code().is_none()) {
            return;
        }
    }
}
