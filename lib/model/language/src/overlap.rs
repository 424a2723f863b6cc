//! The number of limits that can apply to one destination address.
//!
//! A packet is compared with at most [`MAX_RULES_PER_SERVICE`] rules: one for every limit whose
//! `to` covers its destination, whatever else the limit requires.

use weir_model::{
    policy::{MAX_RULES_PER_SERVICE, Match},
    prefix::Prefix,
};

use crate::{document::Value, problem::Diagnostic, syntax::LimitText};

/// Maximum number of limits listed in a message.
const MAX_LISTED_NAMES: usize = 16;

/// Reports the prefix with the most rules, if it has too many.
pub(super) fn check(limits: &[LimitText<'_>]) {
    let matches: Vec<&Match> = limits.iter().map(|text| &text.matching.matches).collect();
    let everywhere: Vec<usize> = (0..limits.len())
        .filter(|limit| is_anywhere(matches[*limit]))
        .collect();
    if let Some(one_too_many) = everywhere.get(MAX_RULES_PER_SERVICE) {
        let value = &limits[*one_too_many].name.value;
        value.error(diagnostic(limits, &everywhere, "any destination"));
        return;
    }
    let Some((prefix, count)) = most_crowded(&matches) else {
        return;
    };
    let count = count + everywhere.len();
    if count <= MAX_RULES_PER_SERVICE {
        return;
    }
    // One message is enough, since other prefixes with too many rules share these limits.
    let covering: Vec<usize> = (0..limits.len())
        .filter(|limit| {
            let to = &limits[*limit].matching.matches.to;
            is_anywhere(matches[*limit]) || to.iter().any(|wider| wider.contains(prefix))
        })
        .collect();
    let last = covering
        .iter()
        .rev()
        .find_map(|limit| place(&limits[*limit], prefix));
    if let Some(value) = last {
        value.error(diagnostic(limits, &covering, &format!("{prefix}")));
    }
}

/// Returns the largest number of limits that apply to one destination.
pub(super) fn most_rules(matches: &[&Match]) -> usize {
    let everywhere = matches.iter().filter(|one| is_anywhere(one)).count();
    everywhere + most_crowded(matches).map_or(0, |(_, count)| count)
}

/// Returns true if a limit may apply to any destination. The content of a host's list is unknown
/// here.
const fn is_anywhere(matches: &Match) -> bool {
    matches.is_to_any() || matches.to_file.is_some()
}

/// Returns the `to` prefix that the most limits cover (the lowest of several), and their number.
///
/// Sorted by address and then by length, prefixes nest like brackets. So one pass with a stack of
/// open prefixes is enough, in O(n log n). No limit counts twice, since none has a prefix inside
/// another of its own.
fn most_crowded(limits: &[&Match]) -> Option<(Prefix, usize)> {
    let limits = limits.iter().filter(|limit| !is_anywhere(limit));
    let all = limits.flat_map(|limit| &limit.to);
    let mut prefixes: Vec<Prefix> = all.copied().collect();
    prefixes.sort_unstable();
    // Each open prefix, with the number of limits that cover it.
    let mut open: Vec<(Prefix, usize)> = Vec::new();
    let mut worst: Option<(Prefix, usize)> = None;
    for same in prefixes.chunk_by(|one, other| one == other) {
        let prefix = same[0];
        while open
            .last()
            .is_some_and(|(outer, _)| !outer.contains(prefix))
        {
            open.pop();
        }
        let count = same.len() + open.last().map_or(0, |(_, count)| *count);
        if worst.is_none_or(|(_, most)| count > most) {
            worst = Some((prefix, count));
        }
        open.push((prefix, count));
    }
    worst
}

/// Returns the position of a limit's prefix that covers `prefix`.
fn place<'t, 'd>(limit: &'t LimitText<'d>, prefix: Prefix) -> Option<&'t Value<'d>> {
    let covers = |to: &Prefix| to.contains(prefix);
    let index = limit.matching.matches.to.iter().position(covers)?;
    limit.matching.to.get(index)
}

fn diagnostic(limits: &[LimitText<'_>], covering: &[usize], address: &str) -> Diagnostic {
    let names: Vec<&str> = covering
        .iter()
        .take(MAX_LISTED_NAMES)
        .map(|limit| limits[*limit].name.meaning.as_str())
        .collect();
    let more = if covering.len() > MAX_LISTED_NAMES {
        ", …"
    } else {
        ""
    };
    Diagnostic::new(format!(
        "{} limits apply to {address}, expected at most {MAX_RULES_PER_SERVICE}: {}{more}",
        covering.len(),
        names.join(", ")
    ))
    .suggest("merge limits, or give them narrower prefixes")
}
