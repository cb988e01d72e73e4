//! Plays the application in a case of the lease table. It starts calls of the public API without
//! waiting for their results.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use serde_json::Value as Json;
use tokio::task::{JoinHandle, spawn_local, yield_now};
use tokio::time::Instant;

use super::guard::Guard;
use crate::{Error, Lock, Locks, MultiLock};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Returned {
    pub(super) result: String,
    pub(super) error: String,
    pub(super) time: Instant,
}

pub(super) struct Application {
    locks: Locks,
    lock: Lock,
    /// If the case has several keys, this is acquired instead of `lock`, with the same settings.
    several: Option<MultiLock>,
    guard: RefCell<Option<Rc<Guard>>>,
    /// The task that acquires the lock and then waits for its loss.
    task: RefCell<Option<JoinHandle<()>>>,
    pub(super) is_told: Cell<bool>,
    pub(super) results: RefCell<HashMap<String, Returned>>,
}

impl Application {
    pub(super) fn new(locks: Locks, settings: &Json, keys: &Json) -> Rc<Self> {
        let mut lock = Lock::new("k").owner("o");
        for (name, value) in settings.as_object().unwrap() {
            let time = || Duration::from_millis(value.as_u64().unwrap());
            lock = match name.as_str() {
                _ if value.is_null() => lock,
                "ttl" => lock.ttl(time()),
                "wait" => lock.wait(time()),
                "keep" => lock.keep(time()),
                "hold_at_least" => lock.hold_at_least(time()),
                "hold_at_most" => lock.hold_at_most(time()),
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
            several: keys.as_array().map(|keys| several(keys, settings)),
            guard: RefCell::default(),
            task: RefCell::default(),
            is_told: Cell::default(),
            results: RefCell::default(),
        })
    }

    pub(super) fn is_held(&self) -> [bool; 3] {
        let guard = self.guard.borrow();
        guard.as_ref().map_or([false; 3], |guard| guard.is_held())
    }

    pub(super) fn loss_cause(&self) -> Option<String> {
        self.guard.borrow().as_ref()?.loss_cause()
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
                    let Guard::One(guard) = &*guard else {
                        panic!("several keys cannot be extended")
                    };
                    this.record("extend", guard.extend(time).await.map(|()| "ok".into()));
                });
            }
            "release" => drop(spawn_local(this.release())),
            other => panic!("unknown call {other}"),
        }
    }

    async fn acquire(self: Rc<Self>) {
        let outcome = match &self.several {
            Some(several) => several.acquire_all(&self.locks).await.map(Guard::Several),
            None => self.lock.acquire(&self.locks).await.map(Guard::One),
        };
        match outcome.map(Rc::new) {
            Err(error) => self.record("acquire", Err(error)),
            Ok(guard) => {
                self.record("acquire", Ok(guard.tokens()));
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
        let error = result
            .as_ref()
            .err()
            .map(Error::to_string)
            .unwrap_or_default();
        let result = result.unwrap_or_else(|error| {
            String::from(match error {
                Error::Busy => "busy",
                Error::Lost => "lost",
                Error::Deadlock(_) => "deadlock",
                Error::QueueFull(_) => "queue-full",
                _ => "error",
            })
        });
        self.results.borrow_mut().insert(
            call.into(),
            Returned {
                result,
                error,
                time: Instant::now(),
            },
        );
    }
}

fn several(keys: &[Json], settings: &Json) -> MultiLock {
    let mut lock = MultiLock::new(keys.iter().map(|key| key.as_str().unwrap())).owner("o");
    for (name, value) in settings.as_object().unwrap() {
        let time = || Duration::from_millis(value.as_u64().unwrap());
        lock = match (name.as_str(), value) {
            (_, Json::Null) | ("renew", Json::Bool(true)) | ("shared", Json::Bool(false)) => lock,
            ("ttl", _) => lock.ttl(time()),
            ("wait", _) => lock.wait(time()),
            ("keep", _) => lock.keep(time()),
            ("failover_timeout", _) => lock.failover_timeout(time()),
            ("hold_at_least", _) if time().is_zero() => lock,
            (other, _) => panic!("several keys have no setting {other}"),
        };
    }
    lock
}
