//! Checks of the lists that a limits file names.

use std::collections::BTreeMap;

use weir_model::{
    policy::{Limit, Mode, Policy},
    prefix::Prefix,
};

use super::{prefix_list, widest};
use crate::{
    outcome::{NamedList, Outcome},
    problem::{Diagnostic, Problem, Severity},
    range::halves,
};

/// The private, shared and link-local ranges: those of RFC 1918, 6598, 3927, 4193 and 4291.
const LOCAL_RANGES: [&str; 7] = [
    "10.0.0.0/8",
    "100.64.0.0/10",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "fc00::/7",
    "fe80::/10",
];
/// A limit that admits fewer tokens in a second, such as `1 packets/day`, is meant to block.
const BLOCKING_RATE: f64 = 1.0 / 1_000.0;

impl Outcome<Policy> {
    /// Adds the problems of the lists that the file names. `read` returns the content of a list's file, or the
    /// reason why it cannot be read, which is reported with the severity `unreadable`.
    #[must_use]
    pub fn with_lists(
        mut self,
        unreadable: Severity,
        mut read: impl FnMut(&str) -> Result<Vec<u8>, String>,
    ) -> Self {
        let mut note = |list: &NamedList, severity, diagnostic: Diagnostic| {
            self.problems.push(Problem {
                line: list.line,
                column: list.column,
                severity,
                message: diagnostic.message,
                suggestion: diagnostic.suggestion,
            });
        };
        let mut local_parts = BTreeMap::new();
        for list in &self.lists {
            let path = list.path.as_str();
            match read(path).map(prefix_list) {
                Ok(Ok(prefixes)) => {
                    let mut limits = self.value.iter().flat_map(|policy| policy.limits.iter());
                    if prefixes.is_empty()
                        && let Some(limit) = limits.find(|limit| blocks_all_but(limit, path))
                    {
                        let message = format!(
                            "the list {path} is empty, so \"{}\" blocks every source that `except` does not name",
                            limit.name
                        );
                        note(list, Severity::Warning, Diagnostic::new(message));
                    }
                    local_parts.insert(path, local_part(prefixes));
                }
                Ok(Err(problems)) => {
                    for problem in problems {
                        let diagnostic = Diagnostic {
                            message: format!("{path}:{}: {}", problem.line, problem.message),
                            suggestion: problem.suggestion,
                        };
                        note(list, Severity::Error, diagnostic);
                    }
                }
                Err(error) => note(
                    list,
                    unreadable,
                    Diagnostic::new(format!("the list {path} cannot be read here: {error}"))
                        .suggest("each host that enforces the limit needs a copy"),
                ),
            }
        }
        let limits = self.value.iter().flat_map(|policy| policy.limits.iter());
        for limit in limits.filter(|limit| blocks(limit)) {
            let is_source =
                |list: &&NamedList| limit.matches.from_file.as_ref() == Some(&list.path);
            if let Some(list) = self.lists.iter().find(is_source)
                && let Some(warning) = blocked_local_ranges(limit, &list.path, &local_parts)
            {
                note(list, Severity::Warning, warning);
            }
        }
        let is_error = |problem: &Problem| problem.severity == Severity::Error;
        if self.problems.iter().any(is_error) {
            self.value = None;
        }
        self
    }
}

fn blocks(limit: &Limit) -> bool {
    let budget = limit.key_amount().unwrap_or(limit.budget);
    limit.mode == Mode::Enforce
        && (limit.is_block() || limit.scale.tokens_per_second(budget.rate) < BLOCKING_RATE)
}

/// Returns true if the limit blocks all sources but its exceptions, with those in the list at `path`.
fn blocks_all_but(limit: &Limit, path: &str) -> bool {
    let matches = &limit.matches;
    matches.except_file.as_deref() == Some(path) && matches.is_from_any() && blocks(limit)
}

fn local_ranges() -> [Prefix; LOCAL_RANGES.len()] {
    LOCAL_RANGES.map(|range| range.parse().expect("the table has prefixes"))
}

/// Returns the prefixes of a list that overlap a local range.
fn local_part(mut prefixes: Vec<Prefix>) -> Vec<Prefix> {
    let ranges = local_ranges();
    prefixes.retain(|prefix| ranges.iter().any(|range| range.overlaps(*prefix)));
    prefixes.shrink_to_fit();
    prefixes
}

/// Returns a warning if the limit blocks local addresses because of the list at `path`.
fn blocked_local_ranges(
    limit: &Limit,
    path: &str,
    local_parts: &BTreeMap<&str, Vec<Prefix>>,
) -> Option<Diagnostic> {
    let listed = local_parts.get(path)?;
    let mut except = limit.matches.except.clone();
    if let Some(path) = &limit.matches.except_file {
        // Without a copy here, the exceptions are unknown.
        except.extend(local_parts.get(path.as_str())?);
    }
    let except = widest(except);
    let is_blocked = |range: &Prefix| {
        let overlapping = listed.iter().filter(|prefix| prefix.overlaps(*range));
        // Of two prefixes that overlap, the greater one is the narrower.
        let mut common = overlapping.map(|prefix| *prefix.max(range));
        common.any(|prefix| !is_covered(prefix, &except))
    };
    let blocked = local_ranges().into_iter().filter(is_blocked);
    let blocked: Vec<String> = blocked.map(|range| range.to_string()).collect();
    (!blocked.is_empty()).then(|| {
        Diagnostic::new(format!(
            "the list {path} has private or link-local addresses, so \"{}\" may block your own network",
            limit.name
        ))
        .suggest(format!(
            "add them to `except`: [\"{}\"]",
            blocked.join("\", \"")
        ))
    })
}

/// Returns true if `others` together contain every address of `prefix`. They are sorted and do not overlap.
fn is_covered(prefix: Prefix, others: &[Prefix]) -> bool {
    let (before, behind) = others.split_at(others.partition_point(|other| *other <= prefix));
    if before.last().is_some_and(|other| other.contains(prefix)) {
        return true;
    }
    behind.first().is_some_and(|other| prefix.contains(*other))
        && halves(prefix).is_some_and(|halves| halves.iter().all(|half| is_covered(*half, behind)))
}
