//! The keys of a limit's counters.
//!
//! A key is a text with one value for each part of `per`, joined by commas. Values that clients choose are hashed or
//! percent-encoded, and have a label that no address has. Only a customer's name can contain a comma, so different
//! values give different keys. A plan with a bucket of its own follows as a last value.

use alloc::string::String;
use core::{
    fmt::{self, Write as _},
    net::IpAddr,
};

use super::{Allowance, RequestLimit, facts::RequestFacts};
use crate::{
    prefix::Prefix,
    requests::{Route, push_attribute},
};

/// Maximum length of a host or a segment in a key. The address counts in place of a longer one.
const MAX_READABLE_BYTES: usize = 256;

/// A part of a counter's key. The address counts in place of a value that a request lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Per {
    /// The client's address, or its network of [`PrefixLengths`].
    Address,
    /// The customer.
    Customer,
    /// The route, or the action.
    Route,
    /// The host that the request names.
    Host,
    /// The segment `{name}` of the path.
    Path(String),
    /// The header with this name, which is in lower case.
    Header(String),
    /// The cookie with this name.
    Cookie(String),
    /// The parameter of the query with this name.
    Query(String),
    /// The string with this name at the top level of a body of JSON.
    Body(String),
    /// The user, within its customer.
    User,
    /// The plan. Clients without one have one value together.
    Plan,
    /// The attribute of a call with this name. Only in limits without routes.
    Attribute(String),
}

impl Per {
    /// The text before the hash of a value in a key.
    pub const HASH_LABEL: &str = "hash:";

    /// Returns true if the value is a part of the request, so that a client can make up new ones.
    #[must_use]
    pub const fn is_chosen_by_client(&self) -> bool {
        !matches!(
            self,
            Self::Address
                | Self::Customer
                | Self::Route
                | Self::User
                | Self::Plan
                | Self::Attribute(_)
        )
    }

    /// Returns true if a request has the value only after its authentication.
    #[must_use]
    pub const fn is_from_credential(&self) -> bool {
        matches!(self, Self::Customer | Self::User | Self::Plan)
    }

    /// Returns true if the value stands for an authenticated client, or for the address of an anonymous one.
    #[must_use]
    pub const fn names_client(&self) -> bool {
        matches!(self, Self::Customer | Self::User)
    }

    /// Returns true if the value may be a credential, so that only its hash is shown.
    #[must_use]
    pub const fn is_hashed(&self) -> bool {
        matches!(
            self,
            Self::Header(_) | Self::Cookie(_) | Self::Query(_) | Self::Body(_)
        )
    }

    /// Returns the text with which the part's value begins in a key.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Address | Self::Customer | Self::Route | Self::User | Self::Attribute(_) => "",
            Self::Plan => "plan:",
            Self::Host => "host:",
            Self::Path(_) => "path:",
            Self::Header(_) | Self::Cookie(_) | Self::Query(_) | Self::Body(_) => Self::HASH_LABEL,
        }
    }

    /// Returns a host or a segment as a key has it; `None` if it is empty or too long.
    #[must_use]
    pub fn encode(&self, value: &[u8]) -> Option<String> {
        if !(1..=MAX_READABLE_BYTES).contains(&value.len()) {
            return None;
        }
        let mut text = String::from(self.label());
        for &byte in value {
            if byte.is_ascii_alphanumeric() || b"-._@".contains(&byte) {
                text.push(byte.into());
            } else {
                let _ = write!(text, "%{byte:02X}");
            }
        }
        Some(text)
    }

    fn chosen_value(&self, request: &impl RequestFacts) -> Option<String> {
        match self {
            Self::Address
            | Self::Customer
            | Self::Route
            | Self::User
            | Self::Plan
            | Self::Attribute(_) => None,
            Self::Host => self.encode(request.host().as_bytes()),
            Self::Path(name) => self.encode(&request.variable(name)?),
            Self::Header(_) | Self::Cookie(_) | Self::Query(_) | Self::Body(_) => {
                request.hashed_value(self)
            }
        }
    }
}

/// Formats the part as in a file.
impl fmt::Display for Per {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address => f.write_str("address"),
            Self::Customer => f.write_str("customer"),
            Self::Route => f.write_str("route"),
            Self::Host => f.write_str("host"),
            Self::Path(name) => write!(f, "path:{name}"),
            Self::Header(name) => write!(f, "header:{name}"),
            Self::Cookie(name) => write!(f, "cookie:{name}"),
            Self::Query(name) => write!(f, "query:{name}"),
            Self::Body(name) => write!(f, "body:{name}"),
            Self::User => f.write_str("user"),
            Self::Plan => f.write_str("plan"),
            Self::Attribute(name) => f.write_str(name),
        }
    }
}

/// The lengths of the networks whose addresses count as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrefixLengths {
    /// The length for IPv4, at most 32.
    pub v4: u8,
    /// The length for IPv6, at most 128.
    pub v6: u8,
}

impl PrefixLengths {
    /// The lengths that stand for one client, which are the default.
    pub const CLIENT: Self = Self { v4: 32, v6: 64 };

    /// Returns the network of a client's address.
    ///
    /// # Panics
    ///
    /// If a length exceeds its bound.
    #[must_use]
    pub fn network(self, address: IpAddr) -> Prefix {
        let address = address.to_canonical();
        let length = if address.is_ipv4() { self.v4 } else { self.v6 };
        Prefix::containing(address, length).expect("the length fits the family")
    }
}

impl RequestLimit {
    /// Returns the key of a request's counter.
    pub fn key(&self, request: &impl RequestFacts) -> String {
        let mut key = self.key_of_parts(request);
        self.push_own_bucket(&mut key, request.plan());
        key
    }

    /// Returns the values of `per` in that key.
    pub fn key_of_parts(&self, request: &impl RequestFacts) -> String {
        let network = self.prefix.network(request.address());
        Self::join_key(&self.per, request, request.plan(), network, |part| {
            part.chosen_value(request)
        })
    }

    /// Returns the key of a request's holder within its counter; `None` without a `minimum` or a credential.
    pub fn holder_key(&self, request: &impl RequestFacts) -> Option<String> {
        let minimum = request.customer().and(self.minimum.as_ref())?;
        let network = self.prefix.network(request.address());
        let class = minimum.class(request.plan());
        Some(Self::join_key(
            &minimum.per,
            request,
            class,
            network,
            |part| part.chosen_value(request),
        ))
    }

    /// Returns the parts of `per`, followed by those of `minimum`.
    pub fn all_parts(&self) -> impl Iterator<Item = &Per> {
        self.per
            .iter()
            .chain(self.minimum.iter().flat_map(|minimum| &minimum.per))
    }

    /// Returns the key that has `network` in place of the address and of all values that the client has chosen.
    pub fn shared_key(&self, request: &impl RequestFacts, network: Prefix) -> String {
        let mut key = Self::join_key(&self.per, request, request.plan(), network, |_| None);
        self.push_own_bucket(&mut key, request.plan());
        key
    }

    /// Returns true for a rate with plans whose `per` does not tell the plans apart. One bucket cannot refill at two
    /// rates, so each of these plans has its own.
    #[inline]
    #[must_use]
    pub fn has_buckets_for_plans(&self) -> bool {
        !self.plans.is_empty()
            && matches!(self.allowance, Allowance::Rate { .. })
            && !self.per.iter().any(Per::is_from_credential)
    }

    /// Appends a client's plan to a key, if that plan has a bucket of its own.
    #[inline]
    pub fn push_own_bucket(&self, key: &mut String, plan: Option<&str>) {
        if self.has_buckets_for_plans() && plan.is_some_and(|plan| self.plans.contains_key(plan)) {
            key.extend((!key.is_empty()).then_some(','));
            Self::push_plan(key, plan);
        }
    }

    /// Returns for each `path:NAME` the position of that variable in a route.
    pub fn counted_positions(&self, route: &Route) -> impl Iterator<Item = Option<usize>> {
        self.per.iter().filter_map(|part| match part {
            Per::Path(name) => Some(route.variable_position(name)),
            _ => None,
        })
    }

    /// Returns true if all requests of a key come from one client's address.
    #[must_use]
    pub fn has_one_client_per_key(&self) -> bool {
        let PrefixLengths { v4, v6 } = PrefixLengths::CLIENT;
        self.per.contains(&Per::Address) && self.prefix.v4 >= v4 && self.prefix.v6 >= v6
    }

    /// Appends a network as keys have it. A single IPv4 address has no length.
    pub fn push_network(key: &mut String, network: Prefix) {
        let _ = match (network.address(), network.length()) {
            (IpAddr::V4(address), 32) => write!(key, "{address}"),
            (address, length) => write!(key, "{address}/{length}"),
        };
    }

    /// Appends a user after the pieces of its customer's name. The last slash separates the two.
    pub fn push_user(key: &mut String, customer: &[&str], user: &[u8]) {
        for piece in customer {
            push_attribute(key, piece.as_bytes());
            key.push('/');
        }
        for (position, piece) in user.split(|&byte| byte == b'/').enumerate() {
            key.extend((position > 0).then_some("%2F"));
            push_attribute(key, piece);
        }
    }

    /// Appends a plan as keys have it.
    pub fn push_plan(key: &mut String, plan: Option<&str>) {
        key.push_str(Per::Plan.label());
        push_attribute(key, plan.unwrap_or_default().as_bytes());
    }

    fn join_key(
        parts: &[Per],
        request: &impl RequestFacts,
        plan: Option<&str>,
        network: Prefix,
        chosen_value: impl Fn(&Per) -> Option<String>,
    ) -> String {
        const EXPECTED_BYTES: usize = 48;
        let mut key = String::new();
        for part in parts {
            match key.is_empty() {
                true => key.reserve(EXPECTED_BYTES),
                false => key.push(','),
            }
            match (part, request.customer()) {
                (Per::Route, _) => key.push_str(request.route()),
                (Per::Customer, Some((auth, customer))) => key.extend([auth, "/", customer]),
                (Per::User, Some((auth, customer))) => {
                    let user = request.user().unwrap_or_default();
                    Self::push_user(&mut key, &[auth, customer], user.as_bytes());
                }
                (Per::Plan, _) => Self::push_plan(&mut key, plan),
                _ => match chosen_value(part) {
                    Some(value) => key.push_str(&value),
                    None => Self::push_network(&mut key, network),
                },
            }
        }
        key
    }
}
