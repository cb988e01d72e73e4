//! Keeps the timers and sockets of multi-threaded runtimes going while one of their tasks computes.
//!
//! One worker of tokio 1.x polls them. When it goes on to run a task, the idle workers sleep until
//! they get work (tokio-rs/tokio#4730). So one thread of the process hands each runtime that has
//! leases an empty task now and then. It ends when there are none.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::held::Lease;
use super::scheduler::start_task;
use crate::runtime::locked;

pub(super) const INTERVAL: Duration = Duration::from_millis(50);

static ALARM: Mutex<Alarm> = Mutex::new(Alarm {
    has_thread: false,
    runtimes: Vec::new(),
    deferred: Vec::new(),
    watchers: Vec::new(),
});

struct Alarm {
    has_thread: bool,
    runtimes: Vec<Weak<Awake>>,
    /// The leases that get their tasks at the next ring.
    deferred: Vec<(Weak<Lease>, Handle)>,
    /// Each ends the task with the [`LastRing`] of a thread that has deferred a lease.
    watchers: Vec<(ThreadId, oneshot::Sender<()>)>,
}

/// The runtime is woken for as long as this exists.
pub(super) struct Awake(Handle);

/// Must be called in a task. Before tokio 1.49 two handles cannot be compared, but a worker serves
/// one runtime only. So a runtime is woken once for each of its workers at most.
pub(super) fn keep_this_runtime_awake() -> Arc<Awake> {
    thread_local!(static OF_WORKER: RefCell<Weak<Awake>> = const { RefCell::new(Weak::new()) });
    OF_WORKER.with_borrow_mut(|of_worker| {
        of_worker.upgrade().unwrap_or_else(|| {
            let awake = Arc::new(Awake(Handle::current()));
            *of_worker = Arc::downgrade(&awake);
            let mut alarm = locked(&ALARM);
            if alarm.ensure_thread() {
                alarm.runtimes.push(Arc::downgrade(&awake));
            }
            awake
        })
    })
}

/// Gives a lease its task at the next ring, if it still exists. Returns false if there is no thread.
pub(super) fn defer(lease: &Arc<Lease>, runtime: &Handle) -> bool {
    let mut alarm = locked(&ALARM);
    if !alarm.ensure_thread() {
        return false;
    }
    // Frees the memory of the last lease for the next, while it is still in the cache.
    alarm.deferred.pop_if(|(last, _)| last.strong_count() == 0);
    alarm
        .deferred
        .push((Arc::downgrade(lease), runtime.clone()));
    let caller = thread::current().id();
    if alarm.watchers.iter().all(|(thread, _)| *thread != caller) {
        let (watcher, has_rung) = oneshot::channel();
        alarm.watchers.push((caller, watcher));
        // A runtime that has ended drops the task at once, and that takes the mutex.
        drop(alarm);
        let last_ring = LastRing;
        runtime.spawn(async move {
            let _ = has_rung.await;
            std::mem::forget(last_ring);
        });
    }
    true
}

/// Starts the deferred leases if a runtime ends first, so that its own learn of that at once.
struct LastRing;

impl Drop for LastRing {
    fn drop(&mut self) {
        locked(&ALARM).start_deferred();
    }
}

impl Alarm {
    fn ensure_thread(&mut self) -> bool {
        if !self.has_thread {
            let ring_while_needed = || {
                thread::sleep(INTERVAL);
                while locked(&ALARM).ring() {
                    thread::sleep(INTERVAL);
                }
            };
            match thread::Builder::new()
                .name("redis-lock".into())
                .spawn(ring_while_needed)
            {
                Ok(_) => self.has_thread = true,
                Err(error) => {
                    log::warn!("cannot start a thread, so a busy task may delay renewals: {error}");
                }
            }
        }
        self.has_thread
    }

    /// Returns whether the thread goes on.
    fn ring(&mut self) -> bool {
        self.runtimes.retain(|awake| {
            let wake = |awake: Arc<Awake>| awake.0.spawn(async {});
            awake.upgrade().map(wake).is_some()
        });
        self.has_thread = !(self.runtimes.is_empty() && self.deferred.is_empty());
        self.start_deferred();
        self.has_thread
    }

    fn start_deferred(&mut self) {
        for (lease, runtime) in self.deferred.drain(..) {
            if let Some(lease) = lease.upgrade() {
                start_task(&lease, &runtime);
            }
        }
        self.watchers.clear();
    }
}
