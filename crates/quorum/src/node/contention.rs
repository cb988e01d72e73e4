//! Who waits for the locks of a quorum, as operators are told. No vote depends on it.
//!
//! A place begins with the time at which its request came. So a wait goes on counting when the request loses its place
//! and asks again, or when this node restarts.

use super::queue::Extent;
use lock::fence::Token;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

/// All queues that are not empty, in the orders in which operators ask for them.
#[derive(Debug, Default)]
pub(super) struct Contention {
    pub(super) waiters: usize,
    pub(super) longest: BTreeSet<(Reverse<usize>, Rc<[u8]>)>,
    pub(super) oldest: BTreeSet<(Token, Rc<[u8]>)>,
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
