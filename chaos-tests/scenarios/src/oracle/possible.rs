//! Packets that could have been admitted.

use std::ops::Range;

use super::bucket::Budget;
use crate::series::{BINS_PER_SECOND, Bin, Series};

/// Burst in seconds of rate. It covers a sender that sends every millisecond, with some jitter.
const SMALL_BURST_SECONDS: f64 = 0.005;

/// Returns the packets that one ideal token bucket, initially empty, would admit of the offered traffic.
///
/// Shares are compared with this and not with the plain rate. If the sender or the whole machine stalls for
/// some milliseconds, no host can admit anything, and the saved tokens may be spent right after.
fn possible(offered: &Series, bins: Range<Bin>, budget: &Budget) -> Series {
    let fill = budget.rate / BINS_PER_SECOND;
    let mut tokens = 0.0_f64;
    let counts = bins.clone().map(|bin| {
        tokens = (tokens + fill).min(budget.burst.max(1.0));
        let admitted = f64::from(offered.at(bin)).min(tokens.floor());
        tokens -= admitted;
        admitted as u32
    });
    Series::new(bins.start, counts.collect())
}

/// Returns the packets that each host would admit if it had its `optimum`, and the same part of the burst.
///
/// One bucket for the fleet does not show these: when a sender catches up after a stall, a host with less traffic than
/// the others admits more than its usual part.
pub(crate) fn possible_by_host(
    offered: &[Series],
    bins: Range<Bin>,
    optimum: &[f64],
    budget: &Budget,
) -> Vec<Series> {
    let whole: f64 = optimum.iter().sum();
    let of_host = |(offered, &rate): (&Series, &f64)| {
        let burst = budget.burst * rate / whole;
        possible(
            offered,
            bins.clone(),
            &Budget {
                rate,
                burst,
                ..*budget
            },
        )
    };
    offered.iter().zip(optimum).map(of_host).collect()
}

/// Returns the packets that a bucket with a minimal burst would admit. A fleet that uses its whole rate
/// admits at least as many, however its burst is divided between hosts.
pub(crate) fn possible_without_burst(offered: &Series, bins: Range<Bin>, rate: f64) -> Series {
    let burst = rate * SMALL_BURST_SECONDS;
    let budget = Budget {
        rate,
        burst,
        drift: 0.0,
    };
    possible(offered, bins, &budget)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Budget = Budget {
        rate: 10_500.0,
        burst: 100.0,
        drift: 0.0,
    };

    #[test]
    fn overload_gets_the_rate_and_nothing_more() {
        let admitted = possible(&Series::new(0, vec![30; 1_000]), 0..1_000, &BUDGET);
        assert_eq!(admitted.sum(0..1_000), 10_500);
        assert_eq!(admitted.sum(100..200), 1_050);
    }

    #[test]
    fn without_burst_a_stall_loses_packets() {
        let mut counts = vec![30; 200];
        counts[50..150].fill(0);
        let admitted = possible_without_burst(&Series::new(0, counts), 0..200, 10_500.0);
        let bins = 100.0 + 5.0;
        assert!((admitted.sum(0..200) as f64 - bins * 10.5).abs() <= 12.0);
    }

    #[test]
    fn traffic_below_the_rate_passes() {
        let offered = Series::new(0, vec![7; 100]);
        assert_eq!(possible(&offered, 0..100, &BUDGET), offered);
    }

    #[test]
    fn a_stall_is_followed_by_at_most_a_burst() {
        let mut counts = vec![30; 200];
        counts[50..55].fill(0);
        counts[100..150].fill(0);
        let admitted = possible(&Series::new(0, counts), 0..200, &BUDGET);
        assert_eq!(admitted.sum(50..55), 0);
        assert_eq!(admitted.sum(0..100), 1_050);
        // A full bucket and the rate of the 49 bins after it.
        assert_eq!(admitted.sum(100..200), 100 + 49 * 21 / 2);
    }
}
