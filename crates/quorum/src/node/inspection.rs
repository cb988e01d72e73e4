//! Read-only views of a node's queues, for monitoring.

use super::Node;
use super::queue::Queued;
use lock::token::Token;
use std::cmp::Reverse;
use std::rc::Rc;

impl Node {
    /// The number of queued requests on this node, over all locks.
    pub fn waiters(&self) -> usize {
        self.contention.waiters
    }

    /// The waiters for a lock, in queue order.
    pub fn queue_of(&self, key: &[u8]) -> impl Iterator<Item = Queued<'_>> {
        let memory = self.locks.get(key).into_iter();
        memory.flat_map(|memory| memory.queue.requests())
    }

    /// How many requests wait for a lock.
    pub fn waiting_for(&self, key: &[u8]) -> usize {
        let extent = self.locks.get(key).and_then(|memory| memory.queue.extent());
        extent.map_or(0, |extent| extent.len)
    }

    /// The key and queue length of each lock that has waiters, sorted by descending length and then by key.
    pub fn contended(&self) -> impl ExactSizeIterator<Item = (&Rc<[u8]>, usize)> {
        let longest = self.contention.longest.iter();
        longest.map(|(Reverse(len), key)| (key, *len))
    }

    /// The arrival time of the oldest waiter, ignoring the locks whose key matches `is_exempt`.
    pub fn oldest(&self, is_exempt: impl Fn(&[u8]) -> bool) -> Option<Token> {
        let mut oldest = self.contention.oldest.iter();
        oldest.find_map(|(since, key)| (!is_exempt(key)).then_some(*since))
    }
}
