//! Keeps the timers and sockets of a multi-threaded runtime working while one of its tasks blocks a
//! worker.
//!
//! In tokio 1.x, a single worker polls the timers and sockets. When that worker starts a long task,
//! the idle workers stay asleep until they get work (tokio-rs/tokio#4730). So one thread per
//! process, the alarm, regularly spawns an empty task on each runtime that has leases. Each such
//! round is called a ring. The thread exits when no leases are left.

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
    /// The leases whose renewal tasks will be started at the next ring, each with its runtime.
    deferred: Vec<(Weak<Lease>, Handle)>,
    /// One entry for each thread that has deferred a lease since the last ring. Dropping the sender
    /// ends the task that holds that thread's [`LastRing`].
    watchers: Vec<(ThreadId, oneshot::Sender<()>)>,
}

/// The alarm keeps waking this runtime for as long as this value exists.
pub(super) struct Awake(Handle);

/// Registers the current runtime with the alarm, and must be called from a task. Runtime handles
/// cannot be compared before tokio 1.49, so registrations are shared per worker thread instead. A
/// runtime is therefore woken at most once per worker at each ring.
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

/// Asks the alarm to start the lease's renewal task at the next ring, if the lease still exists
/// then. Returns false if the alarm's thread cannot be started.
pub(super) fn defer(lease: &Arc<Lease>, runtime: &Handle) -> bool {
    let mut alarm = locked(&ALARM);
    if !alarm.ensure_thread() {
        return false;
    }
    // If the previous lease is gone, drop its `Weak` now. That frees its memory for reuse while the
    // memory is still in the CPU cache.
    alarm.deferred.pop_if(|(last, _)| last.strong_count() == 0);
    alarm
        .deferred
        .push((Arc::downgrade(lease), runtime.clone()));
    let caller = thread::current().id();
    if alarm.watchers.iter().all(|(thread, _)| *thread != caller) {
        let (watcher, has_rung) = oneshot::channel();
        alarm.watchers.push((caller, watcher));
        // Unlock before spawning. A runtime that has shut down drops the task at once, and dropping
        // its `LastRing` locks `ALARM`.
        drop(alarm);
        let last_ring = LastRing;
        runtime.spawn(async move {
            let _ = has_rung.await;
            std::mem::forget(last_ring);
        });
    }
    true
}

/// Starts all deferred renewal tasks when it is dropped, which happens if its runtime shuts down
/// before the next ring. The leases of that runtime then count as lost at once.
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

    /// Wakes the registered runtimes and starts the deferred tasks. Returns whether the alarm's
    /// thread is still needed.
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
