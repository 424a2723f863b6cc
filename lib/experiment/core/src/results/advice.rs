//! The one thing to do about an experiment, with its reason.

use alloc::{format, string::String, vec::Vec};

use serde::Serialize;
use weir_model::experiment::Summary;

use crate::{
    report::{ArmReport, Measure, Report, Role, Row, Verdict},
    text::span,
};

const WRONG_SPLIT: &str = "The arms do not have their planned numbers of users, so one may lose users before they are counted.";

/// The advice about a whole experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Advice {
    /// An arm is better.
    Adopt,
    /// All new arms are worse, or a guard has ended the experiment.
    Keep,
    /// The best new arm makes no difference that matters.
    Either,
    /// More counts may give an answer.
    Wait,
    /// It has ended without a verdict.
    NoAnswer,
    /// The arms do not have their planned sizes.
    DoNotTrust,
}

/// Returns the advice, and the most promising arm.
pub(super) fn of<'r>(
    summary: &Summary,
    report: Option<&'r Report>,
) -> (Advice, Option<&'r ArmReport>) {
    let harm = |arm: &ArmReport| {
        arm.rows
            .first()
            .and_then(|row| Some(row.harm(row.effect?.value)))
            .unwrap_or(f64::INFINITY)
    };
    let arms = report.iter().flat_map(|report| &report.arms);
    let best = arms.min_by(|one, other| {
        one.verdict
            .cmp(&other.verdict)
            .then(harm(one).total_cmp(&harm(other)))
    });
    let advice = match best.map_or(Verdict::NotKnownYet, |arm| arm.verdict) {
        Verdict::NotValid => Advice::DoNotTrust,
        Verdict::Better => Advice::Adopt,
        Verdict::Worse => Advice::Keep,
        _ if summary.ended_by.as_deref() == Some("guard") => Advice::Keep,
        Verdict::NoDifference => Advice::Either,
        Verdict::NotKnownYet if summary.is_live() => Advice::Wait,
        Verdict::NotKnownYet => Advice::NoAnswer,
    };
    (advice, best)
}

impl Advice {
    pub(super) fn headline(self, summary: &Summary, best: Option<&ArmReport>) -> String {
        match self {
            Self::Adopt => format!("adopt {}", best.map_or("", |arm| &arm.name)),
            Self::Keep => format!("keep {}", summary.first_arm()),
            Self::Either => "either will do".into(),
            Self::Wait => "wait".into(),
            Self::NoAnswer => "ended without an answer".into(),
            Self::DoNotTrust => "do not trust this".into(),
        }
    }

    pub(super) fn reason(
        self,
        summary: &Summary,
        report: Option<&Report>,
        best: Option<&ArmReport>,
    ) -> String {
        let Some((report, arm, row)) = best.and_then(|arm| Some((report?, arm, arm.rows.first()?)))
        else {
            return "The arms have not been compared.".into();
        };
        let metric = &row.metric;
        match (self, row.role) {
            (Self::Adopt, _) => {
                let costs = arm.rows[1..]
                    .iter()
                    .filter(|row| is_cost(row))
                    .map(|row| format!(" But it {}.", change(row)));
                format!("It {}.{}", change(row), String::from_iter(costs))
            }
            (Self::Keep, _) => {
                let worse = report
                    .arms
                    .iter()
                    .filter(|arm| arm.verdict == Verdict::Worse);
                Vec::from_iter(worse.map(harm)).join(" ")
            }
            (Self::Either, Role::Decides { least }) => {
                let equal = report
                    .arms
                    .iter()
                    .filter(|arm| arm.verdict == Verdict::NoDifference);
                let names = Vec::from_iter(equal.map(|arm| arm.name.as_str()));
                let verb = if names.len() == 1 {
                    "changes"
                } else {
                    "change"
                };
                format!(
                    "{} {verb} {metric} by less than {}.",
                    names.join(" and "),
                    row.size(least)
                )
            }
            (Self::DoNotTrust, _) => WRONG_SPLIT.into(),
            (Self::Wait, _) => outlook(summary, report, arm, row),
            _ => match row.effect {
                Some(effect) => format!(
                    "{} may change {metric} by anything from {} to {}{}; a smaller range needs more users.",
                    arm.name,
                    row.signed(effect.low),
                    row.signed(effect.high),
                    row.unit()
                ),
                None => format!("Too few users were compared in {metric}."),
            },
        }
    }

    pub(super) fn command(self, summary: &Summary, best: Option<&ArmReport>) -> Option<String> {
        let name = &summary.name;
        let can_adopt = summary.is_live()
            || summary
                .ended_by
                .as_ref()
                .is_some_and(|cause| cause != "policy");
        match self {
            Self::Adopt if can_adopt => {
                Some(format!("weir experiment adopt {name} {}", best?.name))
            }
            Self::Keep | Self::Either | Self::DoNotTrust if summary.is_live() => {
                Some(format!("weir experiment stop {name}"))
            }
            _ => None,
        }
    }
}

/// Returns true for a further metric of the application in which an arm is clearly worse.
fn is_cost(row: &Row) -> bool {
    let is_harm = row
        .effect
        .is_some_and(|effect| row.harm(effect.low).min(row.harm(effect.high)) > 0.0);
    matches!(row.metric, Measure::Own(_)) && is_harm && (row.is_clear || row.role != Role::Shown)
}

/// Describes why an arm is worse.
fn harm(arm: &ArmReport) -> String {
    match arm
        .fired_guard()
        .or(arm.rows.first().filter(|_| arm.stopped_after_s.is_none()))
    {
        Some(row) => format!("{} {}.", arm.name, change(row)),
        None => format!("A guard has stopped {}.", arm.name),
    }
}

/// Returns a predicate: `raises purchase from 4.1 % to 4.9 %`.
fn change(row: &Row) -> String {
    let values = row.values.unwrap_or_default();
    let effect = row.effect.map_or(0.0, |effect| effect.value);
    let verb = if effect > 0.0 { "raises" } else { "lowers" };
    let [from, to] = values.map(|value| row.value(value, &values));
    // The effect leaves out how the arms differed in the warm-up, so the values may contradict it.
    match (values[1] > values[0]) == (effect > 0.0) && from != to {
        true => format!("{verb} {} from {from} to {to}", row.metric),
        false => format!("{verb} {} by {}", row.metric, row.size(effect.abs())),
    }
}

/// Describes what a live experiment without a verdict waits for.
fn outlook(summary: &Summary, report: &Report, arm: &ArmReport, row: &Row) -> String {
    let metric = &row.metric;
    let users = report
        .users
        .as_ref()
        .filter(|_| matches!(metric, Measure::Own(_)));
    let mut text = match (row.values, row.effect, users) {
        _ if report.is_warm_up => "The arms do not differ before the warm-up is over.".into(),
        (None, _, Some(users)) if users.missing > 0 => {
            "Too few of the exposed users are left to compare.".into()
        }
        (None, _, Some(users))
            if users
                .in_window
                .iter()
                .chain(&users.compared)
                .all(|&count| count == 0) =>
        {
            match summary.unit.as_str() {
                "id" => {
                    "No user has been exposed yet. That takes an OFREP call with a targetingKey."
                        .into()
                }
                unit => format!(
                    "No user has been exposed yet. That takes a request with {unit} on a route that an arm changes, or an OFREP call."
                ),
            }
        }
        (None, _, Some(_)) => format!(
            "Users are compared {} after their first exposure.",
            span(summary.within_s.unwrap_or(0))
        ),
        (None, ..) => format!("There are no counts of {metric} yet."),
        (_, None, _) => "There are too few users so far.".into(),
        (Some([0.0, 0.0]), _, Some(_)) => return format!("No event has counted for {metric} yet."),
        _ => format!("The difference in {metric} may still be chance."),
    };
    if let Some(found) = arm
        .detectable
        .filter(|&found| found < row.possible_differences().1)
    {
        text += &format!(
            " By the end, the test can find a difference of {}.",
            row.size(found)
        );
    }
    text
}
