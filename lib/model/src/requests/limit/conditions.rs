//! The keys `only` and `except`.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::{fmt, net::IpAddr};

use super::{
    RequestLimit,
    facts::{RequestFacts, Spelling},
};
use crate::{change::list, prefix::Prefix};

/// Conditions on a request. An empty list is no condition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The networks of clients.
    pub from: Vec<Prefix>,
    /// The names of routes. [`Route::limits`](crate::requests::Route::limits) reflects them already.
    pub routes: BTreeSet<String>,
    /// The methods, in upper case, with `HEAD` if there is `GET`.
    pub methods: Vec<String>,
    /// One condition for each header: its name, and the texts of which it contains one. All are in lower case.
    pub headers: Vec<(String, Vec<String>)>,
    /// One condition for each field of the body: its name, and the values of which it equals one.
    pub body: Vec<(String, Vec<String>)>,
}

impl Conditions {
    /// Returns true if the conditions do not tell the requests of one route apart.
    #[must_use]
    pub const fn are_static(&self) -> bool {
        self.from.is_empty()
            && self.methods.is_empty()
            && self.headers.is_empty()
            && self.body.is_empty()
    }

    fn has_client(&self, address: IpAddr) -> bool {
        self.from
            .iter()
            .any(|network| network.contains_address(address))
    }
}

impl RequestLimit {
    /// Returns true unless `only` or `except` leaves out this request on one of the limit's routes.
    #[inline]
    pub fn applies_to(&self, request: &impl RequestFacts) -> bool {
        self.only.are_static() && self.except.are_static() || self.exemption(request).is_none()
    }

    /// Returns the key that leaves a client out by its address.
    #[must_use]
    pub fn exemption_of_address(&self, address: IpAddr) -> Option<&'static str> {
        if !self.only.from.is_empty() && !self.only.has_client(address) {
            return Some("only.from");
        }
        self.except.has_client(address).then_some("except.from")
    }

    /// Returns the key that leaves a request out, such as `except.from`.
    pub fn exemption(&self, request: &impl RequestFacts) -> Option<&'static str> {
        let Self { only, except, .. } = self;
        let holds = |spelling| {
            move |(name, texts): &(String, Vec<String>)| {
                request.header_contains(name, spelling, texts)
            }
        };
        // Some servers read `post` as `POST`, so another spelling avoids no limit.
        let is_spelling = |method: &String| method.eq_ignore_ascii_case(request.method());
        // Some also accept an overriding method, so the limit counts a request unless every reading leaves it out.
        let overriding = || request.overriding_methods().into_iter();
        // A service may have a default for a missing field, so such a request is counted.
        let is_listed = |(name, values): &(String, Vec<String>)| {
            let sent = request.body_field(name)?;
            Some(values.iter().any(|value| value == sent))
        };
        if let Some(key) = self.exemption_of_address(request.address()) {
            Some(key)
        } else if !only.methods.is_empty()
            && !only.methods.iter().any(is_spelling)
            && !overriding().any(|method| only.methods.contains(&method))
        {
            Some("only.methods")
        } else if except
            .methods
            .iter()
            .any(|method| method == request.method())
            && overriding().all(|method| except.methods.contains(&method))
        {
            Some("except.methods")
        } else if !only.headers.iter().all(holds(Spelling::Any)) {
            Some("only.headers")
        } else if except.headers.iter().any(holds(Spelling::Exact)) {
            // A proxy in front may vouch for a header, and know only its exact name.
            Some("except.headers")
        } else if only
            .body
            .iter()
            .any(|field| is_listed(field) == Some(false))
        {
            Some("only.body")
        } else {
            let mut fields = except.body.iter();
            fields
                .any(|field| is_listed(field) == Some(true))
                .then_some("except.body")
        }
    }
}

/// Formats the conditions for people: `from 192.0.2.0/24; user-agent contains "bot"`.
impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            from,
            routes,
            methods,
            headers,
            body,
        } = self;
        let lists = [
            ("from", list(from)),
            ("routes", list(&Vec::from_iter(routes))),
            ("methods", list(methods)),
        ];
        let present = lists.into_iter().filter(|(_, values)| !values.is_empty());
        let mut parts: Vec<_> = present
            .map(|(key, values)| format!("{key} {values}"))
            .collect();
        let any_of = |texts: &[String]| {
            Vec::from_iter(texts.iter().map(|text| format!("{text:?}"))).join(" or ")
        };
        parts.extend(
            headers
                .iter()
                .map(|(name, texts)| format!("{name} contains {}", any_of(texts))),
        );
        parts.extend(
            body.iter()
                .map(|(name, values)| format!("body:{name} is {}", any_of(values))),
        );
        f.write_str(&parts.join("; "))
    }
}
