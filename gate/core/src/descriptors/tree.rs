//! The checked limits of all domains, and the search in them.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};

use super::{
    answer::{self, Selection},
    document::{Document, DocumentError, LimitRule, Problem, Rule},
    entry::Entry,
    limit::{Limit, Rate, Step, Unit},
    request::Request,
};

/// Maximum length of the paths of all rules together. A larger configuration is refused.
const MAX_PATH_BYTES: usize = 64 << 20;
/// Capacity for a composite that is enough for most requests.
const USUAL_COMPOSITE_BYTES: usize = 128;

/// The limits of all domains.
#[derive(Debug)]
pub struct Limits<M> {
    domains: BTreeMap<String, Level>,
    all: Vec<Limit<M>>,
    path_bytes: usize,
}

/// The rules for one entry.
#[derive(Debug, Default)]
struct Level {
    /// All rules by their composite.
    nodes: BTreeMap<String, Node>,
    /// The composites with a `*`, in the order of the documents.
    patterns: Vec<String>,
}

#[derive(Debug)]
struct Node {
    /// An index in [`Limits::all`].
    limit: Option<usize>,
    next: Level,
}

impl<M> Default for Limits<M> {
    fn default() -> Self {
        Self {
            domains: BTreeMap::new(),
            all: Vec::new(),
            path_bytes: 0,
        }
    }
}

impl<M> Limits<M> {
    /// Adds a document. With `merges` it may continue the domain of an earlier one.
    ///
    /// # Errors
    ///
    /// The first problem of the document.
    pub fn add(mut self, document: Document<M>, merges: bool) -> Result<Self, DocumentError> {
        let Document { domain, rules } = document;
        if domain.text.is_empty() {
            return Err(domain.error(Problem::EmptyDomain));
        }
        let earlier = self.domains.remove(&domain.text);
        if earlier.is_some() && !merges {
            return Err(domain.error(Problem::DuplicateDomain(domain.text.clone())));
        }
        let mut level = earlier.unwrap_or_default();
        for rule in rules {
            self.add_rule(&mut level, rule, &domain.text, &[])?;
        }
        self.domains.insert(domain.text, level);
        Ok(self)
    }

    fn add_rule(
        &mut self,
        level: &mut Level,
        rule: Rule<M>,
        parent: &str,
        steps: &[Step],
    ) -> Result<(), DocumentError> {
        let key = rule.key;
        let composite = match (key.text.as_str(), rule.value.as_str()) {
            ("", _) => return Err(key.error(Problem::EmptyKey)),
            (key, "") => key.into(),
            (key, value) => format!("{key}_{value}"),
        };
        let path = format!("{parent}.{composite}");
        self.path_bytes += path.len();
        if self.path_bytes > MAX_PATH_BYTES {
            return Err(key.error(Problem::TooLarge(MAX_PATH_BYTES)));
        }
        if level.nodes.contains_key(&composite) {
            return Err(key.error(Problem::DuplicateComposite(path)));
        }
        if composite.contains('*') {
            level.patterns.push(composite.clone());
        } else if rule.share_threshold {
            return Err(key.error(Problem::SharedWithoutPattern(composite)));
        }
        let step = Step {
            composite: parent.len() + 1..path.len(),
            key_bytes: key.text.len(),
            share_threshold: rule.share_threshold,
            value_to_metric: rule.value_to_metric,
        };
        let steps = [steps, &[step]].concat();
        let index = self.all.len();
        let mut node = Node {
            limit: rule.limit.is_some().then_some(index),
            next: Level::default(),
        };
        if let Some(limit) = rule.limit {
            self.all.push(Limit {
                index,
                path: path.clone(),
                rate: checked_rate(&limit)?,
                replaces: checked_replaces(&limit)?,
                name: limit.name,
                shadow_mode: rule.shadow_mode,
                quota_mode: rule.quota_mode,
                metadata: rule.metadata,
                detailed_metric: rule.detailed_metric,
                steps: steps.clone(),
            });
        }
        for rule in rule.rules {
            self.add_rule(&mut node.next, rule, &path, &steps)?;
        }
        level.nodes.insert(composite, node);
        Ok(())
    }

    /// Returns all limits, in the order of the documents.
    #[must_use]
    pub fn all(&self) -> &[Limit<M>] {
        &self.all
    }

    /// Returns the number of domains.
    #[must_use]
    pub fn domains(&self) -> usize {
        self.domains.len()
    }

    /// Returns the limit of each descriptor of a checked request, or `None` if its domain is unknown.
    #[must_use]
    pub fn select(&self, request: &Request) -> Option<Vec<Selection<'_, M>>> {
        let first = self.domains.get(&request.domain)?;
        let mut composite = String::with_capacity(USUAL_COMPOSITE_BYTES);
        let selections = request.descriptors.iter().map(|descriptor| {
            if let Some(rate) = descriptor.limit.and_then(super::Override::rate) {
                return Selection::Override(rate);
            }
            match first.find(&descriptor.entries, &mut composite) {
                Some(index) => Selection::Configured(&self.all[index]),
                None => Selection::Nothing,
            }
        });
        let mut selections: Vec<_> = selections.collect();
        answer::drop_replaced(&mut selections);
        Some(selections)
    }
}

impl Level {
    /// Returns the limit of the rule that matches the last entry. There is no backtracking.
    fn find(&self, entries: &[Entry], composite: &mut String) -> Option<usize> {
        let (mut level, mut limit) = (self, None);
        for entry in entries {
            composite.clear();
            entry.write_composite(composite);
            let by_pattern = || {
                let mut patterns = level.patterns.iter();
                let pattern = patterns.find(|pattern| matches(pattern, composite))?;
                level.nodes.get(pattern)
            };
            let node = level.nodes.get(composite).or_else(by_pattern);
            let node = node.or_else(|| level.nodes.get(&entry.key))?;
            (level, limit) = (&node.next, node.limit);
        }
        limit
    }
}

/// Returns true if the whole text matches a pattern with at least one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return false;
    };
    let middle = text.strip_prefix(first);
    let middle = middle.and_then(|rest| rest.strip_suffix(last));
    let rest = middle
        .and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some()
}

fn checked_rate(limit: &LimitRule) -> Result<Option<Rate>, DocumentError> {
    let unit = &limit.unit;
    match (Unit::from_name(&unit.text), limit.unlimited) {
        (None, true) => Ok(None),
        (Some(_), true) => Err(unit.error(Problem::UnlimitedWithUnit)),
        (None, false) => Err(unit.error(Problem::InvalidUnit(unit.text.clone()))),
        (Some(unit), false) => Ok(Some(Rate {
            requests: limit.requests_per_unit,
            unit,
            multiplier: None,
        })),
    }
}

fn checked_replaces(limit: &LimitRule) -> Result<Vec<String>, DocumentError> {
    let names = limit.replaces.iter().map(|name| match name.text.as_str() {
        "" => Err(name.error(Problem::EmptyReplaces)),
        own if own == limit.name => Err(name.error(Problem::ReplacesItself(own.into()))),
        other => Ok(other.into()),
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_match_any_text() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("a*", "a", true),
            ("a*", "abc", true),
            ("a*", "ba", false),
            ("*a", "ab", false),
            ("a*a", "a", false),
            ("a*a", "aa", true),
            ("a**b", "ab", true),
            ("a*b*c", "a-b-c", true),
            ("a*b*c*d", "a-c-b-d", false),
            ("a*bc*c", "abc", false),
            ("a*b*b*c", "abc", false),
            ("ä*ö", "äüö", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }
}
