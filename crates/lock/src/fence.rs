//! Fencing tokens: a number with every grant that is higher than that of every earlier grant of
//! the lock.
//!
//! The formula is that of a hybrid logical clock,
//! `token = max(now in microseconds since the Unix epoch, highest token minted or seen + 1)`:
//! one integer for the whole server, and no key that would have to outlive its lock. Tokens go on
//! rising over a restart, a failover and a lost write, because time does.
//!
//! A node of a [quorum](Fence::mint_from) also keeps the highest token by lock. Were its whole traffic in the way
//! of a coordinator whose clock is a little behind, the nodes would seldom agree on a token at once.
//!
//! What this cannot cover: a lock that one server freed and another server, whose clock is behind,
//! grants again within the difference of their clocks.
//! `docs/contributing/design/locks.md` says so to users.

use super::name::Lock;
use super::time::{UnixMicros, UnixMillis};
use foldhash::HashMap;
use foldhash::fast::FixedState;
use std::hash::BuildHasher;

/// The token of one grant: 1..=[`Token::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(u64);

impl Token {
    /// 2^53 - 1: `JavaScript` and `Lua` read every integer up to here exactly.
    pub const MAX: u64 = (1 << 53) - 1;

    /// The lowest.
    pub const MIN: Self = Self(1);

    /// `None` when `value` is out of range.
    pub fn new(value: u64) -> Option<Self> {
        (1..=Self::MAX).contains(&value).then_some(Self(value))
    }

    /// The number itself.
    pub fn get(self) -> u64 {
        self.0
    }

    /// Milliseconds since the grant at `now`: a token is the moment of its grant, unless the
    /// clock has been set back or more than one grant fell into a microsecond.
    pub fn age(self, now: UnixMillis) -> i64 {
        now.0
            .saturating_sub(UnixMicros(self.0).as_millis().0)
            .max(0)
    }
}

/// How far ahead of the clock a token can be and still raise those to come: ten seconds, in
/// microseconds. A clock that was set back by no more is made good.
///
/// Records are data that anybody with write access to one key can forge, and this is the source of the tokens of
/// all locks. After a restart they fall back to the clock, and whoever checks tokens then refuses right writes
/// for as long as they had been ahead.
const MAX_AHEAD: u64 = 10 * 1_000_000;

/// How far ahead of the clock a coordinator's token can be for a node to take it: a day, in microseconds.
const MAX_PROPOSED_AHEAD: u64 = 24 * 60 * 60 * 1_000_000;

/// The source of tokens: one for the whole server.
#[derive(Clone, Debug, Default)]
pub struct Fence {
    highest: u64,
    /// The highest token that a coordinator chose.
    highest_voted: u64,
    /// Made with the first token of a quorum.
    by_lock: Option<ByLock>,
}

/// The highest token by lock. Locks are told apart by a number that is a hash of their names and the same on all
/// nodes: those that share one then do so everywhere, and the nodes still agree.
#[derive(Clone, Debug, Default)]
struct ByLock {
    highest: HashMap<u64, u64>,
    /// The highest token of which the lock is not known.
    floor: u64,
}

/// How many numbers there are. With so many, few locks that are in use at a time share one.
const NUMBERS: u64 = 4_096;

impl ByLock {
    fn number(lock: Lock<'_>) -> u64 {
        FixedState::default().hash_one(lock.key) % NUMBERS
    }

    fn highest(&self, lock: Lock<'_>) -> u64 {
        let highest = self.highest.get(&Self::number(lock));
        highest.map_or(self.floor, |highest| self.floor.max(*highest))
    }

    /// One further ahead than any proposal can be is no token of a server.
    fn note(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        if !Fence::is_forged(token, now) {
            let highest = self.highest.entry(Self::number(lock)).or_default();
            *highest = token.0.max(*highest);
        }
    }
}

impl Fence {
    /// The highest token that was minted or seen, or 0.
    pub fn highest(&self) -> u64 {
        self.highest
    }

    /// A token above all that were minted or seen. `None` once they are used up, which takes the
    /// clock to stand beyond the year 2255.
    pub fn mint(&mut self, now: UnixMicros) -> Option<Token> {
        let token = Token::new(now.0.max(self.highest.saturating_add(1)))?;
        self.highest = token.0;
        Some(token)
    }

    /// The token `proposed`, or one above all that this lock had here if that is higher: for a vote, where a
    /// coordinator proposes the token. `None` once they are used up.
    pub fn mint_from(&mut self, lock: Lock<'_>, proposed: Token, now: UnixMicros) -> Option<Token> {
        let above = self.by_lock().highest(lock).saturating_add(1);
        let token = Token::new(proposed.0.max(above))?;
        self.voted(lock, token, now);
        Some(token)
    }

    /// Takes note that a lock has a token that a coordinator chose.
    pub fn voted(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        self.observe(token, now);
        self.by_lock().note(lock, token, now);
        if !Self::is_forged(token, now) {
            self.highest_voted = self.highest_voted.max(token.0);
        }
    }

    /// The highest token of a vote since the start, or 0.
    pub fn highest_voted(&self) -> u64 {
        self.highest_voted
    }

    /// Makes all votes higher than those of before a restart.
    pub fn vote_above(&mut self, highest: u64) {
        if highest > 0 {
            let by_lock = self.by_lock();
            by_lock.floor = by_lock.floor.max(highest);
        }
    }

    fn by_lock(&mut self) -> &mut ByLock {
        self.by_lock.get_or_insert_with(|| ByLock {
            floor: self.highest,
            ..ByLock::default()
        })
    }

    /// Takes note that a lock was granted under a token, wherever that came from: later votes for the lock get a
    /// higher one. Costs nothing on a server that is no node.
    #[inline]
    pub fn granted(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        if let Some(by_lock) = &mut self.by_lock {
            by_lock.note(lock, token, now);
        }
    }

    /// Takes the clock for the highest token of every lock, unless a higher one is known: for a server that may
    /// have forgotten what it minted, and is about to mint by another clock than its own.
    pub fn begin(&mut self, now: UnixMicros) {
        self.highest = self.highest.max(now.0);
        if let Some(by_lock) = &mut self.by_lock {
            by_lock.floor = by_lock.floor.max(now.0);
        }
    }

    /// Whether a token is so far ahead of `now` that no coordinator can have proposed it.
    pub fn is_forged(token: Token, now: UnixMicros) -> bool {
        token.0 > now.0.saturating_add(MAX_PROPOSED_AHEAD)
    }

    /// Takes note of a token that was found in a record: later grants get a higher one, unless it
    /// is further ahead of `now` than the clocks of servers that take over from one another.
    pub fn observe(&mut self, token: Token, now: UnixMicros) {
        if token.0 > self.highest && token.0 <= now.0.saturating_add(MAX_AHEAD) {
            self.highest = token.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token(value: u64) -> Token {
        Token::new(value).expect("in range")
    }

    #[test]
    fn a_token_is_the_time_of_its_grant() {
        let mut fence = Fence::default();
        let minted = fence.mint(UnixMicros(1_700_000_000_000_000));
        assert_eq!(minted, Some(token(1_700_000_000_000_000)));
        assert_eq!(
            token(1_700_000_000_000_000).age(UnixMillis(1_700_000_000_250)),
            250
        );
    }

    #[test]
    fn a_forged_record_does_not_put_the_tokens_ahead() {
        let mut fence = Fence::default();
        fence.observe(token(Token::MAX), UnixMicros(5));
        assert_eq!(fence.mint(UnixMicros(5)), Some(token(5)));
        fence.observe(token(MAX_AHEAD + 7), UnixMicros(6));
        assert_eq!(fence.mint(UnixMicros(6)), Some(token(6)));
        fence.observe(token(MAX_AHEAD + 7), UnixMicros(7));
        assert_eq!(fence.mint(UnixMicros(7)), Some(token(MAX_AHEAD + 8)));
    }

    const LOCK: Lock<'_> = Lock { db: 0, key: b"k" };
    const OTHER: Lock<'_> = Lock { db: 0, key: b"l" };

    #[test]
    fn a_proposed_token_is_taken_if_it_is_the_highest_of_its_lock() {
        let mut fence = Fence::default();
        let propose = |fence: &mut Fence, value| fence.mint_from(LOCK, token(value), UnixMicros(1));
        assert_eq!(propose(&mut fence, 7), Some(token(7)));
        assert_eq!(propose(&mut fence, 7), Some(token(8)));
        assert_eq!(propose(&mut fence, 3), Some(token(9)));
        let other = fence.mint_from(OTHER, token(2), UnixMicros(1));
        assert_eq!(other, Some(token(2)));
        // A lock of this server alone is above all of them, and votes for it are above that.
        assert_eq!(fence.mint(UnixMicros(5)), Some(token(10)));
        fence.granted(OTHER, token(10), UnixMicros(5));
        let other = fence.mint_from(OTHER, token(2), UnixMicros(1));
        assert_eq!(other, Some(token(11)));
        assert_eq!(propose(&mut fence, 3), Some(token(10)));
        fence.begin(UnixMicros(20));
        assert_eq!(propose(&mut fence, 3), Some(token(21)));
        // No lock follows one that no server can have minted.
        assert_eq!(propose(&mut fence, Token::MAX), Some(token(Token::MAX)));
        assert_eq!(propose(&mut fence, 1), Some(token(22)));
    }

    #[test]
    fn the_first_vote_is_above_all_that_was_minted_before_it() {
        let mut fence = Fence::default();
        assert_eq!(fence.mint(UnixMicros(5)), Some(token(5)));
        let voted = fence.mint_from(LOCK, token(3), UnixMicros(1));
        assert_eq!(voted, Some(token(6)));
    }

    #[test]
    fn no_token_is_minted_beyond_the_largest_exact_integer() {
        let mut fence = Fence::default();
        assert_eq!(fence.mint(UnixMicros(Token::MAX)), Some(token(Token::MAX)));
        assert_eq!(fence.mint(UnixMicros(Token::MAX)), None);
        assert_eq!(fence.mint(UnixMicros(1)), None);
    }

    proptest! {
        /// Whatever the clock does, and whatever is read in between.
        #[test]
        fn tokens_rise(steps in prop::collection::vec((0..2_000u64, prop::option::of(1..3_000u64)), 1..100)) {
            let mut fence = Fence::default();
            let mut floor = 0;
            for (now, seen) in steps {
                if let Some(seen) = seen {
                    fence.observe(token(seen), UnixMicros(now));
                    floor = floor.max(seen);
                }
                let minted = fence.mint(UnixMicros(now)).expect("far from the end").get();
                prop_assert!(minted > floor);
                floor = minted;
            }
        }
    }
}
