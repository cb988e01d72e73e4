//! Queues the callers in this process that wait for the same key over a quorum. A request with
//! `BLOCK` occupies a connection, so only the first caller in each queue sends one.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use crate::adapter::Connection;
use crate::runtime::locked;

/// An unused connection for `BLOCK` requests, with the index of the coordinator that it leads to.
pub(crate) type Idle = Option<(usize, Box<dyn Connection>)>;

#[derive(Default)]
pub(crate) struct LocalQueue {
    /// Locked by the caller at the head of the queue. Tokio's mutex is fair, so the other callers
    /// get it in order of arrival.
    pub(crate) head: tokio::sync::Mutex<Idle>,
    /// Whether a coordinator has said that the lock is taken, and no request has failed since.
    pub(crate) is_contended: AtomicBool,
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

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = locked(&self.queues.0);
        match queues.get_mut(self.key) {
            Some((_, length @ 2..)) => *length -= 1,
            _ => drop(queues.remove(self.key)),
        }
    }
}
