//! The tables that say how arms are judged: `[[metric]]`, `[decide]` and `[[guard]]`.

use std::ops::RangeInclusive;

use weir_model::{
    experiment::{Decide, Guard, MAX_NAME_BYTES, MAX_OWN_METRICS, Metric, OwnMetric},
    policy::PartsPerMillion,
};

use crate::{Diagnostic, Severity, Table, Value, quantity, requests::web};

/// The smallest and the largest cap.
const CAPS: RangeInclusive<f64> = 0.001..=1e12;

/// Maximum length of a metric's name.
const MAX_METRIC_NAME_BYTES: usize = 63;

/// The names that reports have for what Weir only shows.
const SHOWN: [&str; 3] = ["latency_p50", "latency_p99", "volume"];

/// Reads all `[[metric]]`.
pub(super) fn own(root: &mut Table<'_>) -> Option<Vec<OwnMetric>> {
    let tables = root.tables("metric")?;
    if let Some(surplus) = tables.get(MAX_OWN_METRICS) {
        let found = tables.len();
        surplus.error(Diagnostic::new(format!(
            "the file has {found} times [[metric]], expected at most {MAX_OWN_METRICS}"
        )));
        return None;
    }
    let mut metrics = Vec::new();
    for table in tables {
        metrics.push(metric(table, &metrics));
    }
    metrics.into_iter().collect()
}

fn metric(mut table: Table<'_>, earlier: &[Option<OwnMetric>]) -> Option<OwnMetric> {
    let name_value = table.required("name", "\"purchase\"");
    let name = name_value
        .as_ref()
        .and_then(|value| value.parsed(|text| name(text, earlier)));
    let event = table.optional_as("event", |value| value.parsed(event));
    let cap = table.optional_as("cap", |value| cap(&value));
    let better = table.optional_as("better", |value| {
        value.one_of(&[("higher", true), ("lower", false)])
    });
    table.misplaced(&[
        ("least", "[decide]"),
        ("worse_by", "[[guard]]"),
        ("within", "[experiment]"),
    ]);
    table.finish();
    let name = name?;
    let metric = OwnMetric {
        event: event?.unwrap_or_else(|| name.clone()),
        name,
        cap_millionths: cap?.map(|cap| (cap * 1e6).round() as u64),
        is_higher_better: better?.unwrap_or(true),
    };
    let is_share_of_event = |one: &&OwnMetric| one.cap().is_none() && one.event == metric.event;
    if let Some(same) = earlier
        .iter()
        .flatten()
        .find(is_share_of_event)
        .filter(|_| metric.cap().is_none())
    {
        let warning = Diagnostic::new(format!(
            "without `cap` this is a share of users, the same as `{}`",
            same.name
        ));
        name_value?.warning(warning.suggest(
            "for the mean of amounts, add a `cap` near the 99th percentile of a buyer's total",
        ));
    }
    Some(metric)
}

fn name(text: &str, earlier: &[Option<OwnMetric>]) -> Result<String, Diagnostic> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let error =
        if !(1..=MAX_METRIC_NAME_BYTES).contains(&text.len()) || !text.bytes().all(is_allowed) {
            web::is_not(
                text,
                &format!(
                    "a name of 1 to {MAX_METRIC_NAME_BYTES} letters, digits, \"-\", \"_\" and \".\""
                ),
            )
        } else if SHOWN.contains(&text)
            || Metric::BUILT_IN
                .iter()
                .any(|(name, _)| name.eq_ignore_ascii_case(text))
        {
            Diagnostic::new(format!("`{text}` is a metric that Weir counts itself"))
        } else if earlier
            .iter()
            .flatten()
            .any(|other| other.name.eq_ignore_ascii_case(text))
        {
            Diagnostic::new(format!(
                "the name \"{text}\" is already used by another [[metric]]"
            ))
        } else {
            return Ok(text.to_string());
        };
    Err(error.suggest("choose another name, and write that of the event in `event`"))
}

fn event(text: &str) -> Result<String, Diagnostic> {
    match text.len() {
        1..=MAX_NAME_BYTES => Ok(text.to_string()),
        bytes => Err(Diagnostic::new(format!(
            "`event` has {bytes} bytes, expected 1 to {MAX_NAME_BYTES}"
        ))),
    }
}

fn cap(value: &Value<'_>) -> Option<f64> {
    let cap = number(value, CAPS)?;
    let step = cap / f64::from(OwnMetric::FULL);
    if step > 1.0 {
        let note = Diagnostic::new(format!(
            "with this cap, each amount is rounded to a multiple of {step}"
        ));
        value.remark(
            Severity::Note,
            note.suggest("choose about the 99th percentile of a buyer's total"),
        );
    }
    Some(cap)
}

/// Reads an amount, with or without quotation marks.
fn number(value: &Value<'_>, bounds: RangeInclusive<f64>) -> Option<f64> {
    let text = value
        .written()
        .trim_matches(['"', '\''])
        .trim()
        .replace('_', "");
    let number = text.parse().ok().filter(|number| bounds.contains(number));
    if number.is_none() {
        let (least, most) = bounds.into_inner();
        let error = format!(
            "`{}` is an amount, so it must be a number from {least} to {most}",
            value.key()
        );
        value.error(
            Diagnostic::new(error)
                .suggest("write it like 49.5, without a currency or a percent sign"),
        );
    }
    number
}

/// Returns the rule of a file without `[decide]`.
pub(super) fn default_decide(own: &[OwnMetric]) -> Decide {
    let metric = if own.is_empty() {
        Metric::Good
    } else {
        Metric::Own(0)
    };
    Decide {
        metric,
        least: default_least(metric, own),
    }
}

/// Returns one percentage point. An amount has no usual size, so any difference in it matters.
fn default_least(metric: Metric, own: &[OwnMetric]) -> PartsPerMillion {
    PartsPerMillion(cap_of(metric, own).map_or(10_000, |_| 0))
}

fn cap_of(metric: Metric, own: &[OwnMetric]) -> Option<f64> {
    match metric {
        Metric::Own(position) => own[position].cap(),
        _ => None,
    }
}

/// Reads `metric`, and a difference in percentage points or as an amount.
fn rule<'d>(
    table: &mut Table<'d>,
    difference: Option<Value<'d>>,
    own: &[OwnMetric],
) -> Option<(Metric, Option<PartsPerMillion>, Value<'d>)> {
    let value = table.required("metric", "\"errors\"");
    let names = own
        .iter()
        .enumerate()
        .map(|(position, one)| (one.name.as_str(), Metric::Own(position)));
    let names: Vec<_> = names.chain(Metric::BUILT_IN).collect();
    let metric = value.as_ref().and_then(|value| value.one_of(&names));
    let parts = match (difference, metric.and_then(|metric| cap_of(metric, own))) {
        (Some(value), Some(cap)) => Some((number(&value, 0.0..=cap)? / cap * 1e6).round() as u64),
        (Some(value), None) => Some(value.amount(quantity::percentage)?.of(1_000_000)),
        (None, _) => None,
    };
    let parts = parts.and_then(|parts| u32::try_from(parts).ok());
    Some((metric?, parts.map(PartsPerMillion), value?))
}

pub(super) fn decide<'d>(mut table: Table<'d>, own: &[OwnMetric]) -> Option<(Decide, Value<'d>)> {
    let least = table.optional("least");
    let read = rule(&mut table, least, own);
    table.not_supported_yet(&["triggered"]);
    table.finish();
    let (metric, least, value) = read?;
    let least = least.unwrap_or_else(|| default_least(metric, own));
    Some((Decide { metric, least }, value))
}

/// Reads all `[[guard]]`. `own` is `None` after an error in a `[[metric]]`.
pub(super) fn guards<'d>(
    root: &mut Table<'d>,
    own: Option<&[OwnMetric]>,
    sees_requests: bool,
) -> Option<Vec<(Guard, Value<'d>)>> {
    let tables = root.tables("guard")?;
    if tables.is_empty() && root.is_whole() {
        let warning =
            Diagnostic::new("the file has no [[guard]]: harm would not end the experiment");
        root.warning(warning.suggest(match sees_requests {
            true => "add one with metric = \"errors\" and worse_by = \"0.2%\"",
            false => "add one on a [[metric]]",
        }));
    }
    let mut guards: Vec<(Guard, Value<'_>)> = Vec::new();
    for mut table in tables {
        let worse_by = table.required("worse_by", "\"0.2%\"");
        let read = rule(&mut table, worse_by, own?);
        table.finish();
        let Some((metric, Some(worse_by), value)) = read else {
            continue;
        };
        match guards.iter().find(|(guard, _)| guard.metric == metric) {
            Some((_, first)) => value.error(Diagnostic::new(format!(
                "`{}` already has a guard on line {}",
                value.string()?,
                first.line()
            ))),
            None => guards.push((Guard { metric, worse_by }, value)),
        }
    }
    Some(guards)
}
