//! Seeded, reproducible random numbers.

use std::env;
use std::hash::{BuildHasher, RandomState};

/// Random numbers (splitmix64).
pub struct Random(u64);

impl Random {
    /// A generator seeded from `REDIS_LOCK_SEED`, or randomly if that is not set.
    pub fn new() -> Self {
        Self::with_seed().0
    }

    /// Like [`Self::new`], but also returns the seed.
    #[allow(
        clippy::print_stderr,
        reason = "the harness shows it when the test fails"
    )]
    pub fn with_seed() -> (Self, u64) {
        let given = env::var("REDIS_LOCK_SEED").ok();
        let seed = given.map_or_else(
            || RandomState::new().hash_one(0),
            |seed| seed.parse().expect("REDIS_LOCK_SEED is a number"),
        );
        eprintln!("REDIS_LOCK_SEED={seed}");
        (Self(seed), seed)
    }

    /// A generator with a fixed seed.
    pub fn from(seed: u64) -> Self {
        Self(seed)
    }

    /// A number below `end`.
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % end as u64).unwrap()
    }

    /// Returns true with a probability of `percent` in 100.
    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// A random element of `from`.
    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    /// A short ttl or timeout, from 1 to 20 milliseconds.
    pub fn brief(&mut self) -> i64 {
        i64::try_from(1 + self.below(20)).unwrap()
    }
}
