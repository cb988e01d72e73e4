//! A Bloom filter that can tell, with one memory access, that a request is not in a segment of the replay cache.
//!
//! Nearly every request is new, so its lookup misses in every segment. Misses are costly without the filter: in a full
//! segment's hash index, about one in four finds a false candidate, and reads uncached memory twice to reject it.

/// A Bloom filter that sets up to four bits per fingerprint, all in the same word.
#[derive(Debug)]
pub(super) struct BloomFilter(Box<[u64]>);

impl BloomFilter {
    /// Creates an empty filter of size `bytes`, which must be a power of two and at least 8.
    pub(super) fn new(bytes: usize) -> Self {
        Self(vec![0; bytes / size_of::<u64>()].into())
    }

    pub(super) fn insert(&mut self, fingerprint: u64) {
        let (word, bits) = self.word_and_mask(fingerprint);
        if let Some(word) = self.0.get_mut(word) {
            *word |= bits;
        }
    }

    /// Whether the fingerprint may have been inserted. There are false positives, but no false negatives.
    pub(super) fn may_contain(&self, fingerprint: u64) -> bool {
        let (word, bits) = self.word_and_mask(fingerprint);
        self.0.get(word).is_some_and(|word| word & bits == bits)
    }

    fn word_and_mask(&self, fingerprint: u64) -> (usize, u64) {
        let bit = |number: u32| 1 << (fingerprint >> (6 * number) & 63);
        let word = (fingerprint >> 32) as usize & (self.0.len() - 1);
        (word, bit(0) | bit(1) | bit(2) | bit(3))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use foldhash::quality::FixedState;
    use std::hash::BuildHasher;

    #[test]
    fn filter_has_no_false_negatives_and_few_false_positives() {
        const SLOTS: usize = 1 << 14;
        let fingerprints = || (0_u64..).map(|number| FixedState::with_seed(1).hash_one(number));
        let full = SLOTS / 8 * 7;
        let mut filter = BloomFilter::new(SLOTS);
        fingerprints()
            .take(full)
            .for_each(|each| filter.insert(each));
        assert!(
            fingerprints()
                .take(full)
                .all(|each| filter.may_contain(each))
        );
        let others = fingerprints().skip(full).take(10_000);
        let false_matches = others.filter(|each| filter.may_contain(*each)).count();
        assert!(false_matches < 350, "{false_matches}");
    }
}
