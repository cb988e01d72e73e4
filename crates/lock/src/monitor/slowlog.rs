//! The entries of `LOCK.SLOWLOG`.
//!
//! Each kind of event has its own ring buffer, because one long hold can cause thousands of long waits. In a single
//! buffer, those waits would evict the entry for the hold that caused them.

use crate::name::{Lock, LockName};
use crate::record::OwnerBuf;
use crate::time::{Now, UnixMillis};
use crate::token::Token;
use std::collections::{BTreeMap, VecDeque};
use std::iter;

/// The maximum length of a logged key, which bounds the log's memory. Events on longer keys are skipped, because a
/// truncated key could not be checked against the reader's ACL.
const MAX_KEY_LEN: usize = 1_024;

/// The kind of a slow log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A long hold was released.
    Hold,
    /// A long wait ended with a grant.
    Wait,
    /// A long wait ended without a grant.
    Timeout,
    /// A lease expired while a request waited.
    Expired,
    /// A request would have closed a cycle of waits.
    Deadlock,
}

/// One event. Fields that do not apply to it, or are unknown, are `None`.
#[derive(Debug)]
pub struct Entry {
    pub id: u64,
    pub time: UnixMillis,
    pub event: Event,
    pub lock: LockName,
    pub owner: Option<OwnerBuf>,
    pub token: Option<Token>,
    pub duration_ms: Option<u64>,
    /// The lock's holder when `owner` requested it.
    pub holder_at_request: Option<OwnerBuf>,
}

/// A bounded log of recent events, with one ring buffer per kind.
#[derive(Debug, Default)]
pub struct SlowLog {
    /// The entries of each kind of event, newest first.
    entries_by_kind: BTreeMap<Event, VecDeque<Entry>>,
    max_len_per_kind: usize,
    last_id: u64,
}

impl SlowLog {
    /// Sets how many entries of each kind are kept, and drops older ones.
    pub fn set_max_len_per_kind(&mut self, max_len: usize) {
        self.max_len_per_kind = max_len;
        for ring in self.entries_by_kind.values_mut() {
            ring.truncate(max_len);
            ring.shrink_to(max_len);
        }
    }

    /// Adds an entry for the caller to fill in. `None` if the log is off, or the key is too long.
    #[cold]
    pub(super) fn add(&mut self, event: Event, lock: Lock<'_>, now: Now) -> Option<&mut Entry> {
        if self.max_len_per_kind == 0 || lock.key.len() > MAX_KEY_LEN {
            return None;
        }
        self.last_id += 1;
        let ring = self.entries_by_kind.entry(event).or_default();
        ring.truncate(self.max_len_per_kind - 1);
        ring.push_front(Entry {
            id: self.last_id,
            time: now.wall.as_millis(),
            event,
            lock: lock.into(),
            owner: None,
            token: None,
            duration_ms: None,
            holder_at_request: None,
        });
        ring.front_mut()
    }

    /// All entries, newest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        let mut rings: Vec<_> = self.entries_by_kind.values().map(VecDeque::iter).collect();
        iter::from_fn(move || {
            let newest = rings
                .iter_mut()
                .max_by_key(|ring| (*ring).clone().next().map(|entry| entry.id));
            newest?.next()
        })
    }
}
