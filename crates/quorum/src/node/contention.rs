//! Statistics on a node's queues, for monitoring. No vote depends on them.
//!
//! Waiting times are measured from a request's arrival at its coordinator, which sends that time with every retry. So
//! they are not reset if the request drops out of the queue and rejoins, or if this node restarts.

use super::queue::Extent;
use lock::token::Token;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Indexes of the non-empty queues, by length and by age.
#[derive(Debug, Default)]
pub(super) struct Contention {
    pub(super) waiters: usize,
    pub(super) longest: BTreeSet<(Reverse<usize>, Rc<[u8]>)>,
    pub(super) oldest: BTreeSet<(Token, Rc<[u8]>)>,
}

impl Contention {
    /// Updates the indexes after a lock's queue has changed.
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
