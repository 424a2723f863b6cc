//! Evaluation of single sources from the receivers' counts, without I/O.

use std::ops::Range;

use crate::{
    oracle::{Budget, over_admission},
    series::{Bin, Series},
};

/// Maximum time from the first packet of a hot source until the fleet has merged it, as documented in
/// `docs/reference/packet-limits.md`. Until then each host admits the full rate of an elastic key.
pub(super) const MERGED_WITHIN: Bin = 1_000;
/// Default excess of an elastic limit, as a part of the rate.
const EXCESS: f64 = 0.1;
/// Window in which a hot source must get its rate.
const WINDOW: Bin = 1_000;

/// Returns the largest excess of a strict source in any window, in seconds of budget; `None` if none of its
/// packets was admitted.
pub(super) fn strict_excess(hot: &Series, budget: &Budget) -> Option<f64> {
    (hot.sum(hot.span()) > 0).then(|| over_admission(hot, budget))
}

/// Returns the excess of an elastic source after it was merged. Rate, excess and one packet for each member
/// are allowed.
pub(super) fn elastic_excess(
    hot: &Series,
    budget: &Budget,
    members: usize,
    run: &Range<Bin>,
) -> Option<f64> {
    let merged = run.start + MERGED_WITHIN..run.end;
    let budget = Budget {
        rate: budget.rate * (1.0 + EXCESS),
        burst: budget.burst * (1.0 + EXCESS) + members as f64,
        ..*budget
    };
    strict_excess(&hot.part(&merged), &budget)
}

/// Returns the lowest part of its rate that a hot source gets in any second after it was merged, outside
/// `settle`; `None` if there is no such second.
pub(super) fn least_use(
    hot: &Series,
    rate: f64,
    run: &Range<Bin>,
    settle: &[Range<Bin>],
) -> Option<f64> {
    let starts = run.start + MERGED_WITHIN..run.end.saturating_sub(WINDOW);
    let is_calm = |start: &Bin| {
        let touches = |one: &Range<Bin>| one.start < start + WINDOW && *start < one.end;
        !settle.iter().any(touches)
    };
    let parts = starts
        .filter(is_calm)
        .map(|start| hot.rate(start..start + WINDOW) / rate);
    parts.reduce(f64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Budget = Budget {
        rate: 2_000.0,
        burst: 200.0,
        drift: 0.001,
    };
    const RUN: Range<Bin> = 0..10_000;

    fn steady(packets: u32) -> Series {
        Series::new(0, vec![packets; 10_000])
    }

    #[test]
    fn a_strict_source_never_exceeds_its_rate() {
        assert!(strict_excess(&steady(2), &BUDGET).unwrap() <= 0.002);
        assert!(strict_excess(&steady(3), &BUDGET).unwrap() > 1.0);
        assert_eq!(
            strict_excess(&steady(0), &BUDGET),
            None,
            "no packets, no result"
        );
    }

    #[test]
    fn an_elastic_source_is_limited_after_it_was_merged() {
        let mut counts = vec![2; 10_000];
        counts[..1_000].fill(6);
        let excess =
            |counts: Vec<u32>| elastic_excess(&Series::new(0, counts), &BUDGET, 4, &RUN).unwrap();
        assert!(excess(counts.clone()) <= 0.002);
        counts[5_000..5_500].fill(6);
        assert!(excess(counts) > 0.5, "the merge did not last");
        // An excess of a tenth is allowed, more is not.
        let tenths = |every: usize| {
            (0..10_000)
                .map(|bin| 2 + u32::from(bin % every == 0))
                .collect()
        };
        assert!(excess(tenths(5)) <= 0.002);
        assert!(excess(tenths(4)) > 0.005);
    }

    #[test]
    fn starving_sources_are_found_outside_settle_intervals() {
        let mut counts = vec![2; 10_000];
        counts[5_000..6_000].fill(1);
        let hot = Series::new(0, counts);
        let least = |settle: Option<Range<Bin>>| least_use(&hot, 2_000.0, &RUN, settle.as_slice());
        assert_eq!(least(None), Some(0.5));
        assert_eq!(least(Some(4_800..6_100)), Some(1.0));
        assert_eq!(least(Some(0..10_000)), None);
    }
}
