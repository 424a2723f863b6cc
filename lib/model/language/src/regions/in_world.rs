//! The checks of documents and overrides against the places of a world's regions.

use weir_model::{
    regions::Places,
    requests::{Override, Requests, Setting},
};

use super::shortfall::{Clients, WorldwideLimit};
use crate::{Diagnostic, Severity, check_with_portion, requests, splits};

/// Maximum number of errors, and of warnings, in a reply. One more line counts the rest.
const MAX_MESSAGES: usize = 100;

/// The worldwide limits that are too small for the portions of some regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fit {
    /// The reasons to refuse the combination.
    pub errors: Vec<String>,
    /// The limits of which some region has too little for one request.
    pub warnings: Vec<String>,
}

/// Checks both documents against the name and the places of each region. The limits may be a stored document. A text
/// that is empty or invalid has no limits to check.
#[must_use]
pub fn fit(parts: &[(&str, Places)], limits_text: &str, requests_text: &str) -> Fit {
    let mut errors = packet_errors(parts, splits::base(limits_text));
    let mut warnings = Vec::new();
    let requests = requests::parse(requests_text, requests::Scope::Fleet).unwrap_or_default();
    let limits = WorldwideLimit::all(&requests);
    for budget in limits.values().flat_map(WorldwideLimit::budgets) {
        match budget.shortfall(parts) {
            Some((Severity::Error, diagnostic)) => errors.push(diagnostic),
            Some((_, diagnostic)) => warnings.push(diagnostic),
            None => {}
        }
    }
    Fit {
        errors: messages(&errors),
        warnings: messages(&warnings),
    }
}

/// Returns a warning for each override of a worldwide limit that leaves a region too little for one request.
#[must_use]
pub fn warn_of_small_overrides(
    parts: &[(&str, Places)],
    requests: &Requests,
    overrides: &[Override],
) -> Vec<String> {
    let limits = WorldwideLimit::all(requests);
    let warnings = overrides.iter().filter_map(|one| {
        let Setting::Limit(name, numbers) = &one.setting else {
            return None;
        };
        let found = limits.values().find(|found| *found.limit.name == **name)?;
        let allowance = numbers.in_limit(found.limit).ok()??;
        let budget = found.budget(Clients::Customer(&one.customer), allowance)?;
        budget.shortfall(parts).map(|(_, diagnostic)| diagnostic)
    });
    messages(&Vec::from_iter(warnings))
}

fn packet_errors(parts: &[(&str, Places)], text: &str) -> Vec<Diagnostic> {
    let smallest = parts.iter().map(|(_, places)| places.percent()).min();
    let smallest = smallest.filter(|_| crate::parse(text).is_ok());
    let errors = smallest.and_then(|percent| check_with_portion(text, percent).into_result().err());
    errors
        .into_iter()
        .flatten()
        .map(|error| Diagnostic {
            message: error.message,
            suggestion: error.suggestion,
        })
        .collect()
}

fn messages(all: &[Diagnostic]) -> Vec<String> {
    let rest = (all.len() > MAX_MESSAGES)
        .then(|| format!("and {} more of this kind", all.len() - MAX_MESSAGES));
    all.iter()
        .take(MAX_MESSAGES)
        .map(ToString::to_string)
        .chain(rest)
        .collect()
}
