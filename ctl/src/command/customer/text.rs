//! The output of `weir customer` for people.

use weir_model::{
    customer_report::{CustomerReport, LimitUse, NumbersSource, OverrideReport, PlanSource},
    requests::Numbers,
};
use weir_system::unix_ms;

use crate::{
    number::{grouped, span},
    table::{Align, Cell, Table, Tone, output_has_colour, printable},
};

pub(super) fn set(overrides: &[OverrideReport]) -> String {
    let line = |one: &OverrideReport| {
        format!(
            "{}: {}{}\n",
            printable(&one.customer),
            setting(one),
            time_left_after_comma(one)
        )
    };
    overrides.iter().map(line).collect()
}

pub(super) fn removed(overrides: &[OverrideReport]) -> String {
    if overrides.is_empty() {
        return "the customer has no such override; nothing was changed\n".to_owned();
    }
    let line = |one: &OverrideReport| {
        format!("{}: no longer {}\n", printable(&one.customer), setting(one))
    };
    overrides.iter().map(line).collect()
}

pub(super) fn list(overrides: &[OverrideReport]) -> String {
    if overrides.is_empty() {
        return "no overrides\n".to_owned();
    }
    let has_ignored = overrides.iter().any(|one| one.ignored.is_some());
    let names = ["CUSTOMER", "OVERRIDE", "LEFT", "AUTHOR", "REASON"]
        .into_iter()
        .chain(has_ignored.then_some("IGNORED BECAUSE"));
    let mut table = Table::new(
        &Vec::from_iter(names.map(|name| (name, Align::Left))),
        output_has_colour(),
    );
    for one in overrides {
        let texts = [
            printable(&one.customer),
            setting(one),
            time_left(one).unwrap_or_default(),
            printable(&one.author),
            printable(&one.reason),
        ];
        let ignored = one
            .ignored
            .as_ref()
            .map(|cause| Cell::new(cause, Tone::Changed));
        table.row(texts.map(Cell::or_missing).into_iter().chain(ignored));
    }
    table.to_string()
}

pub(super) fn customer(report: &CustomerReport) -> String {
    let suspension = if report.is_suspended {
        ", suspended"
    } else {
        ""
    };
    let month = report
        .month_starts
        .map(|day| format!(", months from day {day}"))
        .unwrap_or_default();
    let mut text = format!(
        "{}   {}{month}{suspension}\n",
        printable(&report.customer),
        plan(report)
    );
    let columns =
        ["LIMIT", "NUMBERS", "USED", "RESTORED IN", "SOURCE"].map(|name| (name, Align::Left));
    let mut table = Table::new(&columns, output_has_colour());
    for limit in &report.limits {
        let restored = limit
            .reset_ms
            .filter(|ms| *ms > 0)
            .map(span)
            .unwrap_or_default();
        table.row(
            [
                limit.name.clone(),
                Numbers::in_unit(&limit.numbers, limit.unit.as_deref()),
                used(limit),
                restored,
                source(report, limit),
            ]
            .map(Cell::or_missing),
        );
    }
    match report.limits.is_empty() {
        true => text += "no limit has \"customer\" in its `per`\n",
        false => text += &table.to_string(),
    }
    if !report.overrides.is_empty() {
        text += &format!("\n{}", list(&report.overrides));
    }
    text
}

fn plan(report: &CustomerReport) -> String {
    let Some(source) = report.plan_source else {
        return "plan unknown (name it with --plan)".to_owned();
    };
    let by_override = report
        .overrides
        .iter()
        .find(|one| one.plan.is_some() && !one.author.is_empty());
    let source = match (source, by_override) {
        (PlanSource::Override, Some(one)) => format!("override by {}", printable(&one.author)),
        (PlanSource::Override, None) => "override".to_owned(),
        (PlanSource::Given, _) => "from --plan".to_owned(),
        (PlanSource::ApiKey, _) => "from its API keys".to_owned(),
    };
    match &report.plan {
        Some(plan) => format!("plan {} ({source})", printable(plan)),
        None => format!("no plan ({source})"),
    }
}

fn used(limit: &LimitUse) -> String {
    match (limit.used, limit.has_counter, limit.capacity) {
        (Some(used), ..) => match limit.part {
            Some(part) => format!(
                "{} of this region's {}",
                grouped(used),
                grouped(part.into())
            ),
            None => grouped(used),
        },
        (None, true, _) => "unknown".to_owned(),
        (None, false, Some(_)) => "several counters".to_owned(),
        (None, false, None) => String::new(),
    }
}

fn source(report: &CustomerReport, limit: &LimitUse) -> String {
    let own = report
        .overrides
        .iter()
        .find(|one| one.limit.as_ref() == Some(&limit.name));
    match limit.source {
        NumbersSource::Override => format!(
            "override{}",
            own.map(time_left_after_comma).unwrap_or_default()
        ),
        NumbersSource::Plan => "plan".to_owned(),
        NumbersSource::Limit => "limit".to_owned(),
    }
}

fn setting(one: &OverrideReport) -> String {
    printable(
        &match (&one.plan, &one.limit, &one.numbers, one.month_starts) {
            (Some(plan), ..) => format!("plan {plan}"),
            (_, Some(limit), Some(numbers), _) => format!(
                "{limit} = {}",
                Numbers::in_unit(numbers, one.unit.as_deref())
            ),
            (.., Some(day)) => format!("months from day {day}"),
            _ if one.is_suspension => "suspended".to_owned(),
            _ => "a setting of a newer version".to_owned(),
        },
    )
}

fn time_left(one: &OverrideReport) -> Option<String> {
    Some(span(one.ends_at_ms?.saturating_sub(unix_ms())))
}

fn time_left_after_comma(one: &OverrideReport) -> String {
    time_left(one)
        .map(|left| format!(", {left} left"))
        .unwrap_or_default()
}
