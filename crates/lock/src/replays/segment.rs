//! The entries of a few seconds, found by request or by hold.
//!
//! A segment is allocated once and dropped whole, so it never rehashes and its size is known.

use crate::time::SteadyMillis;
use hashbrown::HashTable;

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Granted,
    /// It was granted, and the hold has been released.
    Released,
    GaveUp,
    /// It was a release.
    Replied,
}

/// One request and its hold, in 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The fingerprint of the request.
    pub(super) request: u64,
    /// The value, with the kind in the lowest bits.
    packed: u64,
}

/// How many bits the value of an entry lacks to 64.
pub(super) const KIND_BITS: u32 = 2;

impl Entry {
    pub(super) fn new(request: u64, kind: Kind, value: u64) -> Self {
        let packed = value << KIND_BITS | kind as u64;
        Self { request, packed }
    }

    pub(super) fn kind(self) -> Kind {
        match self.packed % (1 << KIND_BITS) {
            0 => Kind::Granted,
            1 => Kind::Released,
            2 => Kind::GaveUp,
            _ => Kind::Replied,
        }
    }

    /// For a grant, the fingerprint of its hold.
    pub(super) fn value(self) -> u64 {
        self.packed >> KIND_BITS
    }
}

/// The positions of entries by one of their fingerprints.
#[derive(Debug)]
struct Index(HashTable<u32>);

impl Index {
    fn find(&self, entries: &[Entry], key: u64, key_of: impl Fn(Entry) -> u64) -> Option<usize> {
        let is_match = |at: &u32| {
            entries
                .get(*at as usize)
                .is_some_and(|entry| key_of(*entry) == key)
        };
        self.0.find(spread(key), is_match).map(|at| *at as usize)
    }

    /// Makes the entry at this position the one that its key finds.
    fn point_to(&mut self, entries: &[Entry], position: u32, key_of: impl Fn(Entry) -> u64) {
        let key_at = |at: &u32| entries.get(*at as usize).map_or(0, |entry| key_of(*entry));
        let key = key_at(&position);
        self.0
            .entry(spread(key), |at| key_at(at) == key, |at| spread(key_at(at)))
            .insert(position);
    }
}

/// The holds of one lock and owner differ in their low bits only, and the table needs the high ones too.
fn spread(key: u64) -> u64 {
    key.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The bytes for each slot: an entry in seven of eight, and a position and a control byte in each index.
pub(super) const SLOT_BYTES: usize = size_of::<Entry>() * 7 / 8 + 2 * (size_of::<u32>() + 1);

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Segment {
    entries: Vec<Entry>,
    requests: Index,
    holds: Index,
    pub(super) bytes: usize,
    pub(super) first_write: SteadyMillis,
    pub(super) last_write: SteadyMillis,
}

impl Segment {
    /// `slots` is a power of two.
    pub(super) fn new(slots: usize, now: SteadyMillis) -> Self {
        let capacity = slots / 8 * 7;
        Self {
            entries: Vec::with_capacity(capacity),
            requests: Index(HashTable::with_capacity(capacity)),
            holds: Index(HashTable::with_capacity(capacity)),
            bytes: slots * SLOT_BYTES,
            first_write: now,
            last_write: now,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() == self.entries.capacity()
    }

    /// The latest entry of a request.
    pub(super) fn by_request(&self, request: u64) -> Option<Entry> {
        let position = self
            .requests
            .find(&self.entries, request, |entry| entry.request)?;
        self.entries.get(position).copied()
    }

    /// The latest entry of a hold.
    pub(super) fn by_hold(&self, hold: u64) -> Option<Entry> {
        let position = self.holds.find(&self.entries, hold, Entry::value)?;
        self.entries.get(position).copied()
    }

    /// Marks a hold as released. False if it has no entry here.
    pub(super) fn release(&mut self, hold: u64) -> bool {
        let position = self.holds.find(&self.entries, hold, Entry::value);
        let Some(entry) = position.and_then(|at| self.entries.get_mut(at)) else {
            return false;
        };
        *entry = Entry::new(entry.request, Kind::Released, hold);
        true
    }

    /// Adds an entry to a segment that is not full, unless it is there already.
    pub(super) fn push(&mut self, entry: Entry) {
        if self.by_request(entry.request) != Some(entry)
            && let Ok(position) = u32::try_from(self.entries.len())
        {
            self.entries.push(entry);
            self.requests
                .point_to(&self.entries, position, |entry| entry.request);
            if matches!(entry.kind(), Kind::Granted | Kind::Released) {
                self.holds.point_to(&self.entries, position, Entry::value);
            }
        }
    }
}
