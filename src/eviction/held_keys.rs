//! The keys of held locks, which a sweep marks as just used, so that an LRU or LFU policy evicts others.
//!
//! The journal's table would not do: a server that syncs every write has none.

use foldhash::quality::RandomState;
use lock::name::{Lock, LockName};
use lock::sweep::{Pace, Swept};
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Bound::{Excluded, Unbounded};

#[derive(Default)]
pub(crate) struct HeldKeys {
    /// By a hash, so that a look-up copies no key. A tree, because a large hash table stalls the server when it grows.
    names: BTreeMap<u64, LockName>,
    hasher: RandomState,
    pace: Pace,
    last_swept: Option<u64>,
}

impl HeldKeys {
    fn hash(&self, lock: Lock<'_>) -> u64 {
        self.hasher.hash_one((lock.db, lock.key))
    }

    pub(crate) fn insert(&mut self, lock: Lock<'_>) {
        self.names.entry(self.hash(lock)).or_insert_with(|| {
            self.pace.on_added();
            lock.into()
        });
    }

    pub(crate) fn remove(&mut self, lock: Lock<'_>) {
        if self.names.remove(&self.hash(lock)).is_some() {
            self.pace.on_released();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub(super) fn is_sweep_due(&self) -> bool {
        self.pace.is_due()
    }

    /// Goes on through the keys for one turn, and forgets those for which `keep` returns false.
    pub(super) fn sweep(&mut self, is_cron: bool, mut keep: impl FnMut(Lock<'_>) -> bool) {
        self.pace.take_turn(self.names.len(), is_cron, || {
            let later = (self.last_swept.map_or(Unbounded, Excluded), Unbounded);
            let next = self.names.range(later).next();
            self.last_swept = next.map(|(hash, _)| *hash);
            let (&hash, name) = next?;
            if keep(name.as_lock()) {
                return Some(Swept::Kept { cost: 1 });
            }
            self.names.remove(&hash);
            Some(Swept::Removed)
        });
    }
}
