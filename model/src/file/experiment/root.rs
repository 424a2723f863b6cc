//! The whole file.

use core::{ops::RangeInclusive, time::Duration};
use std::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{
    arm::{self, ArmText},
    documents::Documents,
    splittable,
};
use crate::{
    experiment::{Decide, Experiment, Guard, MAX_ARMS, Metric, SLOTS, Unit},
    file::{
        Diagnostic, Document, LANGUAGE_VERSION, Outcome, Severity, Table, Value, quantity,
        requests::{amount, web},
        syntax,
    },
    policy::PartsPerMillion,
    requests::{Per, RequestLimit},
};

const TEN_MINUTES: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_secs(86_400);
/// The shortest and the longest planned length.
const LENGTHS: RangeInclusive<Duration> = TEN_MINUTES..=DAY.saturating_mul(90);
pub(super) const DEFAULT_SLOW: Duration = Duration::from_millis(300);
pub(super) const DEFAULT_DECIDE: Decide = Decide {
    metric: Metric::Good,
    least: PartsPerMillion(10_000),
};
/// The words that follow `weir experiment` as commands.
const COMMANDS: [&str; 6] = ["plan", "start", "stop", "adopt", "arm", "help"];
/// The metrics that the rate limit service can count, since it sees no answers.
const DESCRIPTOR_METRICS: [Metric; 3] = [Metric::Throttled, Metric::Good, Metric::Retries];

/// Returns true if a text is an experiment file, valid or not.
#[must_use]
pub fn is_experiment_file(text: &str) -> bool {
    // Most files need not be parsed.
    (text.contains("experiment") || text.contains("[[arm]]")) && {
        let document = Document::parse(text);
        document.has("experiment") || document.has("arm")
    }
}

/// Parses an experiment file. Without the documents in force, the names of limits and routes are not
/// checked, and the arms have no edits.
#[must_use]
pub fn check(text: &str, in_force: Option<&Documents<'_>>) -> Outcome<Experiment> {
    let document = Document::parse(text);
    let experiment = read(document.root(), in_force);
    document.finish(experiment)
}

/// Parses a share of all units, such as `20%`, and returns its slots.
///
/// # Errors
///
/// Returns the expected form.
pub fn share(text: &str) -> Result<u16, Diagnostic> {
    let part = quantity::percentage(text)?.meaning;
    let slots = part.of(SLOTS.into());
    let is_whole = u128::from(slots) * u128::from(part.denominator)
        == u128::from(part.numerator) * u128::from(SLOTS);
    let slots = u16::try_from(slots)
        .ok()
        .filter(|slots| *slots > 0 && is_whole);
    slots.ok_or_else(|| {
        let found = text.escape_debug();
        Diagnostic::new(format!(
            "the share is \"{found}\", expected 0.01% to 100% in steps of 0.01%"
        ))
    })
}

/// Parses the planned length of an experiment.
///
/// # Errors
///
/// Returns the expected form.
pub fn length(text: &str) -> Result<Duration, Diagnostic> {
    let length = quantity::duration(text)?;
    LENGTHS.contains(&length).then_some(length).ok_or_else(|| {
        let found = text.escape_debug();
        Diagnostic::new(format!("the length is \"{found}\", expected 10min to 90d"))
    })
}

fn read(mut root: Table<'_>, in_force: Option<&Documents<'_>>) -> Option<Experiment> {
    if let Some(version) = root.required("version", &LANGUAGE_VERSION.to_string()) {
        let _checked = version.integer(LANGUAGE_VERSION..=LANGUAGE_VERSION);
    }
    let settings = root.table_or_empty("experiment").and_then(settings);
    let arms = arms(&mut root);
    let decide = root.optional_as("decide", |value| decide(value.table()?));
    let guards = guards(&mut root);
    root.misplaced(&[("limit", "[[arm]]"), ("route", "[[arm]]")]);
    root.finish();
    let mut arms = arms?;
    let resolve = |in_force| {
        arms.iter_mut()
            .flat_map(|arm| arm.resolve(in_force))
            .collect()
    };
    let limits: Option<Vec<RequestLimit>> = in_force.map(resolve);
    let has_overrides = arms.iter().any(|arm| !arm.overrides.is_empty());
    let ((mut experiment, place), decide, guards) = (settings?, decide?, guards?);
    experiment.arms = arms.into_iter().map(|text| text.arm).collect();
    experiment.decide = decide.as_ref().map_or(DEFAULT_DECIDE, |(rule, _)| *rule);
    experiment.guards = guards.iter().map(|(guard, _)| *guard).collect();
    if experiment.arm_slots().iter().any(|slots| slots.is_empty()) {
        let error = Diagnostic::new("an arm would get less than 0.01% of all units");
        place.error(error.suggest("raise `share`, or its `weight`"));
    }
    if experiment.changes_descriptors() {
        check_descriptors(&experiment, has_overrides, &place);
    } else if let Unit::Header(name) = &experiment.unit
        && name.contains('_')
    {
        let error = Diagnostic::new("the gateway removes headers with _ in their name");
        place.error(error.suggest(format!("write \"header:{}\"", name.replace('_', "-"))));
    } else if let Some(limits) = &limits {
        check_unit(&mut experiment, limits, &place);
    }
    let metrics = guards.iter().map(|(guard, value)| (guard.metric, value));
    for (metric, value) in metrics.chain(decide.iter().map(|(rule, value)| (rule.metric, value))) {
        if experiment.changes_descriptors() && !DESCRIPTOR_METRICS.contains(&metric) {
            let error = format!("the rate limit service cannot count `{metric}`");
            value.error(Diagnostic::new(error).suggest("use throttled, good or retries"));
        } else if metric == Metric::Reconnects && limits.is_some() && !experiment.changes_packets()
        {
            let error = "`reconnects` is counted only where an arm changes a packet limit";
            value.error(Diagnostic::new(error).suggest("use `retries`"));
        }
    }
    Some(experiment)
}

/// Reads `[experiment]`, and returns it with the value at which problems of the whole are reported.
fn settings(mut table: Table<'_>) -> Option<(Experiment, Value<'_>)> {
    let name_value = table.required("name", "\"my-experiment\"");
    let name = name_value.as_ref().and_then(|value| value.parsed(name));
    let unit_value = table.required("unit", "\"source\"");
    let unit = unit_value.as_ref().and_then(|value| value.parsed(unit));
    let share = table.optional_as("share", |value| value.parsed(share));
    let layer = table.optional_as("layer", |value| value.parsed(syntax::name));
    let length = table
        .required("length", "\"7d\"")
        .and_then(|value| value.parsed(length));
    let warm_up = table.optional_as("warm_up", |value| {
        amount::duration(&value, Duration::ZERO..=*LENGTHS.end())
    });
    let slow = table.optional_as("slow", |value| {
        amount::duration(&value, Duration::from_millis(1)..=DAY)
    });
    table.not_supported_yet(&["every", "settle", "triggered"]);
    table.finish();
    let (unit, unit_value, length) = (unit?, unit_value?, length?);
    if unit == Unit::Source {
        let note = Diagnostic::new("behind a CDN the source of a packet is not the user");
        let advice = "there, use a header or a cookie, or set `trusted_proxies` for the gates";
        unit_value.remark(Severity::Note, note.suggest(advice));
    }
    let experiment = Experiment {
        name: name?,
        unit,
        share: share?.unwrap_or(SLOTS),
        layer: layer?,
        warm_up: warm_up?.unwrap_or(TEN_MINUTES.max(length / 10)),
        length,
        slow: slow?.unwrap_or(DEFAULT_SLOW),
        arms: Vec::new(),
        decide: DEFAULT_DECIDE,
        guards: Vec::new(),
    };
    Some((experiment, unit_value))
}

fn name(text: &str) -> Result<String, Diagnostic> {
    if COMMANDS.contains(&text) {
        let error =
            format!("\"{text}\" cannot be a name, since `weir experiment {text}` is a command");
        return Err(Diagnostic::new(error).suggest("choose another name"));
    }
    syntax::name(text)
}

fn unit(text: &str) -> Result<Unit, Diagnostic> {
    let (kind, name) = text
        .split_once(':')
        .map_or((text, None), |(kind, name)| (kind, Some(name)));
    match (kind.trim().to_ascii_lowercase().as_str(), name) {
        ("source", None) => Ok(Unit::Source),
        ("key", None) => Ok(Unit::Key),
        ("header", Some(name)) => web::header_name(name).map(Unit::Header),
        // A cookie's name has the same characters, but its case matters.
        ("cookie", Some(name)) => match web::header_name(name) {
            Ok(_) => Ok(Unit::Cookie(name.trim().to_string())),
            Err(_) => Err(web::is_not(name, "the name of a cookie")),
        },
        ("turns", None) => Err(Diagnostic::new("turns are not supported yet")
            .suggest("compare a limit with `per`, a route's service or a timeout")),
        _ => Err(web::is_not(text, "a unit")
            .suggest("write \"source\", \"header:NAME\", \"cookie:NAME\" or \"key\"")),
    }
}

fn arms<'d>(root: &mut Table<'d>) -> Option<Vec<ArmText<'d>>> {
    let tables = root.tables("arm")?;
    if !(2..=MAX_ARMS).contains(&tables.len()) {
        let found = tables.len();
        let error = format!("the file has {found} times [[arm]], expected 2 to {MAX_ARMS}");
        let error = Diagnostic::new(error).suggest("the first arm is what is in force");
        tables.get(MAX_ARMS).unwrap_or(root).error(error);
        return None;
    }
    let arms: Vec<Option<ArmText<'_>>> = tables.into_iter().map(arm::read).collect();
    let arms: Vec<ArmText<'_>> = arms.into_iter().collect::<Option<_>>()?;
    for (position, text) in arms.iter().enumerate() {
        let has_changes = !text.overrides.is_empty() || !text.arm.descriptor_rates.is_empty();
        if let Some(first) = arms[..position]
            .iter()
            .find(|one| one.arm.name == text.arm.name)
        {
            let (name, line) = (&text.arm.name, first.name.line());
            let error = format!("the name \"{name}\" is already used on line {line}");
            text.name.error(Diagnostic::new(error));
        } else if position == 0 && has_changes {
            let error = Diagnostic::new("the first arm is what is in force, so it changes nothing");
            text.name
                .error(error.suggest("add an [[arm]] with only a name above it"));
        }
    }
    Some(arms)
}

/// Reads `metric` and a difference in percentage points.
fn rule<'d>(
    table: &mut Table<'d>,
    difference: Option<Value<'d>>,
) -> Option<(Metric, Option<PartsPerMillion>, Value<'d>)> {
    let value = table.required("metric", "\"errors\"");
    let names = Metric::ALL.map(|metric| (metric.name(), metric));
    let metric = value.as_ref().and_then(|value| value.one_of(&names));
    let parts = match difference {
        Some(value) => Some(value.amount(quantity::percentage)?.of(1_000_000)),
        None => None,
    };
    let parts = parts.and_then(|parts| u32::try_from(parts).ok());
    Some((metric?, parts.map(PartsPerMillion), value?))
}

fn decide(mut table: Table<'_>) -> Option<(Decide, Value<'_>)> {
    let least = table.optional("least");
    let read = rule(&mut table, least);
    table.not_supported_yet(&["triggered"]);
    table.finish();
    let (metric, least, value) = read?;
    let least = least.unwrap_or(DEFAULT_DECIDE.least);
    Some((Decide { metric, least }, value))
}

fn guards<'d>(root: &mut Table<'d>) -> Option<Vec<(Guard, Value<'d>)>> {
    let tables = root.tables("guard")?;
    if tables.is_empty() && root.is_whole() {
        let warning =
            Diagnostic::new("the file has no [[guard]]: harm would not end the experiment");
        root.warning(warning.suggest("add one with metric = \"errors\" and worse_by = \"0.2%\""));
    }
    let mut guards: Vec<(Guard, Value<'_>)> = Vec::new();
    for mut table in tables {
        let worse_by = table.required("worse_by", "\"0.2%\"");
        let read = rule(&mut table, worse_by);
        table.finish();
        let Some((metric, Some(worse_by), value)) = read else {
            continue;
        };
        match guards.iter().find(|(guard, _)| guard.metric == metric) {
            Some((_, first)) => value.error(Diagnostic::new(format!(
                "`{metric}` already has a guard on line {}",
                first.line()
            ))),
            None => guards.push((Guard { metric, worse_by }, value)),
        }
    }
    Some(guards)
}

fn check_descriptors(experiment: &Experiment, has_overrides: bool, unit: &Value<'_>) {
    if has_overrides {
        let error =
            "limits of the rate limit service cannot be compared together with other changes";
        unit.error(Diagnostic::new(error).suggest("write an experiment for each"));
    } else if matches!(experiment.unit, Unit::Cookie(_)) {
        let error = Diagnostic::new("the rate limit service sees only descriptors");
        unit.error(error.suggest("write \"key\" for all their values, or \"header:KEY\" for one"));
    }
}

/// Checks that the unit fits what the arms change. `limits` are the changed request limits.
fn check_unit(experiment: &mut Experiment, limits: &[RequestLimit], place: &Value<'_>) {
    let key = splittable::common_key(&limits.iter().collect::<Vec<_>>());
    let counts_customers = limits
        .iter()
        .any(|one| one.per.iter().any(Per::is_from_credential));
    let counts_clients = limits.iter().all(RequestLimit::has_one_client_per_key);
    let has_packets = experiment.changes_packets();
    // Otherwise each arm has counters of its own.
    let has_one_arm = |limit: &RequestLimit| match experiment.unit {
        Unit::Key => true,
        Unit::Source => limit.has_one_client_per_key(),
        Unit::Header(_) | Unit::Cookie(_) => false,
    };
    if let Some(limit) = limits.iter().find(|one| one.is_strict && !has_one_arm(one)) {
        let error = Diagnostic::new(format!(
            "\"{}\" is strict, and with this unit one key could spend it in each arm",
            limit.name
        ));
        place.error(error.suggest("write unit = \"key\""));
        return;
    }
    match experiment.unit {
        // The key of a packet limit is its source.
        Unit::Key if has_packets && counts_clients && !counts_customers => {
            experiment.unit = Unit::Source
        }
        Unit::Key | Unit::Header(_) | Unit::Cookie(_) if has_packets => {
            let error = Diagnostic::new("an arm changes a packet limit, which sees only addresses");
            place.error(error.suggest("write unit = \"source\""));
        }
        Unit::Key if key.is_none() && !place.is_among_errors() => {
            let error = Diagnostic::new(
                "\"key\" needs changed limits that all have the same `per` and `prefix`",
            );
            place.error(error.suggest("write \"source\", \"header:NAME\" or \"cookie:NAME\""));
        }
        Unit::Source if counts_customers => {
            let warning = "a customer with addresses in several arms gets the limit of each";
            place.warning(Diagnostic::new(warning).suggest("write unit = \"key\""));
        }
        Unit::Source if !counts_clients && !place.is_among_errors() => {
            let warning = "a key with addresses in several arms gets the limit of each";
            place.warning(Diagnostic::new(warning).suggest("write unit = \"key\""));
        }
        Unit::Header(_) | Unit::Cookie(_) if !limits.is_empty() => {
            let warning =
                "clients choose this value, and one that sends several gets the limit of each arm";
            place.warning(Diagnostic::new(warning).suggest("unit = \"key\" prevents that"));
        }
        _ => {}
    }
}
