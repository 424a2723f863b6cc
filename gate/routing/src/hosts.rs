//! Hosts and origins, and the wildcard `*.` in them.

use alloc::{borrow::Cow, collections::BTreeMap, string::String, vec::Vec};

/// The hosts that routes name, each with a number.
#[derive(Clone, Debug, Default)]
pub(super) struct Hosts {
    names: BTreeMap<String, usize>,
    /// The wildcards, without `*.`.
    domains: BTreeMap<String, usize>,
    /// The most labels that one of `domains` has. It bounds the searches for a request.
    max_labels: usize,
}

/// The numbers of the hosts that match a request.
#[derive(Default)]
pub(super) struct MatchedHosts {
    name: Option<usize>,
    /// The shortest is the first.
    domains: Vec<usize>,
}

impl Hosts {
    /// Adds the host of a route, and returns its number.
    pub(super) fn insert(&mut self, host: &str) -> usize {
        let next = self.names.len() + self.domains.len();
        let Some(domain) = host.strip_prefix("*.") else {
            return *self.names.entry(host.into()).or_insert(next);
        };
        self.max_labels = self.max_labels.max(domain.split('.').count());
        *self.domains.entry(domain.into()).or_insert(next)
    }

    /// Returns the hosts that match the value of a `Host` header.
    pub(super) fn matching(&self, host: &str) -> MatchedHosts {
        let mut matched = MatchedHosts::default();
        if self.names.is_empty() && self.domains.is_empty() {
            return matched;
        }
        let name = host_name(host);
        matched.name = self.names.get(&*name).copied();
        let dots = (1..name.len())
            .rev()
            .filter(|&at| name.as_bytes()[at] == b'.');
        for dot in dots.take(self.max_labels) {
            matched.domains.extend(self.domains.get(&name[dot + 1..]));
        }
        matched
    }
}

impl MatchedHosts {
    /// Returns the name, and then the wildcards from the longest to the shortest.
    pub(super) fn best_first(&self) -> impl DoubleEndedIterator<Item = &usize> {
        self.name.iter().chain(self.domains.iter().rev())
    }
}

/// Returns the value of a `Host` header in lower case, without port and final dots.
#[must_use]
pub fn host_name(host: &str) -> Cow<'_, str> {
    let name = match host.bytes().rposition(|byte| matches!(byte, b':' | b']')) {
        Some(colon) if host.as_bytes()[colon] == b':' => &host[..colon],
        _ => host,
    };
    let name = name.trim_end_matches('.');
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Returns true if the value of an `Origin` header matches an element of `cors.origins`.
#[must_use]
pub fn matches_origin(listed: &str, origin: &[u8]) -> bool {
    let Some((scheme, domain)) = listed.split_once('*') else {
        return listed.as_bytes() == origin;
    };
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    let is_label = |label: &[u8]| !label.is_empty() && label.iter().all(is_letter);
    origin
        .strip_prefix(scheme.as_bytes())
        .and_then(|rest| rest.strip_suffix(domain.as_bytes()))
        .is_some_and(|labels| labels.split(|&byte| byte == b'.').all(is_label))
}
