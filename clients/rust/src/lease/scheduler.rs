//! When leases are renewed.
//!
//! Tokio's timer keeps the leases in order. Each is a task on the runtime of its holder, so that it
//! does not depend on whichever runtime used the `Locks` first.
//!
//! Starting and ending a task wakes other workers, which costs more than all else that the package
//! does for a free lock. So new leases wait in a batch, and only those that outlive it get a task.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::{Handle, Id, RuntimeFlavor};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::held::{Lease, Renewal};
use crate::runtime::{Awake, keep_awake, locked};

const BATCH_TIME: Duration = Duration::from_millis(20);

thread_local! {
    /// One for each thread, since a new task may be stuck with the worker that spawned it.
    static BATCH: RefCell<Weak<Batch>> = const { RefCell::new(Weak::new()) };
}

/// Leases without a task. They get theirs when the batch is dropped: at its end, or with its
/// runtime, which drops those tasks in turn.
struct Batch {
    runtime: Handle,
    end: Instant,
    leases: Mutex<Vec<Weak<Lease>>>,
    _awake: Awake,
}

impl Batch {
    fn current(runtime: Id) -> Option<Arc<Self>> {
        let batch = BATCH.with_borrow(Weak::upgrade)?;
        (batch.runtime.id() == runtime).then_some(batch)
    }

    fn add(&self, lease: &Arc<Lease>) {
        let mut leases = locked(&self.leases);
        // Frees the memory of the last lease for the next, while it is still in the cache.
        leases.pop_if(|last| last.strong_count() == 0);
        leases.push(Arc::downgrade(lease));
    }

    fn open(runtime: &Handle, end: Instant, lease: &Arc<Lease>) {
        let batch = Arc::new(Self {
            runtime: runtime.clone(),
            end,
            leases: Mutex::new(vec![Arc::downgrade(lease)]),
            _awake: keep_awake(runtime),
        });
        BATCH.set(Arc::downgrade(&batch));
        runtime.spawn(async move {
            sleep_until(end).await;
            drop(batch);
        });
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        for lease in locked(&self.leases).iter().filter_map(Weak::upgrade) {
            start_task(&lease, &self.runtime);
        }
    }
}

/// Tells the work if the task is dropped with its runtime.
struct Scheduled(Arc<Lease>);

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

/// Renews a lease until it is lost, or its release begins.
pub(crate) async fn schedule(lease: &Arc<Lease>, runtime: &Handle) {
    let Some(term) = lease.term() else { return };
    let due = term.due.unwrap_or(term.end);
    if let Some(batch) = Batch::current(runtime.id()).filter(|batch| batch.end < due) {
        batch.add(lease);
        // If it has ended meanwhile, its tasks start here.
        if Arc::into_inner(batch).is_none() {
            return;
        }
    } else {
        Batch::open(runtime, due.min(Instant::now() + BATCH_TIME), lease);
    }
    let_renewals_run(runtime).await;
}

/// Gives a lease its task, unless it has one. That must precede a change of its term.
pub(crate) fn start_task(lease: &Arc<Lease>, runtime: &Handle) {
    if lease.take_renewing() {
        let (scheduled, awake) = (Scheduled(lease.clone()), keep_awake(runtime));
        runtime.spawn(async move {
            let lease = &scheduled.0;
            let _ = lease.while_held(keep_renewing(lease)).await;
            drop(awake);
        });
    }
}

/// A task that was just spawned or woken stays with this worker, where no other can take it. The
/// caller may compute next, so that task gets to set its timer first.
pub(crate) async fn let_renewals_run(runtime: &Handle) {
    if runtime.runtime_flavor() != RuntimeFlavor::CurrentThread {
        yield_now().await;
    }
}

async fn keep_renewing(lease: &Lease) {
    loop {
        let changed = lease.changed.notified();
        let Some(term) = lease.term() else { return };
        if timeout_at(term.due.unwrap_or(term.end), changed)
            .await
            .is_err()
        {
            let _ = lease.renew(Renewal::Due).await;
        }
    }
}
