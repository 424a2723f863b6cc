//! The problems that `weir check` adds to a valid file with worldwide limits, with a regions file or without one.

use weir_model::{
    Policy,
    regions::{Places, RegionsFile},
    requests::Requests,
};

use super::shortfall::{Clients, WorldwideLimit};
use crate::{Diagnostic, Document, Problem, Severity, Table, check_with_portion};

/// The most that the smallest region of a world can have.
const HALF: u32 = Places::COUNT / 2;

/// Returns the problems of the worldwide limits in a packet limits file, whose content is `policy`.
#[must_use]
pub fn packet_problems(regions: Option<&RegionsFile>, text: &str, policy: &Policy) -> Vec<Problem> {
    let Some(first) = policy.limits.iter().position(|limit| limit.is_worldwide) else {
        return Vec::new();
    };
    let smallest = regions.and_then(|file| file.regions.iter().map(|region| region.percent).min());
    let checked = check_with_portion(text, smallest.unwrap_or(HALF));
    let mut problems = checked.into_result().err().unwrap_or_default();
    if regions.is_none() {
        for problem in &mut problems {
            problem.severity = Severity::Warning;
            problem
                .message
                .insert_str(0, "even in a world of two equal regions, ");
        }
        problems.extend(at_limits(text, |tables| {
            note_missing_regions(&mut tables[first])
        }));
    }
    problems
}

/// Returns the problems of the worldwide limits in a requests file, whose content is `requests`.
#[must_use]
pub fn request_problems(
    regions: Option<&RegionsFile>,
    text: &str,
    requests: &Requests,
) -> Vec<Problem> {
    let limits = WorldwideLimit::all(requests);
    let Some(&first) = limits.keys().next() else {
        return Vec::new();
    };
    let parts = regions.map(founding_parts);
    at_limits(text, |tables| {
        for (&position, limit) in &limits {
            report_shortfalls(parts.as_deref(), limit, &mut tables[position]);
        }
        if regions.is_none() {
            note_missing_regions(&mut tables[first]);
        }
    })
}

fn report_shortfalls(
    parts: Option<&[(&str, Places)]>,
    limit: &WorldwideLimit<'_>,
    table: &mut Table<'_>,
) {
    for budget in limit.budgets() {
        let shortfall = match parts {
            Some(parts) => budget.shortfall(parts).or_else(|| budget.waits(parts)),
            None => budget.shortfall_in_any_world(),
        };
        let value = match budget.clients {
            Clients::Plan(_) => table.optional("plans"),
            _ => ["burst", "rate", "quota"]
                .into_iter()
                .find_map(|key| table.optional(key)),
        };
        if let Some((value, (severity, diagnostic))) = value.zip(shortfall) {
            value.remark(severity, diagnostic);
        }
    }
}

/// Returns the places in a world that begins with this file. After a change of portions they can be less even.
fn founding_parts(file: &RegionsFile) -> Vec<(&str, Places)> {
    let percents = Vec::from_iter(file.regions.iter().map(|region| region.percent));
    let names = file.regions.iter().map(|region| region.name.as_str());
    names.zip(Places::divide(&percents)).collect()
}

/// Returns the problems that `report` adds to the `[[limit]]` tables of a valid file.
fn at_limits(text: &str, report: impl FnOnce(&mut [Table<'_>])) -> Vec<Problem> {
    let document = Document::parse(text);
    report(&mut document.root().tables("limit").unwrap_or_default());
    document.finish(Some(())).problems
}

fn note_missing_regions(limit: &mut Table<'_>) {
    if let Some(scope) = limit.optional("scope") {
        let note = Diagnostic::new(
            "a region has its portion of a worldwide limit, and has to borrow the rest",
        );
        scope.remark(
            Severity::Note,
            note.suggest(
                "`weir check REGIONS_FILE FILE` checks that the portions are large enough",
            ),
        );
    }
}
