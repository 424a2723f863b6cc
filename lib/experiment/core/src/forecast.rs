//! The smallest effect that an experiment will find.

use alloc::{string::String, vec::Vec};
use core::time::Duration;

use libm::sqrt;
use serde::Serialize;
use weir_model::experiment::{Experiment, SLOTS, arm_ranges};

use crate::{
    comparison::{Fraction, MIN_GROUPS, least_spread, one_more_at_cap},
    rows::MAX_USERS,
    tally::{Counter, Tally},
};

/// The standard errors that the last test finds with a power of 80 %, if one, two or three new arms share its level of
/// 0.04: z(1 − 0.02 / arms) + z(0.8).
const DETECTABLE_ERRORS: [f64; 3] = [2.895, 3.168, 3.316];

/// The number of steps towards a difference or a number of users, each of which depends on the variance that it gives.
const ROUNDS: usize = 64;

/// Returns the smallest difference that is found in four of five experiments, if it has this variance at the end.
pub(crate) fn detectable(experiment: &Experiment, variance: f64) -> f64 {
    DETECTABLE_ERRORS[experiment.arms.len() - 2] * sqrt(variance)
}

/// A metric of the application, as it is before the experiment.
#[derive(Clone, Copy, Debug)]
pub struct Baseline {
    /// The users who would be exposed for the first time in a day, if all took part.
    pub users_per_day: f64,
    /// The share of users with the event, or the mean of their totals.
    pub value: f64,
    /// The standard deviation of the totals. `None` stands for the largest that the value allows, which a share has.
    pub deviation: Option<f64>,
}

/// The prospects of an experiment that has not started. Differences are fractions, or amounts.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Forecast {
    /// The metric that decides.
    pub metric: String,
    /// Its value in the recorded traffic.
    pub value: f64,
    /// The smallest difference that the planned length finds in four of five experiments.
    pub detectable: f64,
    /// The smallest difference that matters.
    pub least: f64,
    /// The length that finds `least`; `None` if no length does.
    pub needed_s: Option<u64>,
}

impl Forecast {
    /// Returns the prospects of the smallest new arm. `all` has the requests of all units in one arm, from
    /// a time of `recorded`. Returns `None` if they are too few.
    #[must_use]
    pub fn new(experiment: &Experiment, all: &Tally, recorded: Duration) -> Option<Self> {
        let groups = all.groups(0, Counter::Requests);
        let in_use = groups.iter().filter(|&&requests| requests > 0).count();
        (in_use >= MIN_GROUPS && !recorded.is_zero()).then_some(())?;
        let metric = experiment.decide.metric;
        let ratio = Fraction::of(metric, experiment, all)?.ratio(all, 0)?;
        let requests = all.total(0, Counter::Requests) as f64;
        let of_all = (ratio.variance()).max(least_spread(&[ratio.value], &[requests]) / requests);
        let [first, smallest] = sizes(experiment)?;
        let of_difference = of_all / first + of_all / smallest;
        // The variance falls with the time, so this is the difference that one second finds.
        let in_a_second = detectable(experiment, of_difference * recorded.as_secs_f64());
        let least = experiment.difference(metric, experiment.decide.least);
        Some(Self {
            metric: experiment.name_of(metric).into(),
            value: ratio.value,
            detectable: in_a_second / sqrt(experiment.length.as_secs_f64()),
            least,
            needed_s: (least > 0.0).then(|| (in_a_second * in_a_second / (least * least)) as u64),
        })
    }

    /// Returns the prospects of the smallest new arm if the application reports the deciding metric. Returns `None` if
    /// the users are too few to find any difference.
    #[must_use]
    pub fn of_users(experiment: &Experiment, baseline: Baseline) -> Option<Self> {
        let metric = experiment.own(experiment.decide.metric)?;
        let cap = metric.cap().unwrap_or(1.0);
        let mean = baseline.value / cap;
        // An arm changes the number of buyers rather than their amounts, so the mean square follows the mean.
        let square_per_mean = baseline.deviation.map_or(1.0, |deviation| {
            (mean + deviation * deviation / (cap * cap * mean)).min(1.0)
        });
        let spread = |mean: f64| mean * (square_per_mean - mean);
        let sizes = sizes(experiment)?;
        let found_with = |users: f64, difference: f64| {
            let [few, many] =
                [sizes[0].min(sizes[1]), sizes[0].max(sizes[1])].map(|size| size * users);
            let changed = spread(mean + difference)
                .max(spread(mean - difference))
                .max(spread(mean));
            let added = metric.cap().map_or(0.0, |_| {
                one_more_at_cap(mean, few) + one_more_at_cap(mean, many)
            });
            detectable(experiment, changed / few + spread(mean) / many + added)
        };
        let per_second = baseline.users_per_day / 86_400.0;
        let most_users = MAX_USERS as f64 * f64::from(SLOTS) / f64::from(experiment.share);
        let closed_part = 1.0 - experiment.within.div_duration_f64(experiment.length);
        let users = (per_second * experiment.length.as_secs_f64()).min(most_users) * closed_part;
        let found = (0..ROUNDS).fold(0.0, |difference, _| found_with(users, difference));
        let least = experiment.difference(experiment.decide.metric, experiment.decide.least);
        let needed = (0..ROUNDS).fold(users, |users, _| {
            users * found_with(users, least / cap) / (least / cap)
        });
        (users * sizes[0].min(sizes[1]) >= MIN_GROUPS as f64).then(|| Self {
            metric: metric.name.clone(),
            value: baseline.value,
            detectable: found * cap,
            least,
            needed_s: (needed <= most_users).then(|| {
                ((needed / per_second) as u64).saturating_add(experiment.within.as_secs())
            }),
        })
    }
}

/// Returns the parts of all units in the first arm, and in the smallest other one.
fn sizes(experiment: &Experiment) -> Option<[f64; 2]> {
    let weights: Vec<u32> = experiment.arms.iter().map(|arm| arm.weight).collect();
    let slots = arm_ranges(&weights, experiment.share);
    let mut sizes = slots
        .iter()
        .map(|slots| slots.len().max(1) as f64 / f64::from(SLOTS));
    Some([sizes.next()?, sizes.reduce(f64::min)?])
}
