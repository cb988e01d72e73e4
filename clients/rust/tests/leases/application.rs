//! Makes the calls of a case through the public API, without waiting for them.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tokio::time::Instant;

use crate::{Error, Lock, LockGuard, Locks};

pub(super) struct Application {
    locks: Locks,
    lock: Lock,
    guard: RefCell<Option<Rc<LockGuard>>>,
    /// The acquisition, and then the wait for a loss.
    task: RefCell<Option<JoinHandle<()>>>,
    pub(super) is_told: Cell<bool>,
    pub(super) results: RefCell<HashMap<String, (String, Instant)>>,
}

impl Application {
    pub(super) fn new(locks: Locks, settings: &Json) -> Rc<Self> {
        let mut lock = Lock::new("k").owner("o");
        for (name, value) in settings.as_object().unwrap() {
            let time = || Duration::from_millis(value.as_u64().unwrap());
            lock = match name.as_str() {
                _ if value.is_null() => lock,
                "ttl" => lock.ttl(time()),
                "wait" => lock.wait(time()),
                "keep" => lock.keep(time()),
                "hold_at_least" => lock.hold_at_least(time()),
                "failover_timeout" => lock.failover_timeout(time()),
                "limit" => lock.limit(value.as_u64().unwrap().try_into().unwrap()),
                "renew" if value == false => lock.fixed(),
                "shared" if value == true => lock.shared(),
                "renew" | "shared" => lock,
                other => panic!("unknown setting {other}"),
            };
        }
        Rc::new(Self {
            locks,
            lock,
            guard: RefCell::default(),
            task: RefCell::default(),
            is_told: Cell::default(),
            results: RefCell::default(),
        })
    }

    pub(super) fn is_held(&self) -> bool {
        self.guard
            .borrow()
            .as_ref()
            .is_some_and(|guard| guard.is_held())
    }

    pub(super) fn call(self: &Rc<Self>, name: &str, time: Duration) {
        self.results.borrow_mut().remove(name);
        let this = self.clone();
        match name {
            "acquire" => drop(self.task.replace(Some(spawn_local(this.acquire())))),
            "cancel" => {
                self.task.take().unwrap().abort();
                self.record("acquire", Ok("cancelled".into()));
            }
            "extend" => {
                let guard = self.guard.borrow().clone().unwrap();
                spawn_local(async move {
                    this.record("extend", guard.extend(time).await.map(|()| "ok".into()));
                });
            }
            "release" => drop(spawn_local(this.release())),
            other => panic!("unknown call {other}"),
        }
    }

    async fn acquire(self: Rc<Self>) {
        match self.lock.acquire(&self.locks).await.map(Rc::new) {
            Err(error) => self.record("acquire", Err(error)),
            Ok(guard) => {
                self.record("acquire", Ok(guard.token().to_string()));
                self.guard.replace(Some(guard.clone()));
                guard.lost().await;
                self.is_told.set(true);
            }
        }
    }

    async fn release(self: Rc<Self>) {
        self.task.take().unwrap().abort();
        yield_now().await;
        let guard = Rc::into_inner(self.guard.take().unwrap()).expect("no call borrows the guard");
        self.record("release", guard.release().await.map(|()| "held".into()));
    }

    fn record(&self, call: &str, result: Result<String, Error>) {
        let result = result.unwrap_or_else(|error| {
            String::from(match error {
                Error::Busy => "busy",
                Error::Lost => "lost",
                Error::Deadlock(_) => "deadlock",
                Error::QueueFull(_) => "queue-full",
                _ => "error",
            })
        });
        self.results
            .borrow_mut()
            .insert(call.into(), (result, Instant::now()));
    }
}
