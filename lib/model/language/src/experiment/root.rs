//! The whole file.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use weir_model::{
    experiment::{Experiment, Guard, MAX_ARMS, Metric, SLOTS, Unit},
    requests::{Per, RequestLimit},
};

use super::{
    arm::{self, ArmText},
    documents::Documents,
    metrics, splittable, users,
};
use crate::{
    Diagnostic, Document, Outcome, Severity, Table, Value, quantity,
    requests::{amount, web},
    syntax,
};

const TEN_MINUTES: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_secs(86_400);
/// The shortest and the longest planned length.
pub const LENGTHS: RangeInclusive<Duration> = TEN_MINUTES..=DAY.saturating_mul(90);
pub(super) const DEFAULT_SLOW: Duration = Duration::from_millis(300);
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
    let version = root
        .required("version", "2")
        .and_then(|value| value.integer(1..=2));
    let own = metrics::own(&mut root);
    let has_own = own.as_ref().is_none_or(|own| !own.is_empty());
    let settings = root
        .table_or_empty("experiment")
        .and_then(|table| settings(table, has_own));
    let arms = arms(&mut root);
    let decide = root.optional_as("decide", |value| {
        metrics::decide(value.table()?, own.as_ref()?)
    });
    let sees_requests = settings
        .as_ref()
        .is_none_or(|(experiment, _)| experiment.unit != Unit::Id);
    let guards = metrics::guards(&mut root, own.as_deref(), sees_requests);
    root.misplaced(&[
        ("limit", "[[arm]]"),
        ("route", "[[arm]]"),
        ("flag", "[[arm]] or the requests file"),
    ]);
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
    if in_force.is_none() {
        arm::check_flag_types(&arms);
    }
    if experiment.unit == Unit::Id && !arms.iter().all(ArmText::sets_only_flags) {
        let error =
            Diagnostic::new("no request has the unit \"id\", so its arms can differ only in flags");
        place.error(error.suggest("write \"cookie:NAME\" or \"header:NAME\""));
    }
    let listed = Vec::from_iter(arms.iter().flat_map(|text| text.users.clone()));
    experiment.arms = arms.into_iter().map(|text| text.arm).collect();
    experiment.metrics = own?;
    if has_own && !has_overrides {
        place.warning(
            Diagnostic::new("no arm changes anything")
                .suggest("unless this is an A/A test, give one `flag = { NAME = VALUE }`"),
        );
    }
    experiment.stops_arms_alone =
        (version == Some(2) || has_own || experiment.flags().next().is_some())
            && experiment.arms.len() > 2
            && !experiment.changes_packets();
    experiment.decide = decide
        .as_ref()
        .map_or(metrics::default_decide(&experiment.metrics), |(rule, _)| {
            *rule
        });
    experiment.guards = guards.iter().map(|(guard, _)| *guard).collect();
    check_division(&mut experiment, has_overrides, limits.as_deref(), &place);
    users::check(&experiment, &listed);
    if let Some(in_force) = in_force {
        check_exposure(&experiment, in_force, &place);
    }
    let metrics = guards.iter().map(|(guard, value)| (guard.metric, value));
    for (metric, value) in metrics.chain(decide.iter().map(|(rule, value)| (rule.metric, value))) {
        check_counted(&experiment, metric, limits.is_some(), value);
    }
    Some(experiment)
}

/// Checks that the units can be divided between the arms. `limits` are the changed request limits, if they are known.
fn check_division(
    experiment: &mut Experiment,
    has_overrides: bool,
    limits: Option<&[RequestLimit]>,
    place: &Value<'_>,
) {
    if !experiment.metrics.is_empty() {
        check_own_metrics(experiment, place);
    }
    if experiment.arm_slots().iter().any(|slots| slots.is_empty()) {
        let error = Diagnostic::new("an arm would get less than 0.01% of all units");
        place.error(error.suggest("raise `share`, or its `weight`"));
    }
    if experiment.changes_descriptors() {
        check_descriptors(experiment, has_overrides, place);
    } else if let Unit::Header(name) = &experiment.unit
        && name.contains('_')
    {
        let error = Diagnostic::new("the gateway removes headers with _ in their name");
        place.error(error.suggest(format!("write \"header:{}\"", name.replace('_', "-"))));
    } else if let Some(limits) = limits {
        check_unit(experiment, limits, place);
    }
}

/// Warns if the unit does not fit the way in which the application gets a flag.
fn check_exposure(experiment: &Experiment, in_force: &Documents<'_>, unit: &Value<'_>) {
    let flags = BTreeSet::from_iter(experiment.flags());
    if flags.is_empty() {
        return;
    }
    let Ok(document) = in_force.parsed_requests() else {
        return;
    };
    for flag in flags {
        let route = document
            .routes
            .iter()
            .find(|route| route.flags().any(|sent| sent == flag));
        let (warning, advice) = match (route, experiment.unit == Unit::Id) {
            (Some(route), true) => (
                format!(
                    "no request has the unit \"id\", so the route \"{}\" will send the value in force of {flag} to all users",
                    route.name
                ),
                "write \"cookie:NAME\" or \"header:NAME\"",
            ),
            (None, false) => (
                format!(
                    "no route sends {{flag:{flag}}}, so only OFREP calls get the values of the arms"
                ),
                "add it to a route's `request_headers`, or write unit = \"id\"",
            ),
            _ => continue,
        };
        unit.warning(Diagnostic::new(warning).suggest(advice));
    }
}

/// Reads `[experiment]`, and returns it with the value at which problems of the whole are reported.
fn settings(mut table: Table<'_>, has_metrics: bool) -> Option<(Experiment, Value<'_>)> {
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
        let warm_up = amount::duration(&value, Duration::ZERO..=*LENGTHS.end())?;
if has_metrics {
let error = Diagnostic::new("an experiment with a [[metric]] has no warm-up, since each user counts from the first exposure");
value.key_error(error.suggest("remove `warm_up`"));
}
Some(warm_up) });
    let within = table.optional_as("within", |value| within(&value, length?, has_metrics));
    let slow = table.optional_as("slow", |value| {
        amount::duration(&value, Duration::from_millis(1)..=DAY)
    });
    table.not_supported_yet(&["every", "settle", "triggered"]);
    table.finish();
    let (unit, unit_value, length) = (unit?, unit_value?, length?);
    if unit == Unit::Source && !has_metrics {
        let note = Diagnostic::new("behind a CDN the source of a packet is not the user");
        let advice = "there, use a header or a cookie, or set `trusted_proxies` for the gates";
        unit_value.remark(Severity::Note, note.suggest(advice));
    }
    let (usual_warm_up, usual_within) = match has_metrics {
        true => (Duration::ZERO, length / 10),
        false => (TEN_MINUTES.max(length / 10), Duration::ZERO),
    };
    let experiment = Experiment {
        name: name?,
        decodes_cookie: matches!(unit, Unit::Cookie(_)),
        unit,
        share: share?.unwrap_or(SLOTS),
        layer: layer?,
        warm_up: warm_up?.unwrap_or(usual_warm_up),
        length,
        slow: slow?.unwrap_or(DEFAULT_SLOW),
        arms: Vec::new(),
        decide: metrics::default_decide(&[]),
        guards: Vec::new(),
        metrics: Vec::new(),
        within: within?.unwrap_or(usual_within),
        stops_arms_alone: false,
    };
    Some((experiment, unit_value))
}

fn within(value: &Value<'_>, length: Duration, has_metrics: bool) -> Option<Duration> {
    let within = amount::duration(value, Duration::from_secs(1)..=*LENGTHS.end())?;
    if !has_metrics {
        value.key_error(Diagnostic::new(
            "`within` is the time in which a user's events count, and the file has no [[metric]]",
        ));
    } else if within > length / 2 {
        let error = Diagnostic::new(
            "`within` is more than half of `length`, so most users would never be compared",
        );
        value.error(error.suggest("shorten it, or raise `length`"));
    }
    Some(within)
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
        ("id", None) => Ok(Unit::Id),
        ("header", Some(name)) => web::header_name(name).map(Unit::Header),
        // A cookie's name has the same characters, but its case matters.
        ("cookie", Some(name)) => match web::header_name(name) {
            Ok(_) => Ok(Unit::Cookie(name.trim().to_string())),
            Err(_) => Err(web::is_not(name, "the name of a cookie")),
        },
        ("turns", None) => Err(Diagnostic::new("turns are not supported yet")
            .suggest("compare a limit with `per`, a route's service or a timeout")),
        _ => Err(web::is_not(text, "a unit")
            .suggest("write \"source\", \"header:NAME\", \"cookie:NAME\", \"key\" or \"id\"")),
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

/// Checks that the application can name the unit, and that a guard can act before the first window closes.
fn check_own_metrics(experiment: &Experiment, unit: &Value<'_>) {
    let is_late = |guard: &Guard| matches!(guard.metric, Metric::Own(_));
    if matches!(experiment.unit, Unit::Source | Unit::Key) {
        let error = format!(
            "the application reports each [[metric]] for a user's name, and the unit \"{}\" is not one",
            experiment.unit
        );
        unit.error(
            Diagnostic::new(error).suggest("write \"cookie:NAME\", \"header:NAME\" or \"id\""),
        );
    } else if experiment.changes_descriptors() {
        unit.error(Diagnostic::new(
            "limits of the rate limit service cannot be compared by a [[metric]]",
        ));
    } else if experiment.unit != Unit::Id
        && !experiment.guards.is_empty()
        && experiment.guards.iter().all(is_late)
    {
        let warning = Diagnostic::new(
            "a guard on a [[metric]] acts only after the first users' `within` has passed",
        );
        unit.warning(warning.suggest("add one with metric = \"errors\" and worse_by = \"0.2%\""));
    }
}

/// Checks that the experiment has counts for the metric of a decision or a guard. `has_edits` is false if the
/// documents in force are unknown.
fn check_counted(experiment: &Experiment, metric: Metric, has_edits: bool, value: &Value<'_>) {
    let name = experiment.name_of(metric);
    if experiment.changes_descriptors() && !DESCRIPTOR_METRICS.contains(&metric) {
        let error = format!("the rate limit service cannot count `{name}`");
        value.error(Diagnostic::new(error).suggest("use throttled, good or retries"));
    } else if metric == Metric::Reconnects && has_edits && !experiment.changes_packets() {
        let error = "`reconnects` is counted only where an arm changes a packet limit";
        value.error(Diagnostic::new(error).suggest("use `retries`"));
    } else if experiment.unit == Unit::Id && experiment.own(metric).is_none() {
        let warning = format!("no request has the unit \"id\", so `{name}` will have no counts");
        value.warning(
            Diagnostic::new(warning)
                .suggest("let the application report an event for a [[metric]]"),
        );
    }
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
        Unit::Header(_) | Unit::Cookie(_) | Unit::Id => false,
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
