//! The metrics: the value of each in an arm, and its difference from the first arm.

use libm::exp;
use weir_model::experiment::{Experiment, GROUPS, Metric};

use crate::{
    rows::Sums,
    statistics::{
        estimate::{Estimate, Ratio},
        histogram::{Quantile, total},
    },
    tally::{Counter, Tally},
};

/// Minimum number of groups with traffic in each arm. With fewer, no difference is estimated.
pub(crate) const MIN_GROUPS: usize = 8;

/// Minimum number of requests beyond a quantile in each arm. With fewer its variance is far too small, so no
/// difference is estimated.
pub(crate) const MIN_BEYOND_QUANTILE: f64 = 20.0;

/// A metric in the first arm and in another one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison {
    pub(crate) values: [f64; 2],
    /// `None` while an arm has traffic in fewer than [`MIN_GROUPS`] groups.
    pub(crate) estimate: Option<Estimate>,
}

/// The counters that make a [`Metric`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fraction {
    part: Counter,
    whole: Counter,
    /// True if the metric is the rest of the whole.
    is_rest: bool,
    is_jackknifed: bool,
}

impl Fraction {
    /// Returns the counters of a metric, unless the application reports it.
    /// Without requests, `good` is the share of packets that passed.
    pub(crate) fn of(metric: Metric, experiment: &Experiment, tally: &Tally) -> Option<Self> {
        let has_packets = experiment.changes_packets() && tally.total(0, Counter::Packets) > 0;
        let has_only_packets = has_packets && tally.total(0, Counter::Requests) == 0;
        let (part, whole) = match metric {
            Metric::Throttled if experiment.changes_packets() => {
                (Counter::Dropped, Counter::Packets)
            }
            Metric::Good if has_only_packets => (Counter::Dropped, Counter::Packets),
            Metric::Own(_) => return None,
            Metric::Reconnects => (Counter::Reconnects, Counter::Syns),
            Metric::Errors => (Counter::Errors, Counter::Requests),
            Metric::Throttled => (Counter::Throttled, Counter::Requests),
            Metric::Slow => (Counter::Slow, Counter::Requests),
            Metric::Good => (Counter::Good, Counter::Requests),
            Metric::Retries => (Counter::Retries, Counter::Requests),
        };
        Some(Self {
            part,
            whole,
            is_rest: metric == Metric::Good && has_only_packets,
            is_jackknifed: false,
        })
    }

    /// Returns the same metric with the variance of [`Ratio::jackknifed`].
    pub(crate) const fn jackknifed(self) -> Self {
        Self {
            is_jackknifed: true,
            ..self
        }
    }

    /// Returns the value in an arm; `None` without traffic.
    pub(crate) fn ratio(self, tally: &Tally, arm: usize) -> Option<Ratio> {
        let wholes = numbers(tally, arm, self.whole);
        let mut parts = numbers(tally, arm, self.part);
        if self.is_rest {
            parts = core::array::from_fn(|group| wholes[group] - parts[group]);
        }
        let ratio = Ratio::new(&parts, &wholes)?;
        Some(match self.is_jackknifed {
            true => ratio.jackknifed(&wholes),
            false => ratio,
        })
    }

    /// Compares an arm with the first. The counts of a warm-up remove the differences that existed before.
    pub(crate) fn compare(
        self,
        tally: &Tally,
        warm_up: Option<&Tally>,
        arm: usize,
        shares: &[f64],
    ) -> Option<Comparison> {
        let pair = |tally| Some([self.ratio(tally, 0)?, self.ratio(tally, arm)?]);
        let now = pair(tally)?;
        let warm_up = warm_up.filter(|warm_up| {
            widening(&[0, arm].map(|arm| numbers(warm_up, arm, self.whole))).is_some()
        });
        let sizes = [shares[0], shares[arm]];
        let mut estimate = match warm_up.and_then(pair) {
            Some(earlier) => Estimate::adjusted(&now, &earlier, sizes),
            None => Estimate::absolute(&now, sizes),
        };
        let values = now.map(|ratio| ratio.value);
        let totals = [0, arm].map(|arm| tally.total(arm, self.whole) as f64);
        let floor = totals.map(|total| least_spread(&values, &totals) / total);
        estimate.variance = estimate.variance.max(floor[0] + floor[1]);
        Some(Comparison {
            values,
            estimate: widened(estimate, tally, arm, self.whole),
        })
    }
}

/// Returns the variance of one request if all were independent, and one more had each outcome.
///
/// Groups without a single error do not differ at all. That must not pass for certainty.
pub(crate) fn least_spread(values: &[f64], totals: &[f64]) -> f64 {
    let parts = (values.iter().zip(totals)).map(|(value, total)| value.clamp(0.0, 1.0) * total);
    let pooled = (parts.sum::<f64>() + 1.0) / (totals.iter().sum::<f64>() + 2.0);
    pooled * (1.0 - pooled)
}

/// Compares the metric at a position among those that the application reports. Values are shares of users, or amounts.
pub(crate) fn own(
    experiment: &Experiment,
    sums: &Sums,
    metric: usize,
    arm: usize,
    shares: &[f64],
) -> Option<Comparison> {
    let cap = experiment.metrics.get(metric)?.cap();
    let sizes = [sums.sizes(0), sums.sizes(arm)];
    let pair = [
        Ratio::new(&sums.values(0, metric), &sizes[0])?,
        Ratio::new(&sums.values(arm, metric), &sizes[1])?,
    ];
    let Estimate {
        difference,
        variance,
    } = Estimate::absolute(&pair, [shares[0], shares[arm]]);
    let values = pair.map(|ratio| ratio.value);
    let users = sizes.each_ref().map(|groups| groups.iter().sum::<f64>());
    let variance = match cap {
        Some(_) => {
            variance + one_more_at_cap(values[0], users[0]) + one_more_at_cap(values[1], users[1])
        }
        None => variance.max(least_spread(&values, &users) * (users[0].recip() + users[1].recip())),
    };
    let unit = cap.unwrap_or(1.0);
    let estimate = widening(&sizes).map(|factor| Estimate {
        difference: difference * unit,
        variance: variance * factor * unit * unit,
    });
    Some(Comparison {
        values: values.map(|value| value * unit),
        estimate,
    })
}

/// Returns the variance that one more user at the far end of the range would add to a mean, in caps. An arm may just
/// not have met its large buyers yet.
pub(crate) fn one_more_at_cap(mean: f64, users: f64) -> f64 {
    let shift = mean.max(1.0 - mean) / users;
    shift * shift
}

/// Compares a quantile of the latency. Values are seconds, and the difference is that of their logarithms.
pub(crate) fn latency(tally: &Tally, arm: usize, share: f64) -> Option<Comparison> {
    let quantile = |arm| Quantile::new(tally.histograms(arm), share);
    let has_enough =
        |arm| total(tally.histograms(arm).as_flattened()) * (1.0 - share) >= MIN_BEYOND_QUANTILE;
    let (a, b) = (quantile(0)?, quantile(arm)?);
    let estimate = Estimate {
        difference: b.log_seconds - a.log_seconds,
        variance: a.variance + b.variance,
    };
    Some(Comparison {
        values: [exp(a.log_seconds), exp(b.log_seconds)],
        estimate: widened(estimate, tally, arm, Counter::Requests)
            .filter(|_| has_enough(0) && has_enough(arm)),
    })
}

/// Compares the traffic for each assigned unit. Values are the counts of arms of the first one's size,
/// and the difference is relative.
pub(crate) fn volume(tally: &Tally, arm: usize, shares: &[f64]) -> Option<Comparison> {
    let mut counters = [Counter::Requests, Counter::Packets].into_iter();
    let counter = counters.find(|&counter| tally.total(0, counter) > 0)?;
    let ratio = |arm: usize| {
        let size = shares[arm] / shares[0] / GROUPS as f64;
        Ratio::new(&numbers(tally, arm, counter), &[size; GROUPS])
    };
    let pair = [ratio(0)?, ratio(arm)?];
    Some(Comparison {
        estimate: widened(Estimate::relative(&pair), tally, arm, counter),
        values: pair.map(|ratio| ratio.value),
    })
}

fn numbers(tally: &Tally, arm: usize, counter: Counter) -> [f64; GROUPS] {
    tally.groups(arm, counter).map(|count| count as f64)
}

fn widened(estimate: Estimate, tally: &Tally, arm: usize, whole: Counter) -> Option<Estimate> {
    let variance = estimate.variance * widening(&[0, arm].map(|arm| numbers(tally, arm, whole)))?;
    (variance > 0.0).then_some(Estimate {
        variance,
        ..estimate
    })
}

/// Returns the factor for a variance that only some groups gave: 1 with all, `None` with too few.
///
/// Such a variance is itself uncertain. The factor follows the square of Student's t at three standard
/// errors, where the tests decide.
fn widening(sizes: &[[f64; GROUPS]; 2]) -> Option<f64> {
    let in_use = |arm: usize| sizes[arm].iter().filter(|&&size| size > 0.0).count();
    let groups = in_use(0).min(in_use(1));
    let factor = |groups: usize| 1.0 + 5.0 / (groups - 4) as f64;
    (groups >= MIN_GROUPS).then(|| factor(groups) / factor(GROUPS))
}
