//! Histograms of times. Unlike percentiles, they can be added up over routes, hosts and time.
//!
//! As in Gil Tene's HdrHistogram, each power of two is divided into buckets of equal width.

use std::{
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use serde::{Deserialize, Serialize};

/// A power of two has 16 buckets, so the middle of a bucket is within 3.2 % of each time in it.
const PRECISION_BITS: u32 = 4;
/// The width of the narrowest buckets, in microseconds.
const UNIT_MICROS: u64 = 8;
/// The number of buckets. The last one also counts the times above nine minutes.
const BUCKETS: u16 = 23 << PRECISION_BITS;

/// The counts of the buckets that are in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency(pub(crate) BTreeMap<u16, u64>);

impl Latency {
    /// Returns true if it has no time.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the time within which a `part` of the requests had their response, in milliseconds.
    #[must_use]
    pub fn quantile_ms(&self, part: f64) -> Option<f64> {
        let mut rank = part * self.0.values().map(|&count| count as f64).sum::<f64>();
        let (&bucket, _) = self.0.iter().find(|&(_, &count)| {
            rank -= count as f64;
            rank <= 0.0
        })?;
        let bucket = bucket.min(BUCKETS - 1);
        Some((lowest_micros(bucket) + lowest_micros(bucket + 1)) as f64 / 2e3)
    }

    /// Adds each time of another histogram `weight` times.
    pub(crate) fn add(&mut self, other: &Self, weight: u64) {
        for (&bucket, count) in &other.0 {
            let sum = self.0.entry(bucket).or_default();
            *sum = sum.saturating_add(count.saturating_mul(weight));
        }
    }
}

/// A histogram that threads fill without a lock. It takes memory from its first time on.
#[derive(Debug, Default)]
pub struct LatencyCounters(OnceLock<Box<[AtomicU32]>>);

impl LatencyCounters {
    /// Counts a time.
    #[inline]
    pub fn count(&self, micros: u64) {
        let counters = self
            .0
            .get_or_init(|| (0..BUCKETS).map(|_| AtomicU32::new(0)).collect());
        counters[bucket_of(micros)].fetch_add(1, Relaxed);
    }

    /// Takes the times since the previous call.
    pub fn take(&self) -> Latency {
        let counters = (0..BUCKETS).zip(self.0.get().into_iter().flatten());
        let used = counters.filter(|(_, counter)| counter.load(Relaxed) > 0);
        Latency(
            used.map(|(bucket, counter)| (bucket, counter.swap(0, Relaxed).into()))
                .collect(),
        )
    }
}

fn bucket_of(micros: u64) -> usize {
    let units = micros / UNIT_MICROS;
    let shift = (units | 1 << PRECISION_BITS).ilog2() - PRECISION_BITS;
    (u64::from(shift << PRECISION_BITS) + (units >> shift)).min(u64::from(BUCKETS - 1)) as usize
}

fn lowest_micros(bucket: u16) -> u64 {
    let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
    (u64::from(bucket - (shift << PRECISION_BITS)) << shift) * UNIT_MICROS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_sum_are_those_of_all_times() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut times = Vec::new();
            let mut sum = Latency::default();
            let counters = LatencyCounters::default();
            for count in [900, 80, 20] {
                let longest = 256 << random.u32(..21);
                for _ in 0..count {
                    let micros = random.u64(128..longest);
                    times.push(micros);
                    counters.count(micros);
                }
                sum.add(&counters.take(), 1);
            }
            times.sort_unstable();
            for (part, rank) in [(0.5, 499), (0.99, 989)] {
                let ratio = sum.quantile_ms(part).unwrap() * 1e3 / times[rank] as f64;
                assert!((0.968..1.032).contains(&ratio), "seed {seed}: {ratio}");
            }
        }
        assert_eq!([0, u64::MAX].map(bucket_of), [0, usize::from(BUCKETS) - 1]);
    }
}
