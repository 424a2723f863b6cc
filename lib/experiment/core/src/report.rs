//! The results of an experiment at one look. Their JSON is stored, and printed by `weir --json`.
//!
//! Shares and their differences are fractions: 0.01 is one percentage point.

use alloc::{string::String, vec::Vec};

use serde::{Deserialize, Deserializer, Serialize};
use weir_model::experiment::{Experiment, Metric};

use crate::rows::Users;

/// The results of an experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// True if these are the counts of the warm-up.
    pub is_warm_up: bool,
    /// The time that the counts cover.
    pub elapsed_s: u64,
    /// The planned time of the warm-up, or of the comparison.
    pub planned_s: u64,
    /// The results of each arm but the first, against the first.
    pub arms: Vec<ArmReport>,
    /// The number of sampled units in each arm, including the first.
    pub sampled_units: Vec<u64>,
    /// False once those numbers have contradicted the plan.
    pub is_split_as_planned: bool,
    /// False if a metric differed between the arms in the warm-up; `None` without its counts.
    pub were_alike: Option<bool>,
    /// The users behind the metrics that the application reports; `None` without such metrics.
    #[serde(default)]
    pub users: Option<Users>,
}

impl Report {
    /// Returns the verdict of the whole experiment: that of its most promising arm.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let verdicts = self.arms.iter().map(|arm| arm.verdict);
        verdicts.min().unwrap_or(Verdict::NotKnownYet)
    }
}

/// The results of one arm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ArmReport {
    /// The name of the arm.
    pub name: String,
    /// Its verdict.
    pub verdict: Verdict,
    /// The probability that it is better, with a flat prior. It decides nothing.
    pub likely_better: Option<f64>,
    /// The smallest difference that the planned length finds in four of five experiments.
    pub detectable: Option<f64>,
    /// The metric that decides, the guards, and then the other metrics that have counts.
    #[serde(deserialize_with = "stored_rows")]
    pub rows: Vec<Row>,
    /// The time after which a guard stopped it. All its results are then of that time.
    #[serde(default)]
    pub stopped_after_s: Option<u64>,
}

/// Reads the rows of a report, which older releases stored with lost effects.
fn stored_rows<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Row>, D::Error> {
    let rows = Vec::<Row>::deserialize(deserializer)?;
    Ok(rows.into_iter().map(Row::without_lost_effect).collect())
}

impl ArmReport {
    /// Returns the row of the guard that has stopped the arm.
    #[must_use]
    pub fn fired_guard(&self) -> Option<&Row> {
        self.rows
            .iter()
            .find(|row| row.is_clear && matches!(row.role, Role::Guard { .. }))
    }
}

/// The answer of an experiment, with the most promising first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The arm is proved to be better.
    Better,
    /// No other verdict is proved.
    NotKnownYet,
    /// The interval lies within `least`.
    NoDifference,
    /// The arm is proved to be worse, or a guard has stopped it.
    Worse,
    /// The arms do not have their planned sizes.
    NotValid,
}

/// One metric of one arm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The metric.
    pub metric: Measure,
    /// Its purpose.
    pub role: Role,
    /// Its value in the first arm and in this one; `None` without counts.
    pub values: Option<[f64; 2]>,
    /// The difference; `None` in the warm-up, without `values`, and with too few units.
    pub effect: Option<Effect>,
    /// True if any look has proved a difference; for a guard, if it has stopped the arm. For a metric
    /// that is only shown: if it stands out at this look, corrected for their number.
    pub is_clear: bool,
    /// True if a guard has proved the harm by the counts of the last 45 s. `values` and `effect` are then of those.
    #[serde(default)]
    pub is_recent: bool,
    /// The effect at earlier looks, oldest first; empty for a metric that is only shown.
    pub history: Vec<Point>,
    /// The cap of an amount. All numbers of the row are then amounts for each user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cap: Option<f64>,
    /// The direction of a metric that the application reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) is_higher_better: Option<bool>,
}

impl Row {
    /// Returns a row without counts, which is only shown.
    pub(crate) const fn shown(metric: Measure) -> Self {
        Self {
            metric,
            role: Role::Shown,
            values: None,
            effect: None,
            is_clear: false,
            is_recent: false,
            history: Vec::new(),
            cap: None,
            is_higher_better: None,
        }
    }

    /// Returns such a row for a metric that could decide.
    pub(crate) fn of(metric: Metric, experiment: &Experiment) -> Self {
        match experiment.own(metric) {
            Some(own) => Self {
                cap: own.cap(),
                is_higher_better: Some(own.is_higher_better),
                ..Self::shown(Measure::Own(own.name.clone()))
            },
            None => Self::shown(Measure::Share(metric)),
        }
    }

    /// Removes an effect without values. It is from an earlier look, at users whose rows are lost.
    pub(crate) const fn without_lost_effect(mut self) -> Self {
        if self.values.is_none() {
            self.effect = None;
            self.is_clear = false;
        }
        self
    }

    /// Returns the smallest and the largest effect that the metric can have.
    pub(crate) fn possible_differences(&self) -> (f64, f64) {
        let size = self.cap.unwrap_or(1.0);
        (
            -size,
            if self.is_relative() {
                f64::INFINITY
            } else {
                size
            },
        )
    }

    /// Returns a difference with the sign that makes harm positive.
    #[must_use]
    pub fn harm(&self, difference: f64) -> f64 {
        let is_higher_better = self
            .is_higher_better
            .unwrap_or(self.metric == Measure::Share(Metric::Good));
        if is_higher_better {
            -difference
        } else {
            difference
        }
    }
}

/// A quantity that is compared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// The median latency in seconds. Its effect is relative.
    LatencyP50,
    /// The 99th percentile, likewise.
    LatencyP99,
    /// Requests, or else packets, of an arm with the first one's size. Its effect is relative.
    Volume,
    /// A share of requests or packets.
    #[serde(untagged)]
    Share(Metric),
    /// The metric of this name that the application reports.
    #[serde(untagged)]
    Own(String),
}

/// The purpose of a row.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Role {
    /// It gives the verdict. Its interval holds at all looks together.
    Decides {
        /// The smallest difference that matters.
        least: f64,
    },
    /// It ends the experiment. Each end of its interval holds at all looks together.
    Guard {
        /// The tolerated harm.
        worse_by: f64,
    },
    /// It is only shown. Its interval holds at one look, with 95 %.
    Shown,
}

/// A difference from the first arm, with its interval.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Effect {
    /// The estimate.
    pub value: f64,
    /// The lower end.
    pub low: f64,
    /// The upper end.
    pub high: f64,
}

impl Effect {
    pub(crate) fn around(value: f64, margin: f64) -> Self {
        Self {
            value,
            low: value - margin,
            high: value + margin,
        }
    }
}

/// The effect at one look.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// The time since the arms began to differ.
    pub at_s: u64,
    /// The effect.
    #[serde(flatten)]
    pub effect: Effect,
}
