//! The results of recent requests, for copies that arrive later.
//!
//! Client libraries resend a command when its answer does not arrive. It must not take effect
//! twice: a second release would end an outer hold, and a second acquire would take a lock that was
//! released. So the results of requests with a `REQID` are remembered for [`KEPT_MS`], and so is
//! the end of each hold.
//!
//! An acquire and its release share one entry of randomly seeded fingerprints, however long the names are. A false
//! match needs 73 equal bits for a request and 62 for a hold. Beyond the memory limit the oldest [`Segment`] is
//! dropped early, and [`Replays::window_ms`] says so.

mod filter;
mod segment;

use super::fence::Token;
use super::name::Lock;
use super::record::{Owner, RequestId};
use super::rules::Done;
use super::time::SteadyMillis;
use foldhash::quality::RandomState;
use segment::{Entry, KIND_BITS, Kind, SLOT_BYTES, Segment};
use std::collections::VecDeque;
use std::hash::{BuildHasher, Hash};

/// The least time for which a request is remembered, if memory allows.
pub(crate) const KEPT_MS: u64 = 30_000;

/// For how long a segment is written to.
const SEGMENT_MS: u64 = 10_000;

/// Into how many segments the memory is divided at least. A look-up reads all, and one is dropped at a time.
const MIN_SEGMENTS: usize = 8;

/// The slots of the smallest segment, and of the largest, whose allocation takes about a millisecond.
const MIN_SLOTS: usize = 1 << 8;
const MAX_SLOTS: usize = 1 << 19;
const _: () = assert!(MAX_SLOTS <= segment::POSITIONS);

/// The lowest memory limit, in bytes.
const MIN_BYTES: usize = 64 << 10;

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Did {
    /// An acquire was granted under this token.
    Acquire(Token),
    /// The answer to a release.
    Release(Done),
    /// The request is over: it gave up its place, or its hold has ended.
    End,
}

/// A request of an owner for a lock.
#[derive(Clone, Copy, Hash)]
pub(crate) enum Subject<'a> {
    Acquire(RequestId<'a>),
    Release(RequestId<'a>),
    /// The release that ended the hold under this token, if it named both the token and an id.
    ReleaseWithId(Token),
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Replays {
    /// The memory limit.
    pub max_bytes: usize,
    hasher: RandomState,
    /// The newest first.
    segments: VecDeque<Segment>,
    /// The time of the newest entry that was dropped.
    forgotten: Option<SteadyMillis>,
}

impl Replays {
    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// For how many milliseconds back all requests are remembered, up to the time that is promised.
    pub fn window_ms(&self, now: SteadyMillis) -> u64 {
        self.forgotten
            .map_or(KEPT_MS, |at| now.0.saturating_sub(at.0).min(KEPT_MS))
    }

    /// The result of an earlier copy of an acquire.
    pub(crate) fn acquire(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        request: RequestId<'_>,
    ) -> Option<Did> {
        match self.find(lock, owner, Subject::Acquire(request))? {
            Did::Acquire(token) if self.has_ended(lock, owner, token) => Some(Did::End),
            did => Some(did),
        }
    }

    /// Whether the owner has ended the hold under this token.
    pub(crate) fn has_ended(&self, lock: Lock<'_>, owner: Owner<'_>, token: Token) -> bool {
        self.by_hold(self.salt(lock, owner) ^ token.get())
            .is_some_and(|entry| entry.kind() == Kind::Released)
    }

    /// Whether a release without an id can be a copy of the one that ended this hold. A forced release has an id, so
    /// that the holder learns of its loss.
    pub(crate) fn was_released_without_id(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Token,
    ) -> bool {
        self.has_ended(lock, owner, token)
            && self
                .find(lock, owner, Subject::ReleaseWithId(token))
                .is_none()
    }

    /// What is remembered of a request.
    pub(crate) fn find(
        &self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        subject: Subject<'_>,
    ) -> Option<Did> {
        let salt = self.salt(lock, owner);
        let request = self.hasher.hash_one((salt, subject));
        // Counting has no branch to mispredict, so the processor reads all filters at once.
        let candidates = self
            .segments
            .iter()
            .filter(|segment| segment.may_have(request));
        if candidates.count() == 0 {
            return None;
        }
        let entry = self
            .segments
            .iter()
            .find_map(|segment| segment.by_request(request))?;
        // With the salt of another lock or owner, the value is out of range.
        let value = entry.value() ^ salt;
        match entry.kind() {
            Kind::Granted | Kind::Released => Token::new(value).map(Did::Acquire),
            Kind::GaveUp => (value == 0).then_some(Did::End),
            Kind::Replied => [Done::Yes, Done::NotYours, Done::NoLock]
                .into_iter()
                .find(|done| value_of(*done) == value)
                .map(Did::Release),
        }
    }

    /// Remembers the result of a request.
    pub(crate) fn note(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        subject: Subject<'_>,
        did: Did,
        now: SteadyMillis,
    ) {
        let salt = self.salt(lock, owner);
        let (kind, value) = match did {
            Did::Acquire(token) => (Kind::Granted, token.get()),
            Did::Release(done) => (Kind::Replied, value_of(done)),
            Did::End => (Kind::GaveUp, 0),
        };
        let request = self.hasher.hash_one((salt, subject));
        self.push(Entry::new(request, kind, value ^ salt), now);
    }

    /// Remembers that the owner has ended the hold under this token.
    pub(crate) fn note_ended(
        &mut self,
        lock: Lock<'_>,
        owner: Owner<'_>,
        token: Token,
        now: SteadyMillis,
    ) {
        let hold = self.salt(lock, owner) ^ token.get();
        if self
            .writable(now)
            .is_some_and(|segment| segment.release(hold))
        {
            return;
        }
        // The older entry will be dropped too soon, so this one names its request again.
        let request = self.by_hold(hold).map_or(hold, |entry| entry.request);
        self.push(Entry::new(request, Kind::Released, hold), now);
    }

    /// Frees memory that is no longer needed, or over the limit. Call it from time to time.
    pub(crate) fn give_back(&mut self, now: SteadyMillis) {
        self.make_room(0, now);
    }

    /// The fingerprint of a lock and an owner, as wide as the value of an entry.
    fn salt(&self, lock: Lock<'_>, owner: Owner<'_>) -> u64 {
        self.hasher.hash_one((lock.db, lock.key, owner.bytes())) >> KIND_BITS
    }

    fn by_hold(&self, hold: u64) -> Option<Entry> {
        self.segments
            .iter()
            .find_map(|segment| segment.by_hold(hold))
    }

    fn push(&mut self, entry: Entry, now: SteadyMillis) {
        if let Some(segment) = self.writable(now) {
            segment.push(entry);
        }
    }

    /// The segment to write to. A new one is sized by the traffic that the last one saw.
    fn writable(&mut self, now: SteadyMillis) -> Option<&mut Segment> {
        let wanted = match self.segments.front() {
            None => Some(0),
            Some(last) if last.is_full() => Some(last.len() * 4),
            Some(last) => {
                (now.0.saturating_sub(last.first_write.0) >= SEGMENT_MS).then(|| last.len() * 4 / 3)
            }
        };
        if let Some(wanted) = wanted {
            let allowed = 1 << (self.limit() / MIN_SEGMENTS / SLOT_BYTES).ilog2();
            let slots = wanted
                .next_power_of_two()
                .min(allowed)
                .clamp(MIN_SLOTS, MAX_SLOTS);
            self.make_room(slots * SLOT_BYTES, now);
            self.segments.push_front(Segment::new(slots, now));
        }
        let segment = self.segments.front_mut()?;
        segment.last_write = now;
        Some(segment)
    }

    fn make_room(&mut self, bytes: usize, now: SteadyMillis) {
        while let Some(oldest) = self.segments.back()
            && (now.0.saturating_sub(oldest.last_write.0) > KEPT_MS
                || self.bytes() + bytes > self.limit())
        {
            self.forgotten = Some(oldest.last_write);
            self.segments.pop_back();
        }
    }

    fn limit(&self) -> usize {
        self.max_bytes.max(MIN_BYTES)
    }
}

fn value_of(done: Done) -> u64 {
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
    fn an_acquire_is_over_with_its_hold() {
        let mut replays = Replays::default();
        let now = SteadyMillis(1_000);
        let did = Did::Acquire(token(7));
        replays.note(LOCK, owner(), Subject::Acquire(id(b"r")), did, now);
        assert_eq!(replays.acquire(LOCK, owner(), id(b"r")), Some(did));
        assert_eq!(replays.acquire(LOCK, owner(), id(b"s")), None);
        let release = Subject::Release(id(b"r"));
        assert_eq!(replays.find(LOCK, owner(), release), None);
        let elsewhere = Lock { db: 1, ..LOCK };
        assert_eq!(replays.acquire(elsewhere, owner(), id(b"r")), None);
        replays.note_ended(LOCK, owner(), token(7), now);
        assert!(replays.has_ended(LOCK, owner(), token(7)));
        assert!(!replays.has_ended(LOCK, owner(), token(8)));
        assert_eq!(replays.acquire(LOCK, owner(), id(b"r")), Some(Did::End));
    }

    #[test]
    fn a_request_is_remembered_for_its_time_and_not_for_ever() {
        let mut replays = Replays::default();
        for number in 0..200_u64 {
            let now = SteadyMillis(number * 1_000);
            let did = Did::Release(Done::Yes);
            let bytes = number.to_be_bytes();
            let release = Subject::Release(id(&bytes));
            replays.note(LOCK, owner(), release, did, now);
            for recent in number.saturating_sub(30)..=number {
                let bytes = recent.to_be_bytes();
                let release = Subject::Release(id(&bytes));
                let found = replays.find(LOCK, owner(), release);
                assert_eq!(found, Some(did), "{recent} at {number}");
            }
        }
        assert!(replays.bytes() > 0);
        replays.give_back(SteadyMillis(1_000_000));
        assert_eq!(replays.bytes(), 0);
    }

    #[test]
    fn the_memory_is_bounded() {
        const LOCKS: u64 = 40_000;
        let mut replays = Replays {
            max_bytes: 256 << 10,
            ..Replays::default()
        };
        for number in 1..=LOCKS {
            let (bytes, now) = (number.to_be_bytes(), SteadyMillis(number));
            let did = Did::Acquire(token(number));
            replays.note(LOCK, owner(), Subject::Acquire(id(&bytes)), did, now);
            replays.note_ended(LOCK, owner(), token(number), now);
            assert!(replays.bytes() <= replays.max_bytes);
        }
        // One lock a millisecond, at less than 36 bytes each.
        let window = replays.window_ms(SteadyMillis(LOCKS));
        assert!(((256 << 10) / 36..KEPT_MS).contains(&window), "{window}");
        let copy = |number: u64| replays.acquire(LOCK, owner(), id(&number.to_be_bytes()));
        assert!((LOCKS - window + 1..=LOCKS).all(|number| copy(number) == Some(Did::End)));
        assert_eq!(copy(LOCKS - window - 1), None);
    }

    #[test]
    fn an_acquire_is_remembered_from_its_release_on() {
        let mut replays = Replays::default();
        let did = Did::Acquire(token(7));
        replays.note(
            LOCK,
            owner(),
            Subject::Acquire(id(b"r")),
            did,
            SteadyMillis(0),
        );
        replays.note_ended(LOCK, owner(), token(7), SteadyMillis(20_000));
        replays.give_back(SteadyMillis(50_000));
        assert_eq!(replays.acquire(LOCK, owner(), id(b"r")), Some(Did::End));
    }
}
