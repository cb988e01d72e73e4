//! The adapter behind `MemoryServer`. It adds a clock, simulated outages and notifications to the
//! lock table.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use redis::{Cmd, RedisResult, Value};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::commands::execute;
use super::table::{Request, Table};
use crate::adapter::{Adapter, Revocable, Subscription};
use crate::protocol::{Mode, Queue, random_id};
use crate::runtime::locked;

#[derive(Clone, Default)]
pub(super) struct Backend {
    state: Arc<Mutex<State>>,
    /// Notified after each change to the state, so that subscriptions check for new messages.
    changed: Arc<Notify>,
}

#[derive(Default)]
struct State {
    table: Table,
    is_down: bool,
    /// The holders to tell of a revocation, by token. A token can have several holders, because a
    /// resumed handle keeps its token.
    holders: HashMap<u64, Vec<Weak<dyn Revocable>>>,
}

impl State {
    fn connect(&self) -> RedisResult<()> {
        if self.is_down {
            let text = "Connection refused: the MemoryServer is not reachable";
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, text).into());
        }
        Ok(())
    }
}

impl Backend {
    fn read<T>(&self, look: impl FnOnce(&mut State, Instant) -> T) -> T {
        let state = &mut *locked(&self.state);
        let now = Instant::now();
        state.table.settle(now);
        look(state, now)
    }

    fn write<T>(&self, change: impl FnOnce(&mut State, Instant) -> T) -> T {
        let outcome = self.read(|state, now| {
            let outcome = change(state, now);
            state.table.settle(now);
            outcome
        });
        self.changed.notify_waiters();
        outcome
    }

    /// Takes the key for a made-up owner if it is free. Returns whether it was free.
    pub(super) fn occupy(&self, key: &str) -> bool {
        let request = Request {
            owner: "somebody else".to_owned(),
            id: random_id(),
            mode: Mode::Exclusive,
        };
        self.write(|State { table, .. }, now| {
            table.get(key).is_none() && table.acquire(key, request, None, Queue::Skip, now).is_ok()
        })
    }

    /// Ends all holds on the key. Returns whether there were any.
    pub(super) fn revoke(&self, key: &str) -> bool {
        self.write(|state, _| {
            let tokens = state.table.revoke(key);
            // Tell the holders before the next waiter gets the key, so that the old and the new
            // holder never both believe that they hold it.
            let holders = tokens
                .iter()
                .filter_map(|token| state.holders.remove(token));
            for holder in holders.flatten().filter_map(|holder| holder.upgrade()) {
                holder.revoke();
            }
            !tokens.is_empty()
        })
    }

    pub(super) fn set_reachable(&self, is_reachable: bool) {
        self.write(|state, _| state.is_down = !is_reachable);
    }

    pub(super) fn held_keys(&self) -> Vec<String> {
        self.read(|state, _| state.table.held_keys())
    }

    /// Waits for the next message on `channel`, or returns `None` if the server is unreachable.
    /// Only waiters need to be woken when a lease expires, so this function runs that timer, and
    /// the server needs no task of its own.
    async fn next_message(&self, channel: &str) -> Option<String> {
        loop {
            let changed = self.changed.notified();
            let (message, expiry) = self.read(|state, _| {
                state.connect().ok()?;
                Some((state.table.take_message(channel), state.table.next_expiry()))
            })?;
            match (message, expiry) {
                (Some(id), _) => return Some(id),
                (None, Some(expiry)) => drop(timeout_at(expiry, changed).await),
                (None, None) => changed.await,
            }
        }
    }
}

impl Adapter for Backend {
    fn send<'a>(&'a self, command: &'a Cmd) -> BoxFuture<'a, RedisResult<Value>> {
        Box::pin(async {
            // Yield as a real request does, so that tests meet the same races with other tasks.
            yield_now().await;
            self.write(|state, now| {
                state.connect()?;
                execute(&mut state.table, command, now)
            })
        })
    }

    fn look_up_primary(&self) -> BoxFuture<'_, RedisResult<bool>> {
        Box::pin(async { locked(&self.state).connect().map(|()| false) })
    }

    fn subscribe<'a>(&'a self, channel: &'a str) -> BoxFuture<'a, RedisResult<Subscription>> {
        Box::pin(async {
            locked(&self.state).connect()?;
            let listener = (self.clone(), channel.to_owned());
            let messages = stream::unfold(listener, async |(backend, channel)| {
                Some((backend.next_message(&channel).await?, (backend, channel)))
            });
            Ok(Subscription {
                messages: messages.boxed(),
                ping: Box::new(|| Box::pin(async { Ok(Value::Array(Vec::new())) })),
            })
        })
    }

    fn report_revocation(&self, key: &str, token: u64, holder: Arc<dyn Revocable>) {
        self.read(|State { table, holders, .. }, _| {
            let mut holds = table.get(key).into_iter().flat_map(|entry| &entry.holds);
            if !holds.any(|hold| hold.token == token) {
                return holder.revoke();
            }
            holders.retain(|_, holders| holders.iter().any(|holder| holder.strong_count() > 0));
            let holder = Arc::downgrade(&holder);
            holders.entry(token).or_default().push(holder);
        });
    }
}
