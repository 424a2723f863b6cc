//! Response times in narrow buckets, from which each sink makes its own buckets or quantiles.
//!
//! The upper bounds are all times with two significant digits from 10 µs to 100 s. One more bucket has no
//! bound.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The upper bounds that sinks show by default, in microseconds.
pub(super) const USUAL_BOUNDS: [u64; 15] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

const BUCKETS_PER_DECADE: usize = 90;
/// The index of the bucket without a bound.
const LAST: usize = 7 * BUCKETS_PER_DECADE + 1;

/// Returns the index of the bucket for a time in microseconds.
fn index(microseconds: u64) -> usize {
    let mut digits = microseconds.max(10);
    let mut decades = 0;
    while digits > 100 {
        digits = digits.div_ceil(10);
        decades += 1;
    }
    (decades * BUCKETS_PER_DECADE + digits as usize - 10).min(LAST)
}

/// The number of calls in each bucket, and their nanoseconds.
#[derive(Debug)]
pub(super) struct TimeCounters(Box<[[AtomicU64; 2]]>);

impl Default for TimeCounters {
    fn default() -> Self {
        Self((0..=LAST).map(|_| Default::default()).collect())
    }
}

impl TimeCounters {
    pub(super) fn add(&self, time: Duration) {
        let nanoseconds = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let [calls, sum] = &self.0[index(nanoseconds.div_ceil(1_000))];
        calls.fetch_add(1, Relaxed);
        sum.fetch_add(nanoseconds, Relaxed);
    }

    pub(super) fn read(&self) -> Times {
        let buckets = self.0.iter().map(|[calls, sum]| Bucket {
            calls: calls.load(Relaxed),
            nanoseconds: sum.load(Relaxed),
        });
        Times(buckets.collect())
    }
}

/// The calls in one bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket {
    pub(super) calls: u64,
    nanoseconds: u64,
}

impl Bucket {
    fn sum(buckets: &[Self]) -> Self {
        buckets.iter().fold(Self::default(), |sum, bucket| Self {
            calls: sum.calls + bucket.calls,
            nanoseconds: sum.nanoseconds.wrapping_add(bucket.nanoseconds),
        })
    }

    /// Returns the time of all its calls together.
    pub(super) fn milliseconds(self) -> f64 {
        self.nanoseconds as f64 / 1e6
    }

    pub(super) fn mean_milliseconds(self) -> f64 {
        self.milliseconds() / self.calls as f64
    }
}

/// The values of all buckets at one time.
#[derive(Clone, Debug)]
pub(super) struct Times(Vec<Bucket>);

impl Default for Times {
    fn default() -> Self {
        Self(vec![Bucket::default(); LAST + 1])
    }
}

impl Times {
    pub(super) fn total(&self) -> Bucket {
        Bucket::sum(&self.0)
    }

    /// Returns the calls that were added after `earlier` was read.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let buckets = self.0.iter().zip(&earlier.0).map(|(now, before)| Bucket {
            calls: now.calls.saturating_sub(before.calls),
            nanoseconds: now.nanoseconds.wrapping_sub(before.nanoseconds),
        });
        Self(buckets.collect())
    }

    /// Returns a bucket for each of the ascending bounds in microseconds, and one for all slower calls. A
    /// bound is rounded down to two significant digits.
    pub(super) fn grouped(&self, bounds: impl IntoIterator<Item = u64>) -> Vec<Bucket> {
        let ends = bounds
            .into_iter()
            .map(|bound| index(bound.saturating_add(1)));
        let mut start = 0;
        let groups = ends.chain([LAST + 1]).map(|end| {
            let group = Bucket::sum(&self.0[start..end]);
            start = end;
            group
        });
        groups.collect()
    }

    /// Returns the mean of the bucket that contains the quantile, or NaN without calls.
    pub(super) fn quantile_milliseconds(&self, quantile: f64) -> f64 {
        let rank = (self.total().calls as f64 * quantile).max(1.0);
        let mut calls = 0;
        let found = self.0.iter().find(|bucket| {
            calls += bucket.calls;
            calls as f64 >= rank
        });
        found.map_or(f64::NAN, |bucket| bucket.mean_milliseconds())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_with_two_digits_are_exact() {
        for power in 0..7 {
            for digits in 10..=100 {
                let bound = digits * 10_u64.pow(power);
                let counters = TimeCounters::default();
                for nanoseconds in [0, bound * 1_000, bound * 1_000 + 1, u64::MAX] {
                    counters.add(Duration::from_nanos(nanoseconds));
                }
                let groups = counters.read().grouped([bound]);
                assert_eq!([groups[0].calls, groups[1].calls], [2, 2], "{bound}");
            }
        }
    }

    #[test]
    fn quantiles_are_within_a_tenth() {
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut times = [(); 64].map(|()| random.u64(10..200) << random.u8(..16));
            times.sort_unstable();
            let counters = TimeCounters::default();
            for time in times {
                counters.add(Duration::from_micros(time));
            }
            for (quantile, place) in [(0.0, 0), (0.5, 31), (0.9, 57), (1.0, 63)] {
                let found = counters.read().quantile_milliseconds(quantile) * 1e3;
                assert!(
                    (found / times[place] as f64 - 1.0).abs() <= 0.1,
                    "seed {seed}"
                );
            }
        }
    }
}
