//! Queues the callers in this process that wait for the same key over a quorum. A request with
//! `BLOCK` occupies a connection, so only the first caller in each queue sends one.
//!
//! The application may stop polling that caller's future. The other callers then move to a new
//! queue, and leave the old one to the futures that are not polled.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout};

use crate::adapter::Connection;
use crate::runtime::locked;

/// How often the head of a queue shows that it is polled, and how often the other callers check.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// An unused connection for `BLOCK` requests, with the index of the coordinator that it leads to.
pub(crate) type Idle = Option<(usize, Box<dyn Connection>)>;

#[derive(Default)]
pub(crate) struct LocalQueue {
    /// Locked by the caller at the head of the queue. Tokio's mutex is fair, so the other callers
    /// get it in order of arrival.
    head: tokio::sync::Mutex<Idle>,
    /// Whether a coordinator has said that the lock is taken, and no request has failed since.
    pub(crate) is_contended: AtomicBool,
    last_heartbeat: Mutex<Option<Instant>>,
}

impl LocalQueue {
    /// Runs the requests of the caller at the head, with a heartbeat for as long as it is polled.
    pub(crate) async fn lead<T>(&self, requests: impl Future<Output = T>) -> T {
        let mut requests = pin!(requests);
        loop {
            *locked(&self.last_heartbeat) = Some(Instant::now());
            if let Ok(outcome) = timeout(HEARTBEAT, &mut requests).await {
                return outcome;
            }
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        locked(&self.last_heartbeat).is_none_or(|last| last.elapsed() > 2 * HEARTBEAT)
    }
}

/// The queue of each key that has waiters, with the number of those waiters.
#[derive(Default)]
pub(crate) struct LocalQueues(Mutex<HashMap<String, (Arc<LocalQueue>, usize)>>);

pub(crate) struct Place<'a> {
    pub(crate) queue: Arc<LocalQueue>,
    queues: &'a LocalQueues,
    key: &'a str,
}

impl LocalQueues {
    pub(crate) fn join<'a>(&'a self, key: &'a str) -> Place<'a> {
        let mut queues = locked(&self.0);
        let (queue, length) = queues.entry(key.to_owned()).or_default();
        *length += 1;
        Place {
            queue: queue.clone(),
            queues: self,
            key,
        }
    }
}

impl Place<'_> {
    /// Waits until this caller is at the head. Returns `None` if the queue has stalled, and the
    /// caller must join again.
    pub(crate) async fn reach_head(&self) -> Option<MutexGuard<'_, Idle>> {
        let (mut head, mut last_stall) = (pin!(self.queue.head.lock()), None);
        loop {
            if let Ok(idle) = timeout(HEARTBEAT, &mut head).await {
                return Some(idle);
            }
            // One check is not enough: after the runtime was blocked, this caller may be polled
            // before the head. So two checks must find the same overdue heartbeat.
            let heartbeat = *locked(&self.queue.last_heartbeat);
            let stall = self.queue.is_stalled().then_some(heartbeat);
            if stall.is_some() && stall == last_stall {
                let mut queues = locked(&self.queues.0);
                if queues.get(self.key).is_some_and(|entry| self.is_in(entry)) {
                    queues.remove(self.key);
                }
                return None;
            }
            last_stall = stall;
        }
    }

    fn is_in(&self, (queue, _): &(Arc<LocalQueue>, usize)) -> bool {
        Arc::ptr_eq(queue, &self.queue)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = locked(&self.queues.0);
        match queues.get_mut(self.key).filter(|entry| self.is_in(entry)) {
            None => {}
            Some((_, length @ 2..)) => *length -= 1,
            Some(_) => drop(queues.remove(self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_runtime_that_is_blocked_again_and_again_costs_no_caller_its_place() {
        let queues = LocalQueues::default();
        let (first, second) = (queues.join("k"), queues.join("k"));
        let _head = first.reach_head().await;
        let mut requests = pin!(first.queue.lead(pending::<()>()));
        let mut waiting = pin!(second.reach_head());
        for _ in 0..4 {
            assert!(waiting.as_mut().now_or_never().is_none());
            assert!(requests.as_mut().now_or_never().is_none());
            tokio::time::advance(3 * HEARTBEAT).await;
        }
    }
}
