//! Prometheus-style histograms. The buckets are fixed, so subtracting two readings gives the histogram of the interval
//! between them.

/// The upper bounds of the buckets, inclusive. They are part of the names of `INFO` fields.
pub const BOUNDS_MS: [u64; 14] = [
    1, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 60_000, 600_000,
];

/// A histogram of durations, with the buckets of [`BOUNDS_MS`].
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [u64; BOUNDS_MS.len()],
    /// The number of recorded durations, including those above the last bound.
    pub count: u64,
    pub sum_ms: u64,
}

impl Histogram {
    pub(super) fn record(&mut self, ms: u64) {
        self.count += 1;
        self.sum_ms = self.sum_ms.wrapping_add(ms);
        let mut buckets = self.buckets.iter_mut().zip(&BOUNDS_MS);
        if let Some((bucket, _)) = buckets.find(|(_, bound)| ms <= **bound) {
            *bucket += 1;
        }
    }

    /// For each bound, how many durations were at most that long.
    pub fn cumulative_counts(&self) -> [u64; BOUNDS_MS.len()] {
        let mut total = 0;
        self.buckets.map(|count| {
            total += count;
            total
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_bucket_counts_all_values_up_to_and_including_its_bound() {
        let mut histogram = Histogram::default();
        for ms in [0, 1, 2, 1_000, 1_001, 600_001] {
            histogram.record(ms);
        }
        let expected = [2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 5, 5];
        assert_eq!(histogram.cumulative_counts(), expected);
        assert_eq!((histogram.count, histogram.sum_ms), (6, 602_005));
    }
}
