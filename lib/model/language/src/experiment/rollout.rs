//! The experiment of `weir apply --to`: a new document against the one in force.

use std::time::Duration;

use weir_model::{
    change::{self, FLEET},
    experiment::{Arm, Decide, Edit, Experiment, Guard, Metric, SLOTS, Section, Unit},
    policy::PartsPerMillion,
    requests::{Per, changes},
};

use super::{
    documents::{Documents, sentence},
    metrics::default_decide,
    outline::Outline,
    root::DEFAULT_SLOW,
    splittable::{self, MAX_EDITS},
};
use crate::{Scope, requests};

const fn guard(metric: Metric, worse_by: u32) -> Guard {
    let worse_by = PartsPerMillion(worse_by);
    Guard { metric, worse_by }
}

/// The guards of a requests file. A limit is meant to refuse some requests, so `good` has more room.
const REQUEST_GUARDS: [Guard; 2] = [guard(Metric::Errors, 2_000), guard(Metric::Good, 50_000)];
/// The guards of a limits file. `errors` has data only where gates serve the same sources.
const PACKET_GUARDS: [Guard; 3] = [
    guard(Metric::Throttled, 50_000),
    guard(Metric::Reconnects, 10_000),
    guard(Metric::Errors, 2_000),
];

/// Returns the experiment that gives a limits file or requests file to `slots` of all units. It is named
/// `limits` or `requests`, and gets its number when it starts.
///
/// # Errors
///
/// A sentence that says why the file cannot be in force for some users only.
pub fn rollout(
    text: &str,
    in_force: &Documents<'_>,
    slots: u16,
    length: Duration,
) -> Result<Experiment, String> {
    if !(1..SLOTS).contains(&slots) {
        return Err("a share of 0% or 100% leaves nothing to compare".to_string());
    }
    let (name, (edits, unit), metric, guards) = if requests::is_requests_file(text) {
        let found = request_edits(text, in_force)?;
        ("requests", found, Metric::Good, &REQUEST_GUARDS[..])
    } else {
        let found = (packet_edits(text, in_force)?, Unit::Source);
        ("limits", found, Metric::Throttled, &PACKET_GUARDS[..])
    };
    let arm = |name: &str, weight: u16, edits| Arm {
        name: name.to_string(),
        weight: weight.into(),
        edits,
        descriptor_rates: Vec::new(),
        users: Vec::new(),
    };
    Ok(Experiment {
        name: name.to_string(),
        unit,
        share: SLOTS,
        layer: None,
        warm_up: Duration::ZERO,
        length,
        slow: DEFAULT_SLOW,
        arms: Vec::from([
            arm("now", SLOTS - slots, Vec::new()),
            arm("new", slots, edits),
        ]),
        decide: Decide {
            metric,
            ..default_decide(&[])
        },
        guards: guards.to_vec(),
        metrics: Vec::new(),
        within: Duration::ZERO,
        stops_arms_alone: false,
        decodes_cookie: false,
    })
}

fn packet_edits(text: &str, in_force: &Documents<'_>) -> Result<Vec<Edit>, String> {
    let draft = Scope::Fleet.draft(text);
    let after = draft.outcome.into_result().map_err(|all| sentence(&all))?;
    // With the same defaults, so that those which the stored document lacks are no change.
    let before = Scope::Fleet.draft(in_force.limits).outcome.into_result();
    let before = before.map_err(|all| sentence(&all))?;
    let changes = change::changes(&before, &after);
    check_count(changes.len())?;
    let outline = Outline::of(&draft.document);
    let edits = changes.into_iter().map(|(name, changed)| {
        if let (FLEET, change::Change::Changed(fields)) = (name.as_str(), changed) {
            let (table, _) = change::heading_and_key(FLEET, fields[0].field);
            return Err(format!("{table} applies to all sources, so apply it first"));
        }
        splittable::check_packet_limit(&name, [&before, &after])?;
        edit(Section::PacketLimit, name, in_force, &outline)
    });
    edits.collect()
}

fn request_edits(text: &str, in_force: &Documents<'_>) -> Result<(Vec<Edit>, Unit), String> {
    let parse = |text| requests::parse(text, requests::Scope::Fleet).map_err(|all| sentence(&all));
    let (before, after) = (parse(in_force.requests)?, parse(text)?);
    if before.version != after.version {
        return Err("`version` applies to all users, so apply its change first".to_string());
    }
    let (both, outline) = ([&before, &after], Outline::of(text));
    let found = changes(&before, &after);
    check_count(found.len())?;
    if let Some(flag) = found.iter().find(|change| change.table == "flag") {
        return Err(format!(
            "--to cannot change the flag \"{}\", since it cannot tell the application's users apart; write an experiment file with their `unit`",
            flag.name
        ));
    }
    let (mut edits, mut limits) = (Vec::new(), Vec::new());
    for change in found {
        splittable::check_request_change(&change, both)?;
        let section = match change.table {
            "limit" => Section::RequestLimit,
            "route" => Section::Route,
            _ => Section::Service,
        };
        if section == Section::RequestLimit {
            limits.extend(splittable::request_limits(&change.name, both));
        }
        edits.push(edit(section, change.name, in_force, &outline)?);
    }
    let edited = in_force.requests_with(&edits)?.unwrap_or_default();
    if !parse(&edited).is_ok_and(|edited| changes(&edited, &after).is_empty()) {
        return Err(DEFAULTS_DIFFER.to_string());
    }
    // The requests of a customer, a network or a value come from many addresses, and must all meet the same limit.
    let spanning = limits.iter().find(|one| !one.has_one_client_per_key());
    let unit = match splittable::common_key(&limits) {
        Some(per) if spanning.is_some() || per.iter().any(Per::is_from_credential) => Unit::Key,
        _ => Unit::Source,
    };
    if let Some(limit) = spanning.filter(|_| unit == Unit::Source) {
        return Err(format!(
            "\"{}\" counts by {}, and the changed limits differ in `per` or `prefix`, so each key would \
             get a new allowance in each arm; change limits that agree in both at a time, or write an \
             experiment file",
            limit.name,
            change::list(&limit.per)
        ));
    }
    Ok((edits, unit))
}

const DEFAULTS_DIFFER: &str =
    "[defaults] applies to all users; write the change in the routes that it is meant for";

fn edit(
    section: Section,
    name: String,
    in_force: &Documents<'_>,
    new: &Outline,
) -> Result<Edit, String> {
    let [before, after] =
        [in_force.outline(section), new].map(|outline| outline.entry(section, &name).cloned());
    if before == after {
        return Err(DEFAULTS_DIFFER.to_string());
    }
    Ok(Edit {
        section,
        name,
        before,
        after,
    })
}

fn check_count(changes: usize) -> Result<(), String> {
    match changes {
        0 => Err("the file changes nothing, so there is nothing to compare".to_string()),
        1..=MAX_EDITS => Ok(()),
        _ => Err(format!(
            "the file changes {changes} entries, and an experiment compares at most {MAX_EDITS}"
        )),
    }
}
