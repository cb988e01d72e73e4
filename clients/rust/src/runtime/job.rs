//! Work that finishes even if the application stops polling its future, as a buffered stream does
//! while its consumer is busy. Such work would otherwise keep a permit or a mutex from other calls.
//!
//! Both the caller and a backup task poll the work, so neither depends on the other. A task alone
//! would not do: it may never run if the caller blocks its worker in another executor's `block_on`.

use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use tokio::runtime::Handle;
use tokio::task::unconstrained;
use tokio::time::sleep;

use super::sequence::{Member, Place};
use super::{locked, share_woken_task};

/// The age at which a request gets its backup task, and thus the longest that unpolled requests
/// delay another. Most requests finish sooner, which saves the cost of the task.
pub(crate) const BACKUP_DELAY: Duration = Duration::from_millis(5);

/// Runs `work`, and starts its backup task after `delay`, if there is one. Work with a `place` is
/// polled in the order of that sequence.
///
/// Dropping this future drops `work` before it returns. Aborting the task would not be enough:
/// another thread could still be sending a request, which could then follow its own withdrawal.
pub(crate) async fn with_backup<T: Send + 'static>(
    delay: Option<Duration>,
    place: Option<Place>,
    work: BoxFuture<'static, T>,
) -> T {
    let owner = Owner(Arc::new(Job {
        work: Mutex::new(Some(work)),
        outcome: Mutex::new(None),
        place,
        runtime: Handle::current(),
        caller: AtomicWaker::new(),
        task: AtomicWaker::new(),
        has_task: AtomicBool::new(false),
    }));
    let job = &owner.0;
    let mut timer = pin!(unconstrained(sleep(delay.unwrap_or_default())));
    let mut is_first_poll = true;
    poll_fn(|context| {
        let was_woken = job.caller.take().is_none();
        job.caller.register(context.waker());
        job.advance(&job.caller, is_first_poll);
        if let Some(outcome) = locked(&job.outcome).take() {
            return Poll::Ready(outcome);
        }
        let was_first_poll = std::mem::take(&mut is_first_poll);
        if was_first_poll && let Some(delay) = delay {
            let starter = Waker::from(Arc::new(TaskStarter(job.clone())));
            let context = &mut Context::from_waker(&starter);
            if delay.is_zero() || timer.as_mut().poll(context).is_ready() {
                starter.wake();
            }
        }
        let is_slow = job.has_task.load(Ordering::Relaxed) || (delay.is_none() && !was_first_poll);
        if was_woken && is_slow {
            // The caller may be blocking the worker on which it has woken the connection's task.
            share_woken_task(&job.runtime);
        }
        Poll::Pending
    })
    .await
    .unwrap_or_else(|panic| panic::resume_unwind(panic))
}

/// The state that the caller and the backup task share. It is also the waker of `work`.
struct Job<T> {
    /// `None` once the work has finished or the caller has dropped it.
    work: Mutex<Option<BoxFuture<'static, T>>>,
    outcome: Mutex<Option<thread::Result<T>>>,
    place: Option<Place>,
    /// The caller's runtime.
    runtime: Handle,
    caller: AtomicWaker,
    task: AtomicWaker,
    has_task: AtomicBool,
}

impl<T: Send + 'static> Job<T> {
    /// Lets the work make progress. `poller` is `self.caller` or `self.task`, whichever calls this.
    fn advance(self: &Arc<Self>, poller: &AtomicWaker, is_first_poll: bool) {
        let Some(place) = &self.place else {
            return self.poll_work(poller);
        };
        let new = is_first_poll.then(|| Arc::downgrade(self) as Weak<dyn Member>);
        if place.poll_sequence(poller, new) {
            // That may have woken other callers or the connection's task, which must run even if
            // this caller blocks its worker next.
            share_woken_task(&self.runtime);
        }
    }

    fn poll_work(self: &Arc<Self>, poller: &AtomicWaker) {
        let mut slot = locked(&self.work);
        let Some(work) = &mut *slot else { return };
        // Tokio's budget belongs to the polling task. If it ran out here, later work could pass this
        // work, and a caller that blocks its worker would never get a new budget.
        let mut work = AssertUnwindSafe(unconstrained(work)).catch_unwind();
        let waker = Waker::from(self.clone());
        if let Poll::Ready(outcome) = work.poll_unpin(&mut Context::from_waker(&waker)) {
            *slot = None;
            *locked(&self.outcome) = Some(outcome);
            drop(slot);
            for other in [&self.task, &self.caller] {
                if !std::ptr::eq(other, poller) {
                    other.wake();
                }
            }
        }
    }
}

impl<T: Send + 'static> Member for Job<T> {
    fn poll(self: Arc<Self>, poller: &AtomicWaker) {
        // The poller may belong to another runtime, on which this work's timers must not depend.
        let _runtime = self.runtime.enter();
        self.poll_work(poller);
    }

    fn wake_pollers(&self) {
        self.task.wake();
        self.caller.wake();
    }
}

impl<T: Send + 'static> Wake for Job<T> {
    fn wake(self: Arc<Self>) {
        if let Some(place) = &self.place {
            place.mark_ready(Arc::<Self>::downgrade(&self));
        }
        self.wake_pollers();
    }
}

/// The waker of a job's timer. It spawns the backup task itself, because the caller may never be
/// polled again.
struct TaskStarter<T>(Arc<Job<T>>);

impl<T: Send + 'static> Wake for TaskStarter<T> {
    fn wake(self: Arc<Self>) {
        let job = self.0.clone();
        if job.has_task.swap(true, Ordering::Relaxed) {
            return;
        }
        self.0.runtime.spawn(poll_fn(move |context| {
            job.task.register(context.waker());
            job.advance(&job.task, false);
            if locked(&job.work).is_some() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        }));
    }
}

/// Drops a job's work and ends its task when the caller's future is dropped.
struct Owner<T>(Arc<Job<T>>);

impl<T> Drop for Owner<T> {
    fn drop(&mut self) {
        *locked(&self.0.work) = None;
        self.0.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::mpsc;

    use tokio::sync::oneshot;
    use tokio::task::yield_now;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::runtime::Sequence;

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Polls a job once, and returns it unfinished.
    fn start<T: Send + 'static>(
        delay: Duration,
        place: Option<Place>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let mut call = with_backup(Some(delay), place, work.boxed()).boxed();
        assert!((&mut call).now_or_never().is_none());
        call
    }

    fn tasks() -> usize {
        Handle::current().metrics().num_alive_tasks()
    }

    #[tokio::test]
    async fn work_in_a_task_is_dropped_together_with_its_caller() {
        let owned = Arc::new(());
        let is_alive = Arc::downgrade(&owned);
        let call = start(Duration::ZERO, None, pending().map(|()| owned));
        yield_now().await;
        drop(call);
        assert_eq!(is_alive.strong_count(), 0);
        yield_now().await;
        assert_eq!(tasks(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn unpolled_work_gets_its_task_after_the_delay() {
        let (began, (sender, finished)) = (Instant::now(), oneshot::channel());
        let _call = start(BACKUP_DELAY, None, yield_now().map(|()| sender.send(())));
        assert_eq!(tasks(), 0);
        timeout(PATIENCE, finished).await.unwrap().unwrap();
        assert_eq!((began.elapsed(), tasks()), (BACKUP_DELAY, 0));
    }

    #[tokio::test]
    async fn panic_in_a_sequence_reaches_only_its_own_caller() {
        let (sequence, (sender, gate)) = (Arc::<Sequence>::default(), oneshot::channel::<()>());
        let place = || Some(sequence.next_place());
        let failing = start(PATIENCE, place(), gate.map(Result::unwrap));
        drop(sender);
        with_backup(None, place(), async {}.boxed()).await;
        assert!(tokio::spawn(failing).await.unwrap_err().is_panic());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn task_woken_by_a_sequence_runs_while_the_poller_blocks_its_worker() {
        let (sequence, (sender, gate)) = (Arc::<Sequence>::default(), oneshot::channel::<()>());
        let (running, has_run) = mpsc::channel();
        let spawn = move |_| drop(tokio::spawn(async move { running.send(()) }));
        let _other = start(3 * PATIENCE, Some(sequence.next_place()), gate.map(spawn));
        drop(sender);
        let poller = tokio::spawn(async move {
            with_backup(None, Some(sequence.next_place()), async {}.boxed()).await;
            has_run.recv_timeout(PATIENCE)
        });
        poller.await.unwrap().unwrap();
    }

    /// Each job is awaited, left unpolled or cancelled at random, while the gates open in order.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn sequence_finishes_work_in_order_under_random_schedules() {
        for _ in 0..20 {
            let sequence = Arc::<Sequence>::default();
            let (sender, mut finished) = tokio::sync::mpsc::unbounded_channel();
            let (mut gates, mut callers, mut unpolled) = (Vec::new(), Vec::new(), Vec::new());
            for number in 0..300 {
                let ((opener, gate), sender) = (oneshot::channel::<()>(), sender.clone());
                let work = gate.map(move |_| sender.send(number).unwrap());
                let delay = Duration::from_millis(rand::random_range(0..4));
                let call = start(delay, Some(sequence.next_place()), work);
                match rand::random_range(0..3) {
                    0 => gates.push((opener, Some(tokio::spawn(call)))),
                    1 => {
                        gates.push((opener, None));
                        callers.push(tokio::spawn(call));
                    }
                    _ => {
                        gates.push((opener, None));
                        unpolled.push(call);
                    }
                }
            }
            drop(sender);
            for (opener, cancelled) in gates {
                drop(opener);
                if let Some(caller) = cancelled {
                    caller.abort();
                }
            }
            // The channel closes when all work has finished or been dropped.
            let mut order = Vec::new();
            while let Some(number) = timeout(PATIENCE, finished.recv()).await.unwrap() {
                order.push(number);
            }
            assert!(order.is_sorted(), "{order:?}");
            assert!(order.len() >= callers.len() + unpolled.len());
            for caller in callers {
                timeout(PATIENCE, caller).await.unwrap().unwrap();
            }
        }
    }
}
