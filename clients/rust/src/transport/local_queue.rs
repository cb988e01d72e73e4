//! The callers of this process that wait for one key. `BLOCK` takes a connection, so only the
//! first of them asks.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use crate::adapter::Connection;
use crate::runtime::locked;

/// A connection for `BLOCK` with no request on it, and the index of its coordinator.
pub(crate) type Idle = Option<(usize, Box<dyn Connection>)>;

#[derive(Default)]
pub(crate) struct LocalQueue {
    /// Held by the first caller. Tokio's mutex serves the others in order of arrival.
    pub(crate) head: tokio::sync::Mutex<Idle>,
    /// Whether a coordinator has refused the lock, and none has failed since.
    pub(crate) is_contended: AtomicBool,
}

/// The queues that are not empty, with their lengths.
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
