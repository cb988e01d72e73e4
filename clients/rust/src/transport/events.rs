//! Delivers events to the application's listeners, either directly or on a background thread.
//!
//! The background thread is a plain thread, because a listener may block. In a task it would stop
//! the renewals on its worker, and in `spawn_blocking` it would keep the runtime from shutting down.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::protocol::Event;
use crate::runtime::locked;

/// This many events may always wait. More are kept only until the oldest is `OVERDUE`, so a burst
/// of losses reaches a quick listener whole.
const ALWAYS_KEPT: usize = 1024;
const OVERDUE: Duration = Duration::from_secs(5);
const DROP_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How long the background thread waits for another event before it exits. Without this wait,
/// every dropped guard would start a thread.
const THREAD_IDLE_TIME: Duration = Duration::from_secs(1);

const THREAD_NAME: &str = "redis-lock-events";

/// Identifies a listener for [`Locks::remove_listener`](crate::Locks::remove_listener).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ListenerId(u64);

type Callback = Arc<dyn Fn(Event<'_>) + Send + Sync>;
type Listeners = Arc<[(ListenerId, Callback)]>;

/// A closure that owns the data of one event and passes the event to [`Events::emit`].
type Delivery = Box<dyn FnOnce(&Events) + Send>;

#[derive(Default)]
pub(crate) struct Events {
    /// `None` if there are no listeners. A change replaces the whole list, so that listeners can
    /// be called without holding the mutex.
    listeners: Mutex<Option<Listeners>>,
    queue: Mutex<Queue>,
    has_pending: Condvar,
    drained: Notify,
    /// Like `drained`, for threads that block.
    drained_blocking: Condvar,
}

#[derive(Default)]
struct Queue {
    pending: VecDeque<Pending>,
    /// The number of events that are announced, are pending or are being delivered.
    unfinished: usize,
    /// When the event that is being delivered was deferred.
    current: Option<Instant>,
    has_thread: bool,
    dropped: u64,
    last_drop_warning: Option<Instant>,
}

struct Pending {
    deferred: Instant,
    runtime: Option<Handle>,
    delivery: Delivery,
}

/// Makes [`Events::flush`] wait for an event that is about to be deferred.
pub(crate) struct Announcement(Arc<Events>);

impl Drop for Announcement {
    fn drop(&mut self) {
        self.0.finish(locked(&self.0.queue));
    }
}

impl Events {
    pub(crate) fn add(&self, listener: Callback) -> ListenerId {
        // Ids are unique in the process, so an id from another `Locks` removes no listener here.
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = ListenerId(NEXT_ID.fetch_add(1, Ordering::Relaxed));
        let mut listeners = locked(&self.listeners);
        let earlier = listeners.as_deref().unwrap_or_default().iter().cloned();
        *listeners = Some(earlier.chain([(id, listener)]).collect());
        id
    }

    pub(crate) fn remove(&self, id: ListenerId) -> bool {
        let mut listeners = locked(&self.listeners);
        let Some(old) = listeners.take() else {
            return false;
        };
        let others = old.iter().filter(|(other, _)| *other != id);
        let new: Listeners = others.cloned().collect();
        let was_found = new.len() < old.len();
        *listeners = (!new.is_empty()).then_some(new);
        // Unlock before `old` is dropped, which runs the destructors of the listener's captures.
        drop(listeners);
        was_found
    }

    pub(crate) fn has_listeners(&self) -> bool {
        locked(&self.listeners).is_some()
    }

    /// Calls the listeners on this thread. The caller must not be a renewal or hold a mutex.
    pub(crate) fn emit(&self, event: Event<'_>) {
        let listeners = locked(&self.listeners).clone();
        for (_, listener) in listeners.as_deref().unwrap_or_default() {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| listener(event))) {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or(panic.downcast_ref().copied());
                let text = text.unwrap_or("its panic has no message");
                log::warn!("a lock listener failed: {}", text.escape_debug());
            }
        }
    }

    pub(crate) fn announce(self: &Arc<Self>) -> Announcement {
        locked(&self.queue).unfinished += 1;
        Announcement(self.clone())
    }

    /// Runs `delivery` on the background thread, or drops it if the queue is full. The thread
    /// enters `runtime` for the delivery, so that a listener can spawn tasks.
    pub(crate) fn defer(
        self: &Arc<Self>,
        runtime: Option<Handle>,
        delivery: impl FnOnce(&Self) + Send + 'static,
    ) {
        let mut queue = locked(&self.queue);
        let (mut dropped, deferred) = (None, Instant::now());
        if queue.has_room(deferred) {
            queue.pending.push_back(Pending {
                deferred,
                runtime,
                delivery: Box::new(delivery),
            });
            queue.unfinished += 1;
        } else {
            dropped = queue.count_drop();
        }
        let mut failure = None;
        if !queue.has_thread {
            let events = self.clone();
            let thread = thread::Builder::new().name(THREAD_NAME.into());
            failure = thread.spawn(move || events.deliver_pending()).err();
            queue.has_thread = failure.is_none();
        }
        drop(queue);
        self.has_pending.notify_one();
        if let Some(count) = dropped {
            log::warn!(
                "lock events were dropped: {count} so far, because a listener blocks or is too slow"
            );
        }
        if let Some(error) = failure {
            log::warn!("cannot start a thread, so lock events are delayed: {error}");
        }
    }

    /// Waits until the background thread has delivered all deferred events, or until `deadline`.
    pub(super) async fn flush(self: &Arc<Self>, deadline: Instant) {
        if is_in_listener() {
            return;
        }
        let left = || deadline.saturating_duration_since(Instant::now());
        // A paused tokio clock skips the timeout, while the background thread works in real time.
        // Only then use a blocking task: it can wait for a busy pool, or panic at the thread limit.
        if timeout(left(), self.until_drained()).await.is_err() && !left().is_zero() {
            let events = self.clone();
            let _ = spawn_blocking(move || events.block_until_drained(deadline)).await;
        }
    }

    async fn until_drained(&self) {
        loop {
            let drained = self.drained.notified();
            if locked(&self.queue).unfinished == 0 {
                return;
            }
            drained.await;
        }
    }

    /// Like `flush`, but blocks this thread. `limit` counts from when the oldest undelivered event
    /// was deferred, so a listener that never returns delays only the first call.
    #[cfg(feature = "testing")]
    pub(crate) fn flush_blocking(&self, limit: Duration) {
        if !is_in_listener() {
            let oldest = locked(&self.queue).current.unwrap_or_else(Instant::now);
            self.block_until_drained(oldest + limit);
        }
    }

    fn block_until_drained(&self, deadline: Instant) {
        let left = deadline.saturating_duration_since(Instant::now());
        let is_busy = |queue: &mut Queue| queue.unfinished > 0;
        let queue = locked(&self.queue);
        let drained = &self.drained_blocking;
        drop(drained.wait_timeout_while(queue, left, is_busy));
    }

    fn deliver_pending(&self) {
        while let Some(next) = self.next_pending() {
            let _context = next.runtime.as_ref().map(Handle::enter);
            (next.delivery)(self);
            let mut queue = locked(&self.queue);
            queue.current = None;
            self.finish(queue);
        }
    }

    fn finish(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.unfinished -= 1;
        if queue.unfinished == 0 {
            drop(queue);
            self.drained.notify_waiters();
            self.drained_blocking.notify_all();
        }
    }

    /// Waits for the next event. Returns `None`, and unregisters the thread, after the idle time.
    fn next_pending(&self) -> Option<Pending> {
        let is_empty = |queue: &mut Queue| queue.pending.is_empty();
        let (mut queue, _) = self
            .has_pending
            .wait_timeout_while(locked(&self.queue), THREAD_IDLE_TIME, is_empty)
            .unwrap_or_else(PoisonError::into_inner);
        let next = queue.pending.pop_front();
        queue.has_thread = next.is_some();
        queue.current = next.as_ref().map(|next| next.deferred);
        if queue.pending.is_empty() {
            queue.pending.shrink_to(ALWAYS_KEPT);
        }
        next
    }
}

/// Whether this is a background thread, on which a listener would wait for its own event.
fn is_in_listener() -> bool {
    thread::current().name() == Some(THREAD_NAME)
}

impl Queue {
    fn has_room(&self, now: Instant) -> bool {
        self.pending.len() < ALWAYS_KEPT || now < self.pending[0].deferred + OVERDUE
    }

    /// Counts a dropped event. Returns the total if a warning is due.
    fn count_drop(&mut self) -> Option<u64> {
        self.dropped += 1;
        let last = self.last_drop_warning;
        if last.is_some_and(|last| last.elapsed() < DROP_WARNING_INTERVAL) {
            return None;
        }
        self.last_drop_warning = Some(Instant::now());
        Some(self.dropped)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_listener_does_not_wait_for_its_own_event() {
        let (events, (sender, flushed)) = (Arc::new(Events::default()), mpsc::channel());
        let own = events.clone();
        events.defer(Some(Handle::current()), move |_| {
            let flush = own.flush(Instant::now() + OVERDUE);
            sender.send(flush.now_or_never()).unwrap();
        });
        assert_eq!(flushed.recv(), Ok(Some(())));
    }

    #[cfg(feature = "testing")]
    #[test]
    fn a_listener_does_not_block_on_its_own_event() {
        let (events, (sender, flushed)) = (Arc::new(Events::default()), mpsc::channel());
        events.defer(None, move |own| {
            own.flush_blocking(8 * OVERDUE);
            sender.send(()).unwrap();
        });
        assert_eq!(flushed.recv_timeout(4 * OVERDUE), Ok(()));
    }
}
