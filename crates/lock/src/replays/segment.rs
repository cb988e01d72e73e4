//! A segment of the replay cache: the entries from one time interval, indexed by request and by hold.
//!
//! A segment is allocated once and dropped whole, so it never rehashes and its size is known.
//!
//! The indexes of a large segment fit no CPU cache. So the newest entries are searched one by one, which is where the
//! release of a short hold finds its acquire. They are then indexed in a batch, whose cache misses overlap.

use super::filter::BloomFilter;
use crate::time::MonotonicMillis;
use hashbrown::HashTable;

/// The outcome of a remembered request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    Granted,
    /// An acquire that was granted, and has since been released.
    Released,
    /// An acquire that its client withdrew. Also serves as the tombstone that `forget_acquire` adds.
    GaveUp,
    /// A release. The entry's value encodes its reply.
    Replied,
}

/// A remembered request and its result, in 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The request's hash (fingerprint). A `Released` entry whose acquire is unknown uses the hold's hash instead.
    pub(super) fingerprint: u64,
    /// The entry's value in the high bits, and its `EntryKind` in the low `KIND_BITS` bits.
    packed: u64,
}

/// The number of low bits of `Entry::packed` that store the [`EntryKind`].
pub(super) const KIND_BITS: u32 = 2;

impl Entry {
    pub(super) fn new(request: u64, kind: EntryKind, value: u64) -> Self {
        let packed = value << KIND_BITS | kind as u64;
        Self {
            fingerprint: request,
            packed,
        }
    }

    pub(super) fn kind(self) -> EntryKind {
        match self.packed % (1 << KIND_BITS) {
            0 => EntryKind::Granted,
            1 => EntryKind::Released,
            2 => EntryKind::GaveUp,
            _ => EntryKind::Replied,
        }
    }

    /// The request's result, such as a token, combined by XOR with the hash of its lock and owner. For a grant,
    /// this value is also the key in the `hold_index` index.
    pub(super) fn value(self) -> u64 {
        self.packed >> KIND_BITS
    }

    fn is_of_hold(self) -> bool {
        matches!(self.kind(), EntryKind::Granted | EntryKind::Released)
    }
}

/// How many entries are indexed at once. At least as many newer ones stay unindexed.
const BATCH: usize = 64;

/// The number of entries that a [`Position`] can address.
pub(super) const POSITIONS: usize = 1 << (8 * size_of::<Position>());

/// An entry's index in its segment, stored in three bytes.
#[derive(Clone, Copy, Debug)]
struct Position([u8; 3]);

impl Position {
    fn new(position: usize) -> Option<Self> {
        match u32::try_from(position).ok()?.to_le_bytes() {
            [low, middle, high, 0] => Some(Self([low, middle, high])),
            _ => None,
        }
    }

    fn get(self) -> usize {
        let [low, middle, high] = self.0;
        u32::from_le_bytes([low, middle, high, 0]) as usize
    }
}

/// A hash index from a fingerprint to the position of its entry.
#[derive(Debug)]
struct Index(HashTable<Position>);

impl Index {
    fn find(&self, entries: &[Entry], key: u64, key_of: impl Fn(Entry) -> u64) -> Option<usize> {
        let is_match = |at: &Position| {
            entries
                .get(at.get())
                .is_some_and(|entry| key_of(*entry) == key)
        };
        self.0.find(spread_bits(key), is_match).map(|at| at.get())
    }

    /// Indexes the entry at `position`, replacing any earlier entry with the same key.
    fn insert(&mut self, entries: &[Entry], position: Position, key_of: impl Fn(Entry) -> u64) {
        let key_at = |at: &Position| entries.get(at.get()).map_or(0, |entry| key_of(*entry));
        let key = key_at(&position);
        self.0
            .entry(
                spread_bits(key),
                |at| key_at(at) == key,
                |at| spread_bits(key_at(at)),
            )
            .insert(position);
    }
}

/// Turns an index key into a hash, by spreading its low bits into the high ones. The keys for the holds of one lock and
/// owner differ only in their low bits. The hash table also compares the high bits, so unmixed keys would cause many
/// false matches.
fn spread_bits(key: u64) -> u64 {
    key.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The bytes that a segment uses per hash table slot. The terms are: 7/8 of an `Entry`, since only 7/8 of the slots are
/// filled; a `Position` and a control byte in each of the two indexes; and one byte of the Bloom filter.
pub(super) const SLOT_BYTES: usize =
    size_of::<Entry>() * 7 / 8 + 2 * (size_of::<Position>() + 1) + 1;

/// A fixed-capacity list of entries, with its indexes.
#[derive(Debug)]
pub(super) struct Segment {
    entries: Vec<Entry>,
    filter: BloomFilter,
    request_index: Index,
    hold_index: Index,
    /// How many of the entries, from the oldest on, are in the indexes.
    indexed: usize,
    pub(super) bytes: usize,
    pub(super) first_write: MonotonicMillis,
    pub(super) last_write: MonotonicMillis,
}

impl Segment {
    /// Creates an empty segment. `slots` is the size of its hash tables, and must be a power of two no greater than
    /// [`POSITIONS`].
    pub(super) fn new(slots: usize, now: MonotonicMillis) -> Self {
        let capacity = slots / 8 * 7;
        Self {
            entries: Vec::with_capacity(capacity),
            filter: BloomFilter::new(slots),
            request_index: Index(HashTable::with_capacity(capacity)),
            hold_index: Index(HashTable::with_capacity(capacity)),
            indexed: 0,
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

    /// Whether this segment may have an entry for the request, according to its Bloom filter. There are no false
    /// negatives.
    pub(super) fn may_contain_request(&self, request: u64) -> bool {
        self.filter.may_contain(request)
    }

    /// The latest entry of a request.
    pub(super) fn find_by_request(&self, request: u64) -> Option<Entry> {
        if !self.may_contain_request(request) {
            return None;
        }
        let position = self
            .find_unindexed(|entry| entry.fingerprint == request)
            .or_else(|| (self.request_index).find(&self.entries, request, |it| it.fingerprint))?;
        self.entries.get(position).copied()
    }

    /// The latest entry for `hold`, which is a fingerprint of a lock, an owner and a token.
    pub(super) fn find_by_hold(&self, hold: u64) -> Option<Entry> {
        self.entries.get(self.position_of_hold(hold)?).copied()
    }

    fn position_of_hold(&self, hold: u64) -> Option<usize> {
        // The two kinds of a hold differ only in their lowest bit, so one comparison finds both.
        let released = Entry::new(0, EntryKind::Released, hold).packed;
        self.find_unindexed(|entry| entry.packed | 1 == released)
            .or_else(|| self.hold_index.find(&self.entries, hold, Entry::value))
    }

    fn find_unindexed(&self, is_match: impl FnMut(&Entry) -> bool) -> Option<usize> {
        let unindexed = self.entries.get(self.indexed..)?;
        Some(self.indexed + unindexed.iter().rposition(is_match)?)
    }

    /// Marks a hold as released. Returns false if this segment has no entry for it.
    pub(super) fn mark_released(&mut self, hold: u64) -> bool {
        let position = self.position_of_hold(hold);
        let Some(entry) = position.and_then(|at| self.entries.get_mut(at)) else {
            return false;
        };
        *entry = Entry::new(entry.fingerprint, EntryKind::Released, hold);
        true
    }

    /// Adds `entry`, unless it equals the latest entry for its request. The segment must not be full.
    pub(super) fn push_unless_duplicate(&mut self, entry: Entry) {
        if self.find_by_request(entry.fingerprint) != Some(entry) {
            self.entries.push(entry);
            self.filter.insert(entry.fingerprint);
            if self.len() == self.indexed + 2 * BATCH {
                self.index_up_to(self.indexed + BATCH);
            }
        }
    }

    /// Call it when the segment takes no more entries, so that lookups need not search its newest ones.
    pub(super) fn close(&mut self) {
        self.index_up_to(self.len());
    }

    fn index_up_to(&mut self, end: usize) {
        let entries = &self.entries;
        for position in (self.indexed..end).filter_map(Position::new) {
            (self.request_index).insert(entries, position, |entry| entry.fingerprint);
            if (entries.get(position.get())).is_some_and(|entry| entry.is_of_hold()) {
                self.hold_index.insert(entries, position, Entry::value);
            }
        }
        self.indexed = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_with_over_65536_entries_finds_each_one() {
        let mut segment = Segment::new(1 << 17, MonotonicMillis(0));
        let entry = |number: u64| Entry::new(spread_bits(number), EntryKind::Granted, number);
        let count = 1 << 16 | 1 << 8;
        (0..count).for_each(|number| segment.push_unless_duplicate(entry(number)));
        for number in 0..count {
            assert_eq!(
                segment.find_by_request(spread_bits(number)),
                Some(entry(number))
            );
            assert_eq!(segment.find_by_hold(number), Some(entry(number)));
        }
    }

    #[test]
    fn latest_entry_is_found_before_and_after_it_is_indexed() {
        let (request, hold) = (u64::MAX, 1 << 40);
        for gap in [0, BATCH - 1, BATCH, 2 * BATCH - 1, 2 * BATCH] {
            let mut segment = Segment::new(1 << 10, MonotonicMillis(0));
            let mut others = (1..).map(|it| Entry::new(spread_bits(it), EntryKind::Granted, it));
            for (kind, of_hold) in [
                (EntryKind::Granted, EntryKind::Granted),
                (EntryKind::Released, EntryKind::Released),
                // Its value names no hold, although it equals one.
                (EntryKind::GaveUp, EntryKind::Released),
            ] {
                segment.push_unless_duplicate(Entry::new(request, kind, hold));
                for other in others.by_ref().take(gap + 1) {
                    segment.push_unless_duplicate(other);
                    let found = [segment.find_by_request(request), segment.find_by_hold(hold)];
                    assert_eq!(
                        found.map(|it| it.map(Entry::kind)),
                        [Some(kind), Some(of_hold)]
                    );
                }
            }
            segment.close();
            let found = segment.find_by_request(request).map(Entry::kind);
            assert_eq!(found, Some(EntryKind::GaveUp));
        }
    }
}
