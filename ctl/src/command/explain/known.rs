//! The standing of a source with limits that prefer known sources.

use crate::{
    number::{short, span},
    view::{ExplainedLimit, KnownSource},
};

/// Returns a line for each such limit that can apply to the source.
pub(super) fn of(limits: &[ExplainedLimit]) -> impl Iterator<Item = String> {
    let applying = limits.iter().filter(|limit| limit.applies);
    applying.filter_map(|limit| Some(line(limit, limit.known.as_ref()?)))
}

fn line(limit: &ExplainedLimit, known: &KnownSource) -> String {
    let ExplainedLimit { name, unit, .. } = limit;
    let pressure = match known.under_pressure {
        true => "is under pressure",
        false => "is calm",
    };
    let source = &known.source;
    let (Some(allowance), Some(age_ms)) = (known.allowance, known.age_ms) else {
        return format!("{name} {pressure}, and {source} is not a known source here");
    };
    let allowance = short(allowance);
    let age = span(age_ms);
    let standing = match known.state {
        "newcomer" => format!("has been a newcomer for {age}"),
        _ => format!("has been known for {age}"),
    };
    let protection = match known.state {
        "suspended" => format!("its allowance of {allowance} {unit}/s is suspended"),
        _ => format!("it is protected up to {allowance} {unit}/s"),
    };
    format!("{name} {pressure}, and {source} {standing}: {protection}")
}

/// Returns the reason why a limit under pressure does not protect all packets of the source.
pub(super) fn advice(limit: &ExplainedLimit, known: &KnownSource) -> String {
    let name = &limit.name;
    match known.state {
        "unknown" => format!(
            "{name} serves known sources first: this one becomes known once it sends three packets within two \
             seconds, if there is room for newcomers"
        ),
        "suspended" => format!(
            "{name} has suspended its youngest allowances, since known sources alone fill this host's share: \
             they return when that traffic falls, or when `rate` is higher"
        ),
        _ => format!(
            "{name} protects it only within its allowance, which doubles at most once a second while there is \
             room for newcomers"
        ),
    }
}
