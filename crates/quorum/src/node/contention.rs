//! Who waits for the locks of a quorum, as operators are told. No vote depends on it.
//!
//! A place begins with the time at which its request came. So a wait goes on counting when the request loses its place
//! and asks again, or when this node restarts.

use super::Node;
use super::queue::{Extent, Queued};
use lock::fence::Token;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

/// All queues that are not empty, in the orders in which operators ask for them.
#[derive(Debug, Default)]
pub(super) struct Contention {
    waiters: usize,
    longest: BTreeSet<(Reverse<usize>, Rc<[u8]>)>,
    oldest: BTreeSet<(Token, Rc<[u8]>)>,
}

impl Contention {
    /// Notes what has become of the queue of a lock.
    pub(super) fn update(&mut self, key: &Rc<[u8]>, before: Option<Extent>, after: Option<Extent>) {
        if before == after {
            return;
        }
        if let Some(Extent { len, since }) = before {
            self.waiters -= len;
            self.longest.remove(&(Reverse(len), Rc::clone(key)));
            self.oldest.remove(&(since, Rc::clone(key)));
        }
        if let Some(Extent { len, since }) = after {
            self.waiters += len;
            self.longest.insert((Reverse(len), Rc::clone(key)));
            self.oldest.insert((since, Rc::clone(key)));
        }
    }
}

impl Node {
    /// How many requests wait.
    pub fn waiters(&self) -> usize {
        self.contention.waiters
    }

    /// The requests that wait for a lock, the first one first.
    pub fn queue_of(&self, key: &[u8]) -> impl Iterator<Item = Queued<'_>> {
        let memory = self.locks.get(key).into_iter();
        memory.flat_map(|memory| memory.queue.requests())
    }

    /// How many requests wait for a lock.
    pub fn waiting_for(&self, key: &[u8]) -> usize {
        let extent = self.locks.get(key).and_then(|memory| memory.queue.extent());
        extent.map_or(0, |extent| extent.len)
    }

    /// The locks that are waited for, and by how many requests: the longest queue first, and then by key.
    pub fn contended(&self) -> impl ExactSizeIterator<Item = (&Rc<[u8]>, usize)> {
        let longest = self.contention.longest.iter();
        longest.map(|(Reverse(len), key)| (key, *len))
    }

    /// When the oldest request came that waits for a key which is not exempt.
    pub fn oldest(&self, is_exempt: impl Fn(&[u8]) -> bool) -> Option<Token> {
        let mut oldest = self.contention.oldest.iter();
        oldest.find_map(|(since, key)| (!is_exempt(key)).then_some(*since))
    }
}
