//! Fencing tokens: numbers that rise with each grant of a lock.
//!
//! Tokens come from a hybrid logical clock: `token = max(Unix time in microseconds, highest token minted or seen + 1)`.
//! That needs one integer per server, and no key that outlives its lock. Because they follow the clock, tokens normally
//! keep rising across restarts, failovers and lost writes.
//!
//! A [quorum node](TokenGenerator::mint_for_vote) also tracks the highest token per lock, in hash buckets. A
//! coordinator proposes one token to all nodes, and each node raises it if it is too low. With only a server-wide
//! value, traffic on other locks would make most proposals from a slightly slow clock too low, and the nodes would
//! rarely agree on the first try.
//!
//! A token can still fall after a restart or failover, if the server's clock is behind the lock's previous token. See
//! `docs/contributing/design/locks.md`.

use super::name::Lock;
use super::time::{UnixMicros, UnixMillis};
use foldhash::HashMap;
use foldhash::fast::FixedState;
use std::hash::BuildHasher;

/// The token of one grant: 1..=[`Token::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(u64);

impl Token {
    /// The largest token, 2^53 - 1. `JavaScript` and `Lua` represent every integer up to this value exactly.
    pub const MAX: u64 = (1 << 53) - 1;

    pub const MIN: Self = Self(1);

    /// `None` when `value` is out of range.
    pub fn new(value: u64) -> Option<Self> {
        (1..=Self::MAX).contains(&value).then_some(Self(value))
    }

    pub fn get(self) -> u64 {
        self.0
    }

    /// Milliseconds from the grant to `now`. This treats the token as the grant's timestamp. The result is too low if
    /// tokens were ahead of the clock, for example because the clock was set back.
    pub fn age_ms(self, now: UnixMillis) -> i64 {
        now.0
            .saturating_sub(UnixMicros(self.0).as_millis().0)
            .max(0)
    }
}

/// How far ahead of the clock a stored token may be for `TokenGenerator::raise_highest_if_plausible` to record it: ten
/// seconds, in microseconds. `TokenGenerator::mint` then returns higher tokens. The margin allows for a clock that was
/// set back across a restart.
///
/// Without a limit, anyone with write access to one key could forge a record and push all tokens far ahead. After a
/// restart tokens would fall back to the clock, and systems that check them would reject valid writes.
const MAX_AHEAD: u64 = 10 * 1_000_000;

/// How far ahead of a node's clock a coordinator's token may be: one day, in microseconds.
const MAX_PROPOSED_AHEAD: u64 = 24 * 60 * 60 * 1_000_000;

/// The source of tokens: one for the whole server.
#[derive(Clone, Debug, Default)]
pub struct TokenGenerator {
    highest: u64,
    /// The highest token that `record_vote` has recorded.
    highest_voted: u64,
    /// The highest tokens, by key hash. Only quorum nodes need this, so it is created on first use.
    highest_by_lock: Option<HighestByLock>,
}

/// The highest token per lock, on a quorum node. Locks are grouped into buckets by key hash, and each bucket stores one
/// token. Locks in the same bucket raise each other's tokens. The hash has a fixed seed, so nodes that run the same
/// build have the same collisions, and can still agree on a token.
#[derive(Clone, Debug, Default)]
struct HighestByLock {
    highest_by_bucket: HashMap<u64, u64>,
    /// A lower bound for all buckets, which covers tokens whose lock is unknown.
    floor: u64,
}

/// The number of buckets. More buckets mean fewer collisions between locks, but more memory.
const BUCKET_COUNT: u64 = 4_096;

impl HighestByLock {
    fn bucket_of(lock: Lock<'_>) -> u64 {
        FixedState::default().hash_one(lock.key) % BUCKET_COUNT
    }

    fn highest(&self, lock: Lock<'_>) -> u64 {
        let highest = self.highest_by_bucket.get(&Self::bucket_of(lock));
        highest.map_or(self.floor, |highest| self.floor.max(*highest))
    }

    /// Raises the lock's bucket to `token`, unless the token is so far ahead of `now` that it is treated as forged.
    fn raise_bucket(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        if !TokenGenerator::is_too_far_ahead(token, now) {
            let highest = self
                .highest_by_bucket
                .entry(Self::bucket_of(lock))
                .or_default();
            *highest = token.0.max(*highest);
        }
    }
}

impl TokenGenerator {
    /// The value that the next token from [`mint`](Self::mint) must exceed. It starts at 0.
    pub fn highest(&self) -> u64 {
        self.highest
    }

    /// Returns a new token: the current time, or `highest + 1` if that is greater. Returns `None` if the token would
    /// exceed [`Token::MAX`], which the clock reaches in the year 2255.
    pub fn mint(&mut self, now: UnixMicros) -> Option<Token> {
        let token = Token::new(now.0.max(self.highest.saturating_add(1)))?;
        self.highest = token.0;
        Some(token)
    }

    /// Returns the token with which this quorum node grants `lock` to a coordinator. That is the coordinator's
    /// `proposed` token, raised if necessary to exceed the highest token in the lock's hash bucket. Returns `None` if
    /// it would exceed [`Token::MAX`].
    pub fn mint_for_vote(
        &mut self,
        lock: Lock<'_>,
        proposed: Token,
        now: UnixMicros,
    ) -> Option<Token> {
        let above = self.highest_by_lock_mut().highest(lock).saturating_add(1);
        let token = Token::new(proposed.0.max(above))?;
        self.record_vote(lock, token, now);
        Some(token)
    }

    /// Records a token that this quorum node has granted for `lock`, or has read from the stored lock. Ignores a token
    /// that is treated as forged.
    pub fn record_vote(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        self.raise_highest_if_plausible(token, now);
        self.highest_by_lock_mut().raise_bucket(lock, token, now);
        if !Self::is_too_far_ahead(token, now) {
            self.highest_voted = self.highest_voted.max(token.0);
        }
    }

    /// The highest token that [`record_vote`](Self::record_vote) has recorded, or 0 if there is none. This includes
    /// tokens read from stored locks, which may predate a restart.
    pub fn highest_voted(&self) -> u64 {
        self.highest_voted
    }

    /// Makes all later tokens from `mint_for_vote` exceed `highest`, the upper bound that this node saved before it
    /// restarted.
    pub fn raise_vote_floor(&mut self, highest: u64) {
        if highest > 0 {
            let by_lock = self.highest_by_lock_mut();
            by_lock.floor = by_lock.floor.max(highest);
        }
    }

    fn highest_by_lock_mut(&mut self) -> &mut HighestByLock {
        self.highest_by_lock.get_or_insert_with(|| HighestByLock {
            floor: self.highest,
            ..HighestByLock::default()
        })
    }

    /// Records the token of a grant of `lock`, so that later grants of that lock to a quorum coordinator get a higher
    /// one. Does nothing unless this server is a quorum node.
    #[inline]
    pub fn raise_bucket_if_quorum_node(&mut self, lock: Lock<'_>, token: Token, now: UnixMicros) {
        if let Some(by_lock) = &mut self.highest_by_lock {
            by_lock.raise_bucket(lock, token, now);
        }
    }

    /// Makes all tokens minted later exceed `now`. A quorum node that may have forgotten its earlier tokens calls this,
    /// so that it does not accept a low token from a coordinator whose clock is behind.
    pub fn raise_floor_to_now(&mut self, now: UnixMicros) {
        self.highest = self.highest.max(now.0);
        if let Some(by_lock) = &mut self.highest_by_lock {
            by_lock.floor = by_lock.floor.max(now.0);
        }
    }

    /// Whether a token is so far ahead of `now` that it is treated as forged.
    pub fn is_too_far_ahead(token: Token, now: UnixMicros) -> bool {
        token.0 > now.0.saturating_add(MAX_PROPOSED_AHEAD)
    }

    /// Records an existing token, such as that of a stored lock, so that `mint` returns higher ones from now on.
    /// Ignores a token more than `MAX_AHEAD` ahead of `now`.
    pub fn raise_highest_if_plausible(&mut self, token: Token, now: UnixMicros) {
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
    fn mint_returns_the_unix_time_in_microseconds() {
        let mut generator = TokenGenerator::default();
        let minted = generator.mint(UnixMicros(1_700_000_000_000_000));
        assert_eq!(minted, Some(token(1_700_000_000_000_000)));
        assert_eq!(
            token(1_700_000_000_000_000).age_ms(UnixMillis(1_700_000_000_250)),
            250
        );
    }

    #[test]
    fn raise_highest_if_plausible_ignores_a_token_too_far_ahead_of_the_clock() {
        let mut generator = TokenGenerator::default();
        generator.raise_highest_if_plausible(token(Token::MAX), UnixMicros(5));
        assert_eq!(generator.mint(UnixMicros(5)), Some(token(5)));
        generator.raise_highest_if_plausible(token(MAX_AHEAD + 7), UnixMicros(6));
        assert_eq!(generator.mint(UnixMicros(6)), Some(token(6)));
        generator.raise_highest_if_plausible(token(MAX_AHEAD + 7), UnixMicros(7));
        assert_eq!(generator.mint(UnixMicros(7)), Some(token(MAX_AHEAD + 8)));
    }

    const LOCK: Lock<'_> = Lock { db: 0, key: b"k" };
    const OTHER: Lock<'_> = Lock { db: 0, key: b"l" };

    #[test]
    fn mint_for_vote_raises_a_proposed_token_above_the_last_token_of_its_lock() {
        let mut generator = TokenGenerator::default();
        let propose = |generator: &mut TokenGenerator, value| {
            generator.mint_for_vote(LOCK, token(value), UnixMicros(1))
        };
        assert_eq!(propose(&mut generator, 7), Some(token(7)));
        assert_eq!(propose(&mut generator, 7), Some(token(8)));
        assert_eq!(propose(&mut generator, 3), Some(token(9)));
        let other = generator.mint_for_vote(OTHER, token(2), UnixMicros(1));
        assert_eq!(other, Some(token(2)));
        // A local grant (`mint`) of `OTHER` gets 10, which is above all quorum tokens (`mint_for_vote`) so far. The
        // next quorum token for `OTHER` must exceed that, so it is 11. `LOCK` is unaffected, and goes from 9 to 10.
        assert_eq!(generator.mint(UnixMicros(5)), Some(token(10)));
        generator.raise_bucket_if_quorum_node(OTHER, token(10), UnixMicros(5));
        let other = generator.mint_for_vote(OTHER, token(2), UnixMicros(1));
        assert_eq!(other, Some(token(11)));
        assert_eq!(propose(&mut generator, 3), Some(token(10)));
        generator.raise_floor_to_now(UnixMicros(20));
        assert_eq!(propose(&mut generator, 3), Some(token(21)));
        // `Token::MAX` is so far ahead of the clock that it counts as forged. It is returned but not recorded, so the
        // next token continues from 21.
        assert_eq!(propose(&mut generator, Token::MAX), Some(token(Token::MAX)));
        assert_eq!(propose(&mut generator, 1), Some(token(22)));
    }

    #[test]
    fn recording_an_older_token_does_not_lower_the_next_quorum_token() {
        let mut generator = TokenGenerator::default();
        generator.mint_for_vote(LOCK, token(9), UnixMicros(1));
        generator.record_vote(LOCK, token(4), UnixMicros(1));
        let next = generator.mint_for_vote(LOCK, token(5), UnixMicros(1));
        assert_eq!(next, Some(token(10)));
    }

    #[test]
    fn first_quorum_token_exceeds_earlier_local_tokens() {
        let mut generator = TokenGenerator::default();
        assert_eq!(generator.mint(UnixMicros(5)), Some(token(5)));
        let voted = generator.mint_for_vote(LOCK, token(3), UnixMicros(1));
        assert_eq!(voted, Some(token(6)));
    }

    #[test]
    fn mint_exceeds_a_stored_token_that_is_ten_seconds_ahead() {
        let mut generator = TokenGenerator::default();
        generator.raise_highest_if_plausible(token(10_000_000), UnixMicros(0));
        assert_eq!(generator.mint(UnixMicros(0)), Some(token(10_000_001)));
    }

    #[test]
    fn record_vote_records_a_token_up_to_one_day_ahead() {
        const DAY_US: u64 = 86_400_000_000;
        for (voted, recorded) in [(DAY_US, DAY_US), (DAY_US + 1, 0)] {
            let mut generator = TokenGenerator::default();
            generator.record_vote(LOCK, token(voted), UnixMicros(0));
            assert_eq!(generator.highest_voted(), recorded);
            let next = generator.mint_for_vote(LOCK, Token::MIN, UnixMicros(0));
            assert_eq!(next, Some(token(recorded + 1)));
        }
    }

    #[test]
    fn quorum_token_exceeds_the_bound_that_was_saved_before_a_restart() {
        let mut generator = TokenGenerator::default();
        generator.raise_vote_floor(7);
        let next = generator.mint_for_vote(LOCK, token(3), UnixMicros(1));
        assert_eq!(next, Some(token(8)));
    }

    #[test]
    fn no_token_is_minted_beyond_the_largest_exact_integer() {
        let mut generator = TokenGenerator::default();
        assert_eq!(
            generator.mint(UnixMicros(Token::MAX)),
            Some(token(Token::MAX))
        );
        assert_eq!(generator.mint(UnixMicros(Token::MAX)), None);
        assert_eq!(generator.mint(UnixMicros(1)), None);
    }

    proptest! {
        /// Tokens rise under random clock jumps and observed tokens.
        #[test]
        fn tokens_rise_despite_clock_jumps(steps in prop::collection::vec((0..2_000u64, prop::option::of(1..3_000u64)), 1..100)) {
            let mut generator = TokenGenerator::default();
            let mut floor = 0;
            for (now, seen) in steps {
                if let Some(seen) = seen {
                    generator.raise_highest_if_plausible(token(seen), UnixMicros(now));
                    floor = floor.max(seen);
                }
                let minted = generator.mint(UnixMicros(now)).expect("far from the end").get();
                prop_assert!(minted > floor);
                floor = minted;
            }
        }
    }
}
