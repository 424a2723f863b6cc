//! One level of rules, and the matching of entries.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use super::{
    document::{Problem, Rule},
    entry::Entry,
    prefixes::{self, Prefixes},
};

/// The rules for one entry.
#[derive(Debug, Default)]
pub(super) struct Level {
    /// All rules by their composite.
    nodes: BTreeMap<String, Node>,
    /// The composites with a `*`, in the order of the documents.
    patterns: Vec<String>,
    /// The rules with `match: prefix`, by their key.
    prefixes: BTreeMap<String, Prefixes>,
}

/// The rules with one composite.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// An index in [`Limits::all`](super::Limits::all) for each window.
    pub limits: Vec<usize>,
    pub is_prefix: bool,
    pub next: Level,
}

impl Level {
    pub(super) fn node(&self, composite: &str) -> Option<&Node> {
        self.nodes.get(composite)
    }

    /// Returns the node of a rule with this composite, and adds it if it is new.
    pub(super) fn add<M>(
        &mut self,
        composite: String,
        rule: &Rule<M>,
    ) -> Result<&mut Node, Problem> {
        let key = &rule.key.text;
        let is_new = !self.nodes.contains_key(&composite);
        let is_pattern = composite.contains('*');
        if rule.share_threshold && !is_pattern && !rule.is_prefix {
            return Err(Problem::SharedWithoutPattern(composite));
        }
        if is_new && rule.is_prefix {
            let prefix = prefixes::parse(&rule.value)
                .map_err(|error| Problem::InvalidPrefix(rule.value.clone(), error))?;
            if is_pattern {
                return Err(Problem::PrefixWithPattern(key.clone()));
            }
            let prefixes = self.prefixes.entry(key.clone()).or_default();
            if let Some(earlier) = prefixes.insert(prefix, composite.clone()) {
                return Err(Problem::DuplicatePrefix(earlier, composite));
            }
        } else if is_new && is_pattern {
            self.patterns.push(composite.clone());
        }
        let node = self.nodes.entry(composite).or_default();
        node.is_prefix = rule.is_prefix;
        Ok(node)
    }

    /// Returns the limits of the rule that matches the last entry, or else the index of the entry that
    /// no rule matches. There is no backtracking. `composite` is a buffer.
    pub(super) fn find(
        &self,
        entries: &[Entry],
        composite: &mut String,
    ) -> Result<&[usize], usize> {
        let mut level = self;
        let mut limits: &[usize] = &[];
        for (index, entry) in entries.iter().enumerate() {
            let node = level.matching(entry, composite).ok_or(index)?;
            (level, limits) = (&node.next, &node.limits);
        }
        Ok(limits)
    }

    /// Returns the entries with the canonical text of each address that a prefix matches; `None` if they
    /// have it already.
    pub(super) fn respelled(
        &self,
        entries: &[Entry],
        composite: &mut String,
    ) -> Option<Vec<Entry>> {
        let mut respelled = None;
        let mut level = self;
        for (index, entry) in entries.iter().enumerate() {
            let mut node = level.matching(entry, composite);
            if node.is_some_and(|node| node.is_prefix)
                && let Ok(value) = prefixes::parse(&entry.value).map(prefixes::canonical)
                && value != entry.value
            {
                let entry = &mut respelled.get_or_insert_with(|| entries.to_vec())[index];
                entry.value = value;
                node = level.matching(entry, composite);
            }
            let Some(node) = node else { break };
            level = &node.next;
        }
        respelled
    }

    /// Returns the node for the exact value, the longest prefix, the first pattern, or the bare key.
    fn matching(&self, entry: &Entry, composite: &mut String) -> Option<&Node> {
        composite.clear();
        entry.write_composite(composite);
        let by_prefix = || {
            let prefixes = self.prefixes.get(&entry.key)?;
            self.node(prefixes.find(prefixes::parse(&entry.value).ok()?)?)
        };
        let by_pattern = || {
            let mut patterns = self.patterns.iter();
            self.node(patterns.find(|pattern| matches(pattern, composite))?)
        };
        let node = self.node(composite).or_else(by_prefix).or_else(by_pattern);
        node.or_else(|| self.node(&entry.key))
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
