//! The smallest effect that an experiment will find.

use core::time::Duration;

use libm::sqrt;
use serde::Serialize;
use weir_model::experiment::{Experiment, Metric, SLOTS};

use crate::{
    comparison::{Fraction, MIN_GROUPS, least_spread},
    tally::{Counter, Tally},
    track::share,
};

/// The standard errors that a test at the level 0.04 finds with a power of 80 %: z(0.98) + z(0.8).
const DETECTABLE_ERRORS: f64 = 2.895;

/// Returns the difference that `length` finds, if `elapsed` gave this variance. It is too small where
/// the same users return, since more time then adds few users.
pub(crate) fn detectable(variance: f64, elapsed: Duration, length: Duration) -> f64 {
    DETECTABLE_ERRORS * sqrt(variance * elapsed.div_duration_f64(length).min(1.0))
}

/// The prospects of an experiment that has not started. Differences are fractions.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Forecast {
    /// The metric that decides.
    pub metric: Metric,
    /// Its value in the recorded traffic.
    pub value: f64,
    /// The smallest difference that the planned length finds in four of five experiments.
    pub detectable: f64,
    /// The smallest difference that matters.
    pub least: f64,
    /// The length that finds `least`; `None` if that is zero.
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
        let ratio = Fraction::of(metric, experiment, all).ratio(all, 0)?;
        let requests = all.total(0, Counter::Requests) as f64;
        let of_all = (ratio.variance()).max(least_spread(&[ratio.value], &[requests]) / requests);
        let slots = experiment.arm_slots();
        let mut sizes = slots
            .iter()
            .map(|slots| slots.len() as f64 / f64::from(SLOTS));
        let of_difference = of_all / sizes.next()? + of_all / sizes.reduce(f64::min)?;
        // The variance falls with the time, so this is the difference that one second finds.
        let in_a_second = DETECTABLE_ERRORS * sqrt(of_difference * recorded.as_secs_f64());
        let least = share(experiment.decide.least);
        Some(Self {
            metric,
            value: ratio.value,
            detectable: in_a_second / sqrt(experiment.length.as_secs_f64()),
            least,
            needed_s: (least > 0.0).then(|| (in_a_second * in_a_second / (least * least)) as u64),
        })
    }
}
