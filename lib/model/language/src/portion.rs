//! A region's portion in a stored limits document.
//!
//! A document with worldwide limits ends with a *stamp* such as `portion = 35`, behind the separator of
//! [arms](crate::splits). So no host has the document without the portion, and a change of the portion is an ordinary
//! version of the policy.

use weir_model::{
    policy::{Limit, Policy},
    regions::Places,
};

use crate::{
    document::Document,
    language::Scope,
    outcome::Outcome,
    problem::Diagnostic,
    quantity::counted,
    splits::{self, SEPARATOR},
};

/// The text before the per cent. Neither a limits file nor a split has this key.
const KEY: &str = "portion = ";

/// Returns a stored document without its stamp, and the per cent in that.
fn split(stored: &str) -> Option<(&str, u32)> {
    let (rest, stamp) = stored.rsplit_once(SEPARATOR)?;
    let percent = stamp.strip_prefix(KEY)?.parse().ok()?;
    (percent <= Places::COUNT).then_some((rest, percent))
}

/// Returns a stored document with its arms, and without its stamp.
#[must_use]
pub fn unstamped(stored: &str) -> &str {
    split(stored).map_or(stored, |(rest, _)| rest)
}

/// Returns the document to store in a region with this per cent, or in a fleet outside a world.
#[must_use]
pub fn stamped(stored: &str, percent: Option<u32>) -> String {
    let rest = unstamped(stored);
    let is_worldwide = || {
        let policy = crate::check(splits::base(rest)).value;
        policy.is_some_and(|policy| policy.portion_percent().is_some())
    };
    match percent {
        Some(percent) if rest.len() < stored.len() || is_worldwide() => {
            format!("{rest}{SEPARATOR}{KEY}{percent}")
        }
        _ => rest.to_owned(),
    }
}

/// Reads a stored document. Any portion is valid there, since a region has to follow its record.
pub(super) fn check(scope: Scope, stored: &str) -> Outcome<Policy> {
    let Some((rest, percent)) = split(stored) else {
        return splits::check(scope, stored);
    };
    let mut outcome = splits::check(scope, rest);
    outcome.value = outcome.value.map(|policy| policy.with_portion(percent));
    outcome
}

/// Parses a limits file as its author wrote it, for a region with this per cent. A portion other than 0 % is an error
/// if its part of a written burst is less than a packet.
#[must_use]
pub fn check_with_portion(text: &str, percent: u32) -> Outcome<Policy> {
    let document = Document::draft(text);
    let (_, policy) = crate::policy::read(document.root(), Scope::Fleet);
    let policy = policy.map(|policy| policy.with_portion(percent));
    if let Some(policy) = &policy {
        let tables = document.root().tables("limit").unwrap_or_default();
        for (limit, mut table) in policy.limits.iter().zip(tables) {
            if let Some(diagnostic) = small_burst(limit)
                && let Some(value) = table.optional("burst").or_else(|| table.optional("rate"))
            {
                value.error(diagnostic);
            }
        }
    }
    document.finish(policy)
}

fn small_burst(limit: &Limit) -> Option<Diagnostic> {
    let percent = limit.portion?.percent;
    if percent == 0 || limit.budget_for(1).burst >= limit.smallest_burst {
        return None;
    }
    let least = limit.cost.of_largest_packet(limit.overhead_bytes);
    let enough = (least * u64::from(Places::COUNT)).div_ceil(percent.into());
    let [least, enough] = [least, enough].map(|tokens| counted(tokens, limit.cost));
    let message = format!(
        "a region with {percent} % of \"{}\" has a burst of less than {least}, and would admit nothing",
        limit.name
    );
    Some(Diagnostic::new(message).suggest(format!("write `burst = \"{enough}\"` or more")))
}
