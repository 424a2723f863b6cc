//! Excess of requests that a service has received.
//!
//! The time of a decision is unknown, but it lies between the request's departure and its arrival. So each request
//! is a range of milliseconds, and counts in every window that contains all of it.

use std::{collections::BTreeMap, ops::Range};

use super::Budget;
use crate::series::{BINS_PER_SECOND, Bin};

/// Returns the largest number of requests by which any window exceeds a rate and its burst.
pub(crate) fn above_rate(requests: &[Range<Bin>], budget: &Budget) -> f64 {
    let refill = budget.rate * (1.0 + budget.drift) / BINS_PER_SECOND;
    let mut by_end = requests.to_vec();
    by_end.sort_by_key(|request| request.end);
    let mut highest = 0.0_f64;
    for first in requests {
        let inside = by_end.iter().filter(|request| request.start >= first.start);
        for (count, last) in (1_u32..).zip(inside) {
            let allowed = budget.burst + refill * (last.end - first.start) as f64;
            highest = highest.max(f64::from(count) - allowed);
        }
    }
    highest
}

/// Returns the largest number of requests by which a window of the wall clock exceeds a quota. The times are in
/// milliseconds since 1970.
pub(crate) fn above_quota(requests: &[Range<u64>], quota: u64, window_ms: u64) -> u64 {
    let mut counts = BTreeMap::<u64, u64>::new();
    for request in requests {
        let window = request.start / window_ms;
        *counts.entry(window).or_default() += u64::from(request.end <= (window + 1) * window_ms);
    }
    counts
        .into_values()
        .max()
        .unwrap_or(0)
        .saturating_sub(quota)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_exceeded_only_if_no_times_of_decisions_fit_it() {
        let budget = Budget {
            rate: 10.0,
            burst: 2.0,
            drift: 0.0,
        };
        assert_eq!(above_rate(&[], &budget), 0.0);
        assert_eq!(above_rate(&[0..1, 0..1, 99..100], &budget), 0.0);
        assert_eq!(above_rate(&[0..500, 0..500, 0..500], &budget), 0.0);
        assert_eq!(
            above_rate(&[0..1, 900..901, 940..950, 900..902], &budget),
            0.5
        );
    }

    #[test]
    fn a_request_across_two_windows_counts_in_neither() {
        assert_eq!(above_quota(&[1..2, 3..4, 9..11, 11..12, 13..14], 2, 10), 0);
        assert_eq!(above_quota(&[1..2, 3..4, 9..10], 2, 10), 1);
    }
}
