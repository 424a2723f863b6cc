//! One question about one arm over time: the metric that decides, or a guard.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use weir_model::experiment::{Experiment, GROUPS, Metric};

use crate::{
    comparison::Comparison,
    report::{Effect, Point, Role, Verdict},
    statistics::{distribution::student_critical, estimate::Estimate, sequential::Boundary},
};

/// The probability of a false verdict before the planned end.
const EARLY_LEVEL: f64 = 0.01;
/// The probability of a false verdict at the planned end.
const FINAL_LEVEL: f64 = 0.04;
/// The probability that any guard ends an experiment whose arms do no more harm than is tolerated.
const GUARD_LEVEL: f64 = 0.05;
/// The further probability that a guard ends it by recent counts. All looks and guards share it.
const RECENT_LEVEL: f64 = 0.01;
/// The time at which a guard's interval is tightest.
const GUARD_HORIZON: Duration = Duration::from_secs(60);
/// A guard on a metric of the application is tightest with the users of this part of the length.
const OWN_GUARD_PART: u32 = 10;

/// The least τ of a guard: one percentage point. A warm-up without errors has almost no variance, and
/// would otherwise tune the guard to harm so small that it is slow to find a real one.
const LEAST_GUARD_SCALE: f64 = 0.01;
/// The degrees of freedom of a difference between two arms.
pub(crate) const FREEDOM: u32 = 2 * (GROUPS as u32 - 1);
/// Maximum number of points in a history. Beyond it the one with the closest neighbours is removed.
const MAX_POINTS: usize = 48;

/// A question, as the definition of the experiment asks it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Question {
    pub(crate) arm: usize,
    pub(crate) metric: Metric,
    pub(crate) role: Role,
    boundary: Boundary,
    /// The number of questions that share the levels: one for each arm, or for each guard of each arm.
    rivals: f64,
    /// The time at which the interval is tightest.
    horizon: Duration,
    /// The least τ.
    scale: f64,
    /// The time before the first users are compared.
    delay: Duration,
    is_higher_better: bool,
}

impl Question {
    /// Returns the questions of an experiment: for each new arm the decision, then the guards.
    pub(crate) fn all(experiment: &Experiment) -> Vec<Self> {
        let rivals = (experiment.arms.len() - 1) as f64;
        let all_guards = rivals * experiment.guards.len() as f64;
        let least = experiment.difference(experiment.decide.metric, experiment.decide.least);
        let delay = |metric| {
            experiment
                .own(metric)
                .map_or(Duration::ZERO, |_| experiment.within)
        };
        let of_arm = |arm| {
            let metric = experiment.decide.metric;
            let decision = Self {
                arm,
                metric,
                role: Role::Decides { least },
                boundary: Boundary::TwoSided(EARLY_LEVEL / rivals),
                rivals,
                horizon: experiment.length,
                scale: least,
                delay: delay(metric),
                is_higher_better: experiment.is_higher_better(metric),
            };
            let guards = experiment.guards.iter().map(move |guard| {
                let metric = guard.metric;
                let worse_by = experiment.difference(metric, guard.worse_by);
                let (horizon, scale) = match metric {
                    Metric::Own(_) => (
                        experiment.within + experiment.length / OWN_GUARD_PART,
                        worse_by,
                    ),
                    _ => (GUARD_HORIZON, LEAST_GUARD_SCALE),
                };
                Self {
                    arm,
                    metric,
                    role: Role::Guard { worse_by },
                    boundary: Boundary::OneSided(GUARD_LEVEL / all_guards),
                    rivals: all_guards,
                    horizon,
                    scale,
                    delay: delay(metric),
                    is_higher_better: experiment.is_higher_better(metric),
                }
            });
            [decision].into_iter().chain(guards)
        };
        (1..experiment.arms.len()).flat_map(of_arm).collect()
    }

    /// Returns a difference with the sign that makes harm positive.
    pub(crate) fn harm(&self, difference: f64) -> f64 {
        if self.is_higher_better {
            -difference
        } else {
            difference
        }
    }

    /// Returns the counts of this time, as a part of those at the horizon.
    pub(crate) fn part_of_horizon(&self, elapsed: Duration) -> f64 {
        let [so_far, all] = [elapsed, self.horizon]
            .map(|time| time.saturating_sub(self.delay).max(Duration::from_secs(1)));
        so_far.div_duration_f64(all)
    }

    pub(crate) const fn is_guard(&self) -> bool {
        matches!(self.role, Role::Guard { .. })
    }
}

/// The answers to a [`Question`] so far.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Track {
    /// τ², which never changes once it is set.
    tuning: Option<f64>,
    /// Better or worse, from the first look that proved it. For a guard: worse than it tolerates.
    pub(crate) proved: Option<Verdict>,
    /// The values of both arms, if a guard's proof is from recent counts.
    pub(crate) recent: Option<[f64; 2]>,
    /// The last point is the latest look with an estimate.
    pub(crate) history: Vec<Point>,
}

impl Track {
    /// Returns the tuning. The first call sets it, from the variance that `elapsed` of traffic gave.
    pub(crate) fn tune(&mut self, question: &Question, variance: f64, elapsed: Duration) -> f64 {
        *self.tuning.get_or_insert_with(|| {
            let expected = variance * question.part_of_horizon(elapsed);
            (question.boundary.tuning(expected)).max(question.scale * question.scale)
        })
    }

    /// Takes one look. The decision's look at the planned end is an ordinary t-test.
    pub(crate) fn look(&mut self, question: &Question, estimate: Estimate, elapsed: Duration) {
        let margin = if !question.is_guard() && elapsed >= question.horizon {
            student_critical(FINAL_LEVEL / question.rivals, FREEDOM) * estimate.error()
        } else {
            let tuning = self.tune(question, estimate.variance, elapsed);
            question.boundary.margin(estimate.variance, tuning)
        };
        let harm = question.harm(estimate.difference);
        self.proved = self.proved.or(match question.role {
            Role::Guard { worse_by } => (harm - margin > worse_by).then_some(Verdict::Worse),
            _ if harm > margin => Some(Verdict::Worse),
            _ => (-harm > margin).then_some(Verdict::Better),
        });
        self.remember(estimate, margin, elapsed);
    }

    /// Takes a guard's look at recent counts: a one-sided t-test with this part of the level. A proof replaces the
    /// effect of all counts, which may show next to nothing.
    pub(crate) fn look_at_recent(
        &mut self,
        question: &Question,
        recent: Comparison,
        part: f64,
        elapsed: Duration,
    ) {
        let (Role::Guard { worse_by }, Some(estimate)) = (question.role, recent.estimate) else {
            return;
        };
        let excess = question.harm(estimate.difference) - worse_by;
        // Most looks end here, without the search for a critical value.
        if excess <= 0.0 {
            return;
        }
        let level = RECENT_LEVEL * part / question.rivals;
        let margin = student_critical(2.0 * level, FREEDOM) * estimate.error();
        if excess > margin {
            (self.proved, self.recent) = (Some(Verdict::Worse), Some(recent.values));
            self.history.pop();
            self.remember(estimate, margin, elapsed);
        }
    }

    /// Returns the latest effect.
    pub(crate) fn effect(&self) -> Option<Effect> {
        self.history.last().map(|point| point.effect)
    }

    fn remember(&mut self, estimate: Estimate, margin: f64, elapsed: Duration) {
        self.history.push(Point {
            at_s: elapsed.as_secs(),
            effect: Effect::around(estimate.difference, margin),
        });
        if self.history.len() > MAX_POINTS {
            let gaps = self
                .history
                .windows(3)
                .map(|three| three[2].at_s - three[0].at_s);
            let closest = gaps.enumerate().min_by_key(|(_, gap)| *gap);
            self.history
                .remove(closest.map_or(0, |(first, _)| first + 1));
        }
    }
}
