//! Quantiles of latencies, from bins: eight for each doubling, from 0.1 ms to 105 s.

use core::{f64::consts::LN_2, time::Duration};

use libm::{log, sqrt};

use super::distribution::Z_95;

/// Number of bins. The first and the last also count the latencies beyond them.
pub const BINS: usize = 160;
/// The lower edge of the first bin.
const SHORTEST_SECONDS: f64 = 1e-4;
/// The width of a bin, as a natural logarithm.
const WIDTH: f64 = LN_2 / 8.0;

/// A quantile of the latencies of an arm.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quantile {
    /// The natural logarithm of its seconds.
    pub log_seconds: f64,
    /// The variance of that.
    pub variance: f64,
}

impl Quantile {
    /// Returns the latency that a `share` of the requests stayed below; `None` without requests.
    ///
    /// The share below it varies between `groups`. That spread is read back as latencies.
    #[must_use]
    pub fn new(groups: &[[u64; BINS]], share: f64) -> Option<Self> {
        let mut sums = [0_u64; BINS];
        for bins in groups {
            for (sum, &count) in sums.iter_mut().zip(bins) {
                *sum = sum.saturating_add(count);
            }
        }
        let sums = sums.map(|sum| sum as f64);
        let total: f64 = sums.iter().sum();
        (total > 0.0).then_some(())?;
        let at = |share: f64| position(&sums, share * total);
        let quantile = at(share);
        let squares = groups.iter().map(|bins| {
            let excess = below(bins, quantile) - share * below(bins, BINS as f64);
            excess * excess
        });
        let count = groups.len() as f64;
        let spread = Z_95 * sqrt(count / (count - 1.0) * squares.sum::<f64>()) / total;
        let (low, high) = (
            at(share - spread),
            at((share + spread).min(1.0 - 1.0 / total)),
        );
        let error = (high - low) * WIDTH / (2.0 * Z_95);
        Some(Self {
            log_seconds: log(SHORTEST_SECONDS) + quantile * WIDTH,
            variance: error * error,
        })
    }
}

/// Returns the bin of a latency. Each request needs it, so it does without a logarithm.
pub(crate) fn bin_of(latency: Duration) -> usize {
    /// The edges of the bins within a doubling: 2^(k/8), times 2^32.
    const EDGES: [u64; 7] = [
        4_683_695_048,
        5_107_605_667,
        5_569_883_475,
        6_074_001_000,
        6_623_745_059,
        7_223_245_206,
        7_877_004_752,
    ];
    let ratio = (latency.as_secs_f64() * ((1_u64 << 32) as f64 / SHORTEST_SECONDS)) as u64;
    let doublings = (ratio >> 32).checked_ilog2().unwrap_or(0);
    let eighths = EDGES.partition_point(|&edge| edge <= ratio >> doublings);
    (doublings as usize * 8 + eighths).min(BINS - 1)
}

/// Returns the position, in bins and parts of one, below which `wanted` requests lie.
fn position(sums: &[f64; BINS], wanted: f64) -> f64 {
    let mut left = wanted.max(0.0);
    for (bin, &sum) in sums.iter().enumerate() {
        if sum > 0.0 && left <= sum {
            return bin as f64 + left / sum;
        }
        left -= sum;
    }
    BINS as f64
}

/// Reverses [`position`] for one group.
fn below(bins: &[u64; BINS], position: f64) -> f64 {
    let whole = (position as usize).min(BINS);
    let part = bins
        .get(whole)
        .map_or(0.0, |&count| count as f64 * (position - whole as f64));
    total(&bins[..whole]) + part
}

/// Returns the number of requests in some bins.
pub(crate) fn total(bins: &[u64]) -> f64 {
    bins.iter().copied().map(u128::from).sum::<u128>() as f64
}

#[cfg(test)]
mod tests {
    use libm::exp;

    use super::*;

    #[test]
    fn a_latency_is_counted_between_the_edges_of_its_bin() {
        for bin in 0..BINS {
            for part in [0.001, 0.999] {
                let seconds = SHORTEST_SECONDS * exp((bin as f64 + part) * WIDTH);
                assert_eq!(bin_of(Duration::from_secs_f64(seconds)), bin);
            }
        }
        assert_eq!([Duration::ZERO, Duration::MAX].map(bin_of), [0, BINS - 1]);
    }
}
