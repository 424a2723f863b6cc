//! The table of one metric, with a line for each arm.

use alloc::{
    format,
    string::{String, ToString as _},
    vec::Vec,
};

use weir_model::experiment::Summary;

use crate::{
    recent::WINDOW,
    report::{ArmReport, Effect, Measure, Report, Role, Row, Verdict},
    text::{grouped, signed_hundredths, span},
};

/// One metric in all arms.
#[derive(Clone, Debug)]
pub struct Table {
    /// The name of the metric.
    pub metric: String,
    /// True if it is counted by users rather than by requests or packets.
    pub has_users: bool,
    /// The first arm, and then the others.
    pub lines: Vec<Line>,
    /// True if an arm differs clearly.
    pub(super) stands_out: bool,
}

/// One metric in one arm. Cells without content are empty.
#[derive(Clone, Debug, Default)]
pub struct Line {
    /// The name of the arm.
    pub arm: String,
    /// The number of compared users.
    pub users: String,
    /// The value. If it is empty, the remark takes the place of all numbers.
    pub value: String,
    /// The change as a part of the first arm's value.
    pub change: String,
    /// The interval of the difference.
    pub range: String,
    /// The picture of that interval.
    pub bar: Option<Bar>,
    /// The meaning of the numbers.
    pub remark: String,
    /// The colour of the change, the bar and the remark.
    pub tone: Tone,
}

/// An interval against zero. Each number is a position from 0 to 1, on the same scale in the whole table.
#[derive(Clone, Copy, Debug)]
pub struct Bar {
    /// The position of no difference.
    pub zero: f64,
    /// The positions of the estimate and of its ends.
    pub effect: Effect,
}

/// The meaning of a change for users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    /// Nothing is proved, or the metric has no better direction.
    #[default]
    Plain,
    /// The arm is better.
    Good,
    /// The arm is worse.
    Bad,
}

/// Returns the tables of the metrics that the file names, and those of the others; none without any counts.
pub(super) fn all(summary: &Summary, report: &Report) -> (Vec<Table>, Vec<Table>) {
    if report
        .arms
        .iter()
        .flat_map(|arm| &arm.rows)
        .all(|row| row.values.is_none())
    {
        return Default::default();
    }
    let mut kinds: Vec<&Row> = Vec::new();
    for row in report.arms.iter().flat_map(|arm| &arm.rows) {
        if !kinds.iter().any(|kind| is_same_kind(kind, row)) {
            kinds.push(row);
        }
    }
    let is_named = |kind: &&Row| kind.role != Role::Shown || matches!(kind.metric, Measure::Own(_));
    let (named, others) = kinds.into_iter().partition(is_named);
    let tables = |kinds: Vec<&Row>| {
        kinds
            .into_iter()
            .filter_map(|kind| table(summary, report, kind))
            .collect()
    };
    (tables(named), tables(others))
}

/// Compares metrics and roles, but not the numbers of roles, which JSON may have rounded.
fn is_same_kind(one: &Row, other: &Row) -> bool {
    one.metric == other.metric
        && core::mem::discriminant(&one.role) == core::mem::discriminant(&other.role)
}

/// Returns the table of the rows that are like `kind`; `None` if only stopped arms have one.
fn table(summary: &Summary, report: &Report, kind: &Row) -> Option<Table> {
    // The numbers of an arm that was stopped earlier do not fit those of the first arm any more.
    let is_outdated = |arm: &ArmReport| {
        arm.stopped_after_s
            .is_some_and(|after| after < report.elapsed_s)
    };
    let rows = Vec::from_iter(report.arms.iter().map(|arm| {
        arm.rows
            .iter()
            .find(|row| is_same_kind(row, kind) && !is_outdated(arm))
    }));
    let current = || rows.iter().flatten();
    current().next()?;
    let values = Vec::from_iter(current().filter_map(|row| row.values).flatten());
    let ends = current()
        .filter_map(|row| row.effect)
        .flat_map(|effect| [effect.low, effect.high]);
    let (left, right) = ends.fold((0.0, 0.0), |(left, right), end| {
        (end.min(left), end.max(right))
    });
    let position = |difference: f64| (difference - left) / (right - left);
    let users = report
        .users
        .as_ref()
        .filter(|_| matches!(kind.metric, Measure::Own(_)));
    let numbers = |position: usize, name: &str, value: Option<f64>| Line {
        arm: name.into(),
        users: users
            .and_then(|users| users.compared.get(position))
            .map(|&count| grouped(count as f64, 0))
            .unwrap_or_default(),
        value: value
            .map(|value| kind.value(value, &values))
            .unwrap_or_default(),
        remark: value.map_or("nothing to compare", |_| "").into(),
        ..Line::default()
    };
    let mut lines = Vec::from([numbers(0, summary.first_arm(), values.first().copied())]);
    for (index, (arm, row)) in report.arms.iter().zip(&rows).enumerate() {
        let is_stopped = arm.stopped_after_s.is_some() || arm.fired_guard().is_some();
        if is_stopped && matches!(kind.role, Role::Decides { .. }) {
            lines.push(stopped(report, arm));
        } else if let Some(row) = row {
            let line = numbers(index + 1, &arm.name, row.values.map(|values| values[1]));
            lines.push(match row.effect {
                Some(effect) => compared(
                    line,
                    row,
                    effect,
                    position,
                    meaning(summary, arm, row, effect),
                ),
                None if report.is_warm_up || row.values.is_none() => line,
                None => Line {
                    remark: too_few(row).into(),
                    ..line
                },
            });
        }
    }
    Some(Table {
        metric: kind.metric.to_string(),
        has_users: users.is_some(),
        lines,
        stands_out: current().any(|row| row.is_clear),
    })
}

fn compared(
    line: Line,
    row: &Row,
    effect: Effect,
    position: impl Fn(f64) -> f64,
    (remark, tone): (String, Tone),
) -> Line {
    let base = if row.is_relative() {
        1.0
    } else {
        row.values.unwrap_or_default()[0]
    };
    let [value, low, high] = [effect.value, effect.low, effect.high].map(&position);
    Line {
        change: if base > 0.0 {
            format!("{} %", signed_hundredths(effect.value / base))
        } else {
            String::new()
        },
        range: format!(
            "{} to {}{}",
            row.signed(effect.low),
            row.signed(effect.high),
            row.unit()
        ),
        bar: Some(Bar {
            zero: position(0.0),
            effect: Effect { value, low, high },
        }),
        remark,
        tone,
        ..line
    }
}

const fn too_few(row: &Row) -> &'static str {
    match (row.role, &row.metric) {
        (_, Measure::LatencyP50 | Measure::LatencyP99) => "too few requests or users",
        (Role::Guard { .. }, _) => "guard: too few users",
        _ => "too few users",
    }
}

fn stopped(report: &Report, arm: &ArmReport) -> Line {
    let mut remark = format!(
        "stopped after {}",
        span(arm.stopped_after_s.unwrap_or(report.elapsed_s))
    );
    if let Some(
        row @ Row {
            values: Some(values),
            ..
        },
    ) = arm.fired_guard()
    {
        let verb = if values[1] > values[0] {
            "rose"
        } else {
            "fell"
        };
        let [from, to] = values.map(|value| row.value(value, values));
        remark += &format!(": {} {verb} from {from} to {to}", row.metric);
    }
    Line {
        arm: arm.name.clone(),
        remark,
        tone: Tone::Bad,
        ..Line::default()
    }
}

fn meaning(summary: &Summary, arm: &ArmReport, row: &Row, effect: Effect) -> (String, Tone) {
    let with_size = |words: &str| format!("{words} ({}{})", row.signed(effect.value), row.unit());
    let most_harm = row.harm(effect.low).max(row.harm(effect.high));
    match (row.role, arm.verdict) {
        (Role::Decides { .. }, Verdict::Better) => (with_size("better"), Tone::Good),
        (Role::Decides { .. }, Verdict::Worse) => (with_size("worse"), Tone::Bad),
        (Role::Decides { .. }, Verdict::NotKnownYet) if !summary.is_live() => {
            (with_size("may be chance"), Tone::Plain)
        }
        (Role::Decides { .. }, verdict) => (with_size(&verdict.to_string()), Tone::Plain),
        (Role::Guard { worse_by }, _) if row.is_clear => {
            let time = if row.is_recent {
                format!(" in the last {} s", WINDOW.as_secs())
            } else {
                String::new()
            };
            (
                format!(
                    "guard: surely worse by more than {}{time}",
                    row.size(worse_by)
                ),
                Tone::Bad,
            )
        }
        (Role::Guard { .. }, _) if most_harm <= 0.0 => {
            ("guard: surely not worse".into(), Tone::Plain)
        }
        (Role::Guard { .. }, _) => (
            format!(
                "guard: surely not worse by more than {}",
                row.size(most_harm)
            ),
            Tone::Plain,
        ),
        (Role::Shown, _) if !row.is_clear => (String::new(), Tone::Plain),
        (Role::Shown, _) if row.metric == Measure::Volume => ("stands out".into(), Tone::Plain),
        (Role::Shown, _) if most_harm > 0.0 => ("stands out as worse".into(), Tone::Bad),
        (Role::Shown, _) => ("stands out as better".into(), Tone::Good),
    }
}
