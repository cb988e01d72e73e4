//! Remembers the results of recent requests, so that retries are idempotent.
//!
//! Client libraries resend a command when its reply does not arrive. It must not take effect twice: a second release
//! would release an outer hold, and a second acquire would retake a released lock. So grants, withdrawals and releases
//! with a `REQID` are remembered for `KEPT_MS`. A release with `TOKEN` is remembered too, if it ended the owner's last
//! hold.
//!
//! Entries have a fixed size, because they store randomly seeded hashes (fingerprints) instead of names. To save space,
//! the end of a hold is recorded in its acquire's entry where possible. A lookup finds a wrong entry only if two
//! fingerprints collide, and each has at least 62 bits.
//!
//! Entries are grouped by age into segments. At the memory limit the oldest segment is dropped early, which lowers
//! [`ReplayCache::window_ms`].

mod filter;
mod segment;

use super::name::Lock;
use super::record::{Owner, RequestId};
use super::rules::ReleaseOrRenewResult;
use super::time::MonotonicMillis;
use super::token::Token;
use foldhash::quality::RandomState;
use segment::{Entry, EntryKind, KIND_BITS, SLOT_BYTES, Segment};
use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash};

/// The minimum time for which a request is remembered, if memory allows.
pub(crate) const KEPT_MS: u64 = 30_000;

/// The age at which a segment stops taking new entries, even if it is not full.
const SEGMENT_MS: u64 = 10_000;

/// One segment may use at most `1 / MIN_SEGMENTS` of the memory limit. Smaller segments would slow lookups, which visit
/// them all. With larger ones, dropping a segment would forget more requests at once.
const MIN_SEGMENTS: usize = 8;

/// The minimum and maximum number of hash table slots in a segment. Allocating the largest segment takes about a
/// millisecond.
const MIN_SLOTS: usize = 1 << 8;
const MAX_SLOTS: usize = 1 << 19;
const _: () = assert!(MAX_SLOTS <= segment::POSITIONS);

/// The lower bound on `ReplayCache::max_bytes`. A smaller limit is treated as this value.
const MIN_BYTES: usize = 64 << 10;

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordedResult {
    /// An acquire was granted under this token.
    Acquire(Token),
    /// The reply to a release.
    Release(ReleaseOrRenewResult),
    /// The acquire was withdrawn, or its lock has been released.
    End,
}

/// Identifies a remembered request among those with the same lock and owner.
#[derive(Clone, Copy, Hash)]
pub(crate) enum RequestKey<'a> {
    Acquire(RequestId<'a>),
    Release(RequestId<'a>),
    /// Marks that the hold with this token was released by a request with both `TOKEN` and `REQID`.
    ReleaseWithId(Token),
}

/// A cache of recent results, bounded by age and memory.
#[derive(Debug, Default)]
pub struct ReplayCache {
    /// The memory limit. A value below `MIN_BYTES` is treated as `MIN_BYTES`.
    pub max_bytes: usize,
    hasher: RandomState,
    /// The remembered requests, grouped by age, with the newest segment first.
    segments: VecDeque<Segment>,
    /// The time of the newest entry that was dropped.
    newest_dropped_at: Option<MonotonicMillis>,
}

impl ReplayCache {
    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// How far back, in milliseconds, all requests are still remembered. At most `KEPT_MS`.
    pub fn window_ms(&self, now: MonotonicMillis) -> u64 {
        self.newest_dropped_at
            .map_or(KEPT_MS, |at| now.0.saturating_sub(at.0).min(KEPT_MS))
    }

    /// The recorded result of an earlier acquire with the same request id, or `RecordedResult::End` if its hold is
    /// known to have been released since.
    pub(crate) fn find_acquire(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
    ) -> Option<RecordedResult> {
        match self.find(lock, owner, RequestKey::Acquire(request))? {
            RecordedResult::Acquire(token) if self.was_hold_released(lock, owner, token) => {
                Some(RecordedResult::End)
            }
            recorded => Some(recorded),
        }
    }

    /// Whether the cache remembers that `owner` has released the hold with this token.
    pub(crate) fn was_hold_released(&self, lock: Lock<'_>, owner: Owner<'_>, token: Token) -> bool {
        self.find_by_hold(self.lock_and_owner_hash(lock, owner) ^ token.get())
            .is_some_and(|entry| entry.kind() == EntryKind::Released)
    }

    /// Whether the hold with this token is known to have been released by a request that did not give both `TOKEN` and
    /// `REQID`. Only then may a later release without a `REQID` count as a retry, and succeed again.
    ///
    /// Releases with both options are excluded because an operator's forced release has that form. When the real holder
    /// releases later, its request must not be mistaken for a retry. It must fail, so that the holder learns that it
    /// lost the lock.
    pub(crate) fn was_released_without_id(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Token,
    ) -> bool {
        self.was_hold_released(lock, owner, token)
            && self
                .find(lock, owner, RequestKey::ReleaseWithId(token))
                .is_none()
    }

    /// Looks up the remembered result of a request.
    pub(crate) fn find(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        subject: RequestKey<'_>,
    ) -> Option<RecordedResult> {
        let salt = self.lock_and_owner_hash(lock, owner);
        let request = self.hasher.hash_one((salt, subject));
        // Use `count` instead of `any`: without an early exit there is no branch to mispredict, so the CPU can load the
        // Bloom filters of all segments in parallel.
        let candidates = self
            .segments
            .iter()
            .filter(|segment| segment.may_contain_request(request));
        if candidates.count() == 0 {
            return None;
        }
        let entry = self
            .segments
            .iter()
            .find_map(|segment| segment.find_by_request(request))?;
        // Values are stored combined with `salt` by XOR. If a hash collision found the entry of another lock or owner,
        // decoding it with this salt almost always gives an invalid value, which is rejected below.
        let value = entry.value() ^ salt;
        match entry.kind() {
            EntryKind::Granted | EntryKind::Released => {
                Token::new(value).map(RecordedResult::Acquire)
            }
            EntryKind::GaveUp => (value == 0).then_some(RecordedResult::End),
            EntryKind::Replied => [
                ReleaseOrRenewResult::Applied,
                ReleaseOrRenewResult::NotYours,
                ReleaseOrRenewResult::NoLock,
            ]
            .into_iter()
            .find(|done| encode_hold_update(*done) == value)
            .map(RecordedResult::Release),
        }
    }

    /// Remembers the result of a request.
    pub(crate) fn remember(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        subject: RequestKey<'_>,
        recorded: RecordedResult,
        now: MonotonicMillis,
    ) {
        let salt = self.lock_and_owner_hash(lock, owner);
        let (kind, value) = match recorded {
            RecordedResult::Acquire(token) => (EntryKind::Granted, token.get()),
            RecordedResult::Release(done) => (EntryKind::Replied, encode_hold_update(done)),
            RecordedResult::End => (EntryKind::GaveUp, 0),
        };
        let request = self.hasher.hash_one((salt, subject));
        self.push(Entry::new(request, kind, value ^ salt), now);
    }

    /// Hides the result of an acquire from later lookups.
    pub(crate) fn forget_acquire(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        id: RequestId<'_>,
        now: MonotonicMillis,
    ) {
        let salt = self.lock_and_owner_hash(lock, owner);
        let request = self.hasher.hash_one((salt, RequestKey::Acquire(id)));
        // A segment cannot remove an entry, so add a tombstone. `find` returns `None` for a `GaveUp` entry with a
        // nonzero value.
        self.push(Entry::new(request, EntryKind::GaveUp, 1 ^ salt), now);
    }

    /// Remembers that `owner` has released the hold with this token.
    pub(crate) fn remember_released(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Token,
        now: MonotonicMillis,
    ) {
        let hold = self.lock_and_owner_hash(lock, owner) ^ token.get();
        if self
            .writable_segment(now)
            .is_some_and(|segment| segment.mark_released(hold))
        {
            return;
        }
        // The current segment has no entry for this hold, so add one. If an older segment has the acquire's entry, copy
        // its request fingerprint, so that retries of the acquire are still recognised after that segment expires.
        let request = self
            .find_by_hold(hold)
            .map_or(hold, |entry| entry.fingerprint);
        self.push(Entry::new(request, EntryKind::Released, hold), now);
    }

    /// Frees memory that is no longer needed, or over the limit. Call it from time to time.
    pub(crate) fn reclaim_memory(&mut self, now: MonotonicMillis) {
        self.make_room(0, now);
    }

    /// A 62-bit fingerprint of a lock and an owner. Stored values are combined with it by XOR.
    fn lock_and_owner_hash(&self, lock: Lock<'_>, owner: Owner<'_>) -> u64 {
        self.hasher.hash_one((lock.db, lock.key, owner.bytes())) >> KIND_BITS
    }

    fn find_by_hold(&self, hold: u64) -> Option<Entry> {
        self.segments
            .iter()
            .find_map(|segment| segment.find_by_hold(hold))
    }

    fn push(&mut self, entry: Entry, now: MonotonicMillis) {
        if let Some(segment) = self.writable_segment(now) {
            segment.push_unless_duplicate(entry);
        }
    }

    /// Returns the segment to write to. Starts a new one if needed, sized by the previous segment's traffic.
    fn writable_segment(&mut self, now: MonotonicMillis) -> Option<&mut Segment> {
        let wanted = match self.segments.front() {
            None => Some(0),
            Some(last) if last.is_full() => Some(last.len() * 4),
            Some(last) => {
                (now.0.saturating_sub(last.first_write.0) >= SEGMENT_MS).then(|| last.len() * 4 / 3)
            }
        };
        if let Some(wanted) = wanted {
            let allowed = 1 << (self.byte_limit() / MIN_SEGMENTS / SLOT_BYTES).ilog2();
            let slots = wanted
                .next_power_of_two()
                .min(allowed)
                .clamp(MIN_SLOTS, MAX_SLOTS);
            self.make_room(slots * SLOT_BYTES, now);
            if let Some(last) = self.segments.front_mut() {
                last.close();
            }
            self.segments.push_front(Segment::new(slots, now));
        }
        let segment = self.segments.front_mut()?;
        segment.last_write = now;
        Some(segment)
    }

    fn make_room(&mut self, bytes: usize, now: MonotonicMillis) {
        while let Some(oldest) = self.segments.back()
            && (now.0.saturating_sub(oldest.last_write.0) > KEPT_MS
                || self.bytes() + bytes > self.byte_limit())
        {
            self.newest_dropped_at = Some(oldest.last_write);
            self.segments.pop_back();
        }
    }

    fn byte_limit(&self) -> usize {
        self.max_bytes.max(MIN_BYTES)
    }
}

fn encode_hold_update(done: ReleaseOrRenewResult) -> u64 {
    (done as i8).cast_unsigned().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: Lock<'_> = Lock { db: 0, key: b"k" };

    fn owner() -> Owner<'static> {
        Owner::new(b"o").expect("in range")
    }

    fn id(bytes: &[u8]) -> RequestId<'_> {
        RequestId::new(bytes).expect("in range")
    }

    fn token(value: u64) -> Token {
        Token::new(value).expect("in range")
    }

    #[test]
    fn acquire_is_recorded_as_ended_once_its_hold_ends() {
        let mut replays = ReplayCache::default();
        let now = MonotonicMillis(1_000);
        let recorded = RecordedResult::Acquire(token(7));
        replays.remember(LOCK, owner(), RequestKey::Acquire(id(b"r")), recorded, now);
        assert_eq!(
            replays.find_acquire(LOCK, owner(), id(b"r")),
            Some(recorded)
        );
        assert_eq!(replays.find_acquire(LOCK, owner(), id(b"s")), None);
        let release = RequestKey::Release(id(b"r"));
        assert_eq!(replays.find(LOCK, owner(), release), None);
        let elsewhere = Lock { db: 1, ..LOCK };
        assert_eq!(replays.find_acquire(elsewhere, owner(), id(b"r")), None);
        replays.remember_released(LOCK, owner(), token(7), now);
        assert!(replays.was_hold_released(LOCK, owner(), token(7)));
        assert!(!replays.was_hold_released(LOCK, owner(), token(8)));
        assert_eq!(
            replays.find_acquire(LOCK, owner(), id(b"r")),
            Some(RecordedResult::End)
        );
    }

    #[test]
    fn request_is_remembered_for_30_seconds_and_freed_later() {
        let mut replays = ReplayCache::default();
        for number in 0..200_u64 {
            let now = MonotonicMillis(number * 1_000);
            let recorded = RecordedResult::Release(ReleaseOrRenewResult::Applied);
            let bytes = number.to_be_bytes();
            let release = RequestKey::Release(id(&bytes));
            replays.remember(LOCK, owner(), release, recorded, now);
            for recent in number.saturating_sub(30)..=number {
                let bytes = recent.to_be_bytes();
                let release = RequestKey::Release(id(&bytes));
                let found = replays.find(LOCK, owner(), release);
                assert_eq!(found, Some(recorded), "{recent} at {number}");
            }
        }
        assert!(replays.bytes() > 0);
        replays.reclaim_memory(MonotonicMillis(1_000_000));
        assert_eq!(replays.bytes(), 0);
    }

    #[test]
    fn cache_forgets_the_oldest_requests_to_stay_within_max_bytes() {
        const LOCKS: u64 = 40_000;
        let mut replays = ReplayCache {
            max_bytes: 256 << 10,
            ..ReplayCache::default()
        };
        for number in 1..=LOCKS {
            let (bytes, now) = (number.to_be_bytes(), MonotonicMillis(number));
            let recorded = RecordedResult::Acquire(token(number));
            replays.remember(
                LOCK,
                owner(),
                RequestKey::Acquire(id(&bytes)),
                recorded,
                now,
            );
            replays.remember_released(LOCK, owner(), token(number), now);
            assert!(replays.bytes() <= replays.max_bytes);
        }
        // The loop acquired and released one lock per millisecond, so `window`, in milliseconds, is also the number of
        // locks still remembered. The lower bound checks that each takes at most 36 bytes of the 256 KiB limit.
        let window = replays.window_ms(MonotonicMillis(LOCKS));
        assert!(((256 << 10) / 36..KEPT_MS).contains(&window), "{window}");
        let copy = |number: u64| replays.find_acquire(LOCK, owner(), id(&number.to_be_bytes()));
        assert!(
            (LOCKS - window + 1..=LOCKS).all(|number| copy(number) == Some(RecordedResult::End))
        );
        assert_eq!(copy(LOCKS - window - 1), None);
    }

    #[test]
    fn acquire_is_remembered_for_30_seconds_after_its_release() {
        let mut replays = ReplayCache::default();
        let recorded = RecordedResult::Acquire(token(7));
        replays.remember(
            LOCK,
            owner(),
            RequestKey::Acquire(id(b"r")),
            recorded,
            MonotonicMillis(0),
        );
        replays.remember_released(LOCK, owner(), token(7), MonotonicMillis(20_000));
        replays.reclaim_memory(MonotonicMillis(50_000));
        assert_eq!(
            replays.find_acquire(LOCK, owner(), id(b"r")),
            Some(RecordedResult::End)
        );
    }
}
