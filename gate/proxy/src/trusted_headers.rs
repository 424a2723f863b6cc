//! `[client] trusted_headers`: the headers that only trusted proxies may send.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName, HeaderValue};
use tracing::warn;
use weir_fields::{is_alike, with_dashes};
use weir_language::requests::FORWARDED_PREFIX;
use weir_model::requests::{Per, Requests};

use crate::settings::Settings;

/// The headers that the gate file lists.
#[derive(Clone)]
pub struct TrustedHeaders {
    names: Vec<HeaderName>,
    /// False if the gate file has neither `trusted_proxies` nor `forward_auth`.
    can_arrive: bool,
}

impl TrustedHeaders {
    /// Takes the names and the trusted proxies from the settings.
    pub fn new(settings: &Settings) -> Self {
        Self {
            names: settings.trusted_headers.clone(),
            can_arrive: !settings.trusted_proxies.is_empty() || !settings.forward_auth.is_empty(),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns true for a listed header in any spelling.
    pub(crate) fn covers(&self, name: &str) -> bool {
        self.names.iter().any(|own| is_alike(own.as_str(), name))
    }

    /// Returns true for another spelling of a listed header. A proxy passes these on from its clients.
    pub(crate) fn is_imitated_by(&self, name: &HeaderName) -> bool {
        self.covers(name.as_str()) && !self.names.contains(name)
    }

    /// Removes the listed headers in all spellings. Returns the lines that may pass.
    pub(crate) fn take(&self, headers: &mut HeaderMap, is_from_proxy: bool) -> Lines {
        let mut lines = Lines::take(headers, |name| self.covers(name));
        lines
            .0
            .retain(|(name, _)| is_from_proxy && self.can_arrive && self.names.contains(name));
        lines
    }
}

/// The `X-Forwarded-*` headers that limits read, and that the gate file does not list. Each has the name of a limit.
pub(crate) struct UnlistedHeaders(BTreeMap<String, String>);

impl UnlistedHeaders {
    pub(crate) fn new(requests: &Requests, trusted: &TrustedHeaders) -> Self {
        let mut unlisted = BTreeMap::new();
        for limit in &requests.limits {
            let counted = limit.per.iter().filter_map(|part| match part {
                Per::Header(name) => Some(name),
                _ => None,
            });
            let conditions = limit.only.headers.iter().chain(&limit.except.headers);
            for name in counted.chain(conditions.map(|(name, _)| name)) {
                let dashed = with_dashes(name);
                let usual = dashed.as_ref().map_or(name.as_str(), HeaderName::as_str);
                if usual.starts_with(FORWARDED_PREFIX) && !trusted.covers(name) {
                    unlisted
                        .entry(name.clone())
                        .or_insert_with(|| limit.name.clone());
                }
            }
        }
        Self(unlisted)
    }

    /// Warns about each header that the previous policy did not read.
    pub(crate) fn report(&self, previous: Option<&Self>) {
        for (name, limit) in &self.0 {
            if previous.is_none_or(|previous| !previous.0.contains_key(name)) {
                warn!(
                    "the limit \"{limit}\" reads the header \"{name}\", which this gate removes, so `per` counts the address in its \
                     place; add `trusted_headers = [\"{name}\"]` to [client] of the gate file"
                );
            }
        }
    }

    /// Removes these headers in all spellings, from a request that the gate does not forward itself.
    pub(crate) fn take(&self, headers: &mut HeaderMap) -> Lines {
        if self.0.is_empty() {
            return Lines::default();
        }
        Lines::take(headers, |name| self.0.keys().any(|own| is_alike(own, name)))
    }
}

/// Lines that were taken out of a request.
#[derive(Default)]
pub(crate) struct Lines(Vec<(HeaderName, HeaderValue)>);

impl Lines {
    fn take(headers: &mut HeaderMap, is_wanted: impl Fn(&str) -> bool) -> Self {
        let wanted = headers.iter().filter(|(name, _)| is_wanted(name.as_str()));
        let lines = Vec::from_iter(wanted.map(|(name, value)| (name.clone(), value.clone())));
        for (name, _) in &lines {
            headers.remove(name);
        }
        Self(lines)
    }

    pub(crate) fn put_back(self, headers: &mut HeaderMap) {
        for (name, value) in self.0 {
            headers.append(name, value);
        }
    }
}
