//! The parts of a request that select its limits and their counters.

use std::{borrow::Cow, net::IpAddr};

use http::{HeaderMap, Uri, request::Parts};
use percent_encoding::percent_decode;
use weir_counting::{Counting, Region};
use weir_fields::{
    cookies_read_as, is_alike, overriding_methods, parameters_read_as, text::Append as _,
};
use weir_gate_core::crowding;
use weir_model::{
    cookie,
    prefix::Prefix,
    requests::{Per, RequestFacts, RequestLimit, Route, Spelling, Terms},
};

use crate::{body::BodyFields, identity::Identity, requester::Requester, shown::hash_text};

/// Maximum length of a value that is hashed. The address counts in place of a longer one.
const MAX_VALUE_BYTES: usize = 8_192;

/// The head of a request, with its target as the client sent it.
#[derive(Clone, Copy)]
pub struct Head<'a> {
    /// The method.
    pub method: &'a str,
    /// The requested host, perhaps with a port.
    pub host: &'a str,
    /// The target.
    pub uri: &'a Uri,
    /// The headers.
    pub headers: &'a HeaderMap,
}

/// A request has a header, a cookie or a parameter several times, with different values.
#[derive(Debug, PartialEq, Eq)]
struct Repeated;

impl<'a> Head<'a> {
    /// Borrows the head of a request for `host`.
    pub fn new(parts: &'a Parts, host: &'a str) -> Self {
        Self {
            method: parts.method.as_str(),
            host,
            uri: &parts.uri,
            headers: &parts.headers,
        }
    }

    /// Returns true if the gate and the service could take different values for a part of `per`.
    pub(crate) fn repeats(self, part: &Per) -> bool {
        part.is_hashed() && self.value(part).is_err()
    }

    /// Returns the hash of a header, a cookie or a parameter, as keys have it.
    pub(crate) fn hashed_value(
        self,
        counting: &Counting,
        region: Option<&Region>,
        part: &Per,
    ) -> Option<String> {
        hashed(counting, region, &self.value(part).ok()??)
    }

    /// Returns the value in the form that a service reads, so that another encoding gets no other counter.
    fn value(self, part: &Per) -> Result<Option<Cow<'a, [u8]>>, Repeated> {
        match part {
            Per::Header(name) => sole(self.lines(name).map(|line| line.trim_ascii().into())),
            Per::Cookie(name) => {
                sole(cookies_read_as(self.headers, name).map(|value| cookie::decoded(value).into()))
            }
            Per::Query(name) => sole(parameters_read_as(self.uri, name).map(|value| {
                let blank_for_plus = |byte| if byte == b'+' { b' ' } else { byte };
                percent_decode(value).map(blank_for_plus).collect()
            })),
            _ => Ok(None),
        }
    }

    /// Returns the lines of a header, in every spelling of its name.
    fn lines(self, name: &str) -> impl Iterator<Item = &'a [u8]> {
        let lines = self
            .headers
            .iter()
            .filter(move |(sent, _)| is_alike(sent.as_str(), name));
        lines.map(|(_, value)| value.as_bytes())
    }
}

fn sole<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Result<Option<T>, Repeated> {
    match values.next() {
        Some(first) if values.any(|other| other != first) => Err(Repeated),
        first => Ok(first),
    }
}

/// Returns the text that stands for a value in keys; `None` if the value is empty or too long. With a `region`
/// it is the same in the whole world.
pub(crate) fn hashed(counting: &Counting, region: Option<&Region>, value: &[u8]) -> Option<String> {
    let fingerprint = || match region {
        Some(region) => region.fingerprint(value),
        None => counting.fingerprint(value),
    };
    (1..=MAX_VALUE_BYTES)
        .contains(&value.len())
        .then(|| hash_text(fingerprint()))
}

/// A request, with all that is known about its client so far.
pub(crate) struct Subject<'a> {
    pub(crate) counting: &'a Counting,
    /// The gate's region, while the key of a worldwide limit is made.
    pub(crate) region: Option<&'a Region>,
    pub(crate) head: Head<'a>,
    pub(crate) route: Option<&'a Route>,
    pub(crate) address: IpAddr,
    pub(crate) identity: Option<&'a Identity>,
    pub(crate) plan: Option<&'a str>,
    pub(crate) terms: Terms<'a>,
    /// The fields of its body, once a limit has needed them.
    pub(crate) body: Option<&'a BodyFields>,
}

impl Subject<'_> {
    #[cold]
    fn worldwide_key(&self, limit: &RequestLimit) -> String {
        limit.key(&Subject {
            region: self.counting.region().as_deref(),
            ..*self
        })
    }
}

impl Requester for Subject<'_> {
    fn counting(&self) -> &Counting {
        self.counting
    }

    fn key(&self, limit: &RequestLimit) -> String {
        if !matches!(
            (&limit.per[..], self.address, limit.prefix.v4),
            ([Per::Address], IpAddr::V4(_), 32)
        ) {
            return match limit.is_worldwide {
                true => self.worldwide_key(limit),
                false => limit.key(self),
            };
        }
        // This is the most common key, and that of floods.
        let mut key = String::with_capacity("255.255.255.255".len());
        key.address(self.address);
        debug_assert_eq!(key, limit.key(self));
        key
    }

    fn holder_key(&self, limit: &RequestLimit) -> Option<String> {
        limit.holder_key(self)
    }

    fn plan(&self) -> Option<&str> {
        self.plan
    }

    fn shared_key(&self, limit: &RequestLimit, network: Prefix) -> String {
        limit.shared_key(self, network)
    }

    fn networks(&self, limit: &RequestLimit) -> Vec<Prefix> {
        let has_chosen_values = limit.per.iter().any(Per::is_chosen_by_client);
        let has_address = limit.per.contains(&Per::Address)
            || self.identity.is_none() && limit.per.iter().any(Per::names_client);
        if !has_chosen_values && !has_address {
            return Vec::new();
        }
        crowding::networks(self.address, limit.prefix, has_chosen_values)
    }
}

impl RequestFacts for Subject<'_> {
    fn address(&self) -> IpAddr {
        self.address
    }

    fn customer(&self) -> Option<(&str, &str)> {
        self.identity
            .map(|identity| (&*identity.auth, &*identity.customer))
    }

    fn user(&self) -> Option<&str> {
        self.identity?.user.as_deref()
    }

    fn plan(&self) -> Option<&str> {
        self.plan
    }

    fn route(&self) -> &str {
        self.route.map_or("", |route| &route.name)
    }

    fn method(&self) -> &str {
        self.head.method
    }

    fn overriding_methods(&self) -> Vec<String> {
        overriding_methods(self.head.headers, self.head.uri)
    }

    fn host(&self) -> Cow<'_, str> {
        weir_routing::host_name(self.head.host)
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        weir_routing::variable(self.head.uri.path(), self.route?.variable_position(name)?)
    }

    fn hashed_value(&self, part: &Per) -> Option<String> {
        match part {
            Per::Body(name) => hashed(
                self.counting,
                self.region,
                self.body_field(name)?.as_bytes(),
            ),
            _ => self.head.hashed_value(self.counting, self.region, part),
        }
    }

    fn body_field(&self, name: &str) -> Option<&str> {
        self.body?.value(name)
    }

    fn header_contains(&self, name: &str, spelling: Spelling, texts: &[String]) -> bool {
        let has_text = |line: &[u8]| {
            let line = String::from_utf8_lossy(line).to_lowercase();
            texts.iter().any(|text| line.contains(text))
        };
        match spelling {
            Spelling::Any => self.head.lines(name).any(has_text),
            Spelling::Exact => {
                let mut lines = self.head.headers.get_all(name).iter();
                lines.any(|line| has_text(line.as_bytes()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_of_a_value_reads_the_same_and_another_value_is_a_repetition() {
        for seed in 0..1_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let value: Vec<_> = (0..random.usize(1..8))
                .filter_map(|_| random.choice(*b"aZ7 %&;=,\"\n\xff"))
                .collect();
            let mut spell = || -> String {
                let spell_byte = |&byte: &u8| match random.bool() && byte.is_ascii_alphanumeric() {
                    true => char::from(byte).to_string(),
                    false => format!("%{byte:02x}"),
                };
                value.iter().map(spell_byte).collect()
            };
            for (suffix, expected) in [("", Ok(Some(Cow::from(&value)))), ("x", Err(Repeated))] {
                let uri = format!(
                    "/?id={}&ids=1&%69d={}{suffix}",
                    spell().replace("%20", "+"),
                    spell()
                );
                let cookie = format!(
                    "id={}; sid=1; id=\"{}{suffix}\"",
                    spell(),
                    spell().replace('a', r"\141").replace('Z', r"\Z")
                );
                let request = http::Request::get(uri).header("cookie", cookie).body(());
                let (parts, ()) = request.unwrap().into_parts();
                for part in [Per::Query, Per::Cookie] {
                    assert_eq!(
                        Head::new(&parts, "").value(&part("id".into())),
                        expected,
                        "seed {seed}"
                    );
                }
            }
        }
    }
}
