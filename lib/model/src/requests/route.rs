//! Routes: the requests that they match, and their treatment.

use alloc::{
    boxed::Box,
    string::{String, ToString},
    vec::Vec,
};
use core::{fmt, net::IpAddr, time::Duration};

use super::version::Version;
use crate::prefix::Prefix;
use crate::shared::Shared;

/// A route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The name.
    pub name: String,
    /// The hosts, in lower case, without port and final dot; IPv6 addresses have brackets. `*.` stands
    /// for one or more labels. Empty means every host.
    pub hosts: Vec<String>,
    /// The prefix: `/`, or segments without a final slash. It is ASCII without `;`, `.` and `..`.
    /// Only characters that need it are percent-encoded, with digits in upper case. A segment `{name}` is a variable.
    pub path: String,
    /// True if no longer path matches, apart from a final slash.
    pub is_exact: bool,
    /// True for `case = "any"`: the path matches without regard to letter case.
    pub ignores_case: bool,
    /// The methods, in upper case and sorted, with `HEAD` if there is `GET`. Empty means all.
    pub methods: Vec<String>,
    /// The source of its responses.
    pub handler: Handler,
    /// The positions of its ways to authenticate, in the order of trial. Empty admits everyone.
    pub auth: Vec<usize>,
    /// True if `auth` ends with `anonymous`: a request without any credential is admitted too.
    pub admits_anonymous: bool,
    /// The scopes that a client needs.
    pub scopes: Vec<String>,
    /// The networks of the clients that may use it, sorted and disjoint. Empty means all.
    pub from: Vec<Prefix>,
    /// The headers that tell the client the state of its limits.
    pub limit_headers: LimitHeaders,
    /// The positions of all limits that apply, in ascending order.
    pub limits: Vec<usize>,
    /// The number of requests that one request counts as; at least 1.
    pub cost: u32,
    /// The longest time for which the gate waits for the head of the response.
    pub timeout: Duration,
    /// True if the route or `[defaults]` has `timeout`.
    pub states_timeout: bool,
    /// The largest body of a request. `None` means unlimited.
    pub max_body_bytes: Option<u64>,
    /// The same for all messages of a gRPC call together.
    pub max_grpc_body_bytes: Option<u64>,
    /// The order of refusal under overload.
    pub priority: Priority,
    /// The leading segments of `path` that the service does not get. Never `/`.
    pub strip_prefix: Option<String>,
    /// The segments that are put in front of the path, after `strip_prefix`. Never `/`.
    pub add_prefix: Option<String>,
    /// The changes to the request's headers.
    pub request_headers: HeaderChanges,
    /// The changes to the headers of every response, also of the gate's own. They contain no secret.
    pub response_headers: HeaderChanges,
    /// The protocols beside WebSocket to which a connection may switch, in lower case.
    pub upgrades: Vec<String>,
    /// The rules for browsers on other origins.
    pub cors: Option<Cors>,
    /// The body of the gate's own 502, 503 and 504. Thousands of routes may share that of `[defaults]`.
    pub error: Option<Shared<ErrorPage>>,
}

impl Route {
    /// The element of `auth` that admits requests without a credential, and the plan of those.
    pub const ANONYMOUS: &str = "anonymous";
    /// The time for the decision about a request without a route.
    pub const UNROUTED_TIMEOUT: Duration = Duration::from_secs(15);
    /// The largest body on a route that states none.
    pub const DEFAULT_MAX_BODY_BYTES: u64 = 1_000_000;

    /// Returns the segments of the path, with `None` for a variable.
    #[inline]
    pub fn segments(&self) -> impl Iterator<Item = Option<&str>> + Clone {
        let segments = self.path[1..].split_terminator('/');
        segments.map(|segment| (!segment.starts_with('{')).then_some(segment))
    }

    /// Returns the position of the segment `{name}` in the path, counted from 0.
    #[must_use]
    pub fn variable_position(&self, name: &str) -> Option<usize> {
        let mut segments = self.path.split('/').skip(1);
        segments.position(|segment| {
            segment
                .strip_prefix('{')
                .and_then(|rest| rest.strip_suffix('}'))
                == Some(name)
        })
    }

    /// Returns the position of its service, unless the gate responds itself.
    #[must_use]
    pub const fn service(&self) -> Option<usize> {
        match self.handler {
            Handler::Service(position) => Some(position),
            Handler::Respond(_) => None,
        }
    }

    /// Returns the parts of all headers that its service gets.
    pub fn sent_parts(&self) -> impl Iterator<Item = &HeaderPart> {
        let sent = self
            .service()
            .map_or(&[][..], |_| &self.request_headers.set);
        sent.iter().flat_map(|(_, parts)| parts)
    }

    /// Returns the names of the secrets that its service gets.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.sent_parts().filter_map(HeaderPart::secret)
    }

    /// Returns the names of the flags that its service or its clients get.
    pub fn flags(&self) -> impl Iterator<Item = &str> {
        let returned = self.response_headers.set.iter();
        self.sent_parts()
            .chain(returned.flat_map(|(_, parts)| parts))
            .filter_map(HeaderPart::flag)
    }

    /// Returns true if `from` admits a client with this address.
    #[must_use]
    pub fn admits_address(&self, client: IpAddr) -> bool {
        self.from.is_empty()
            || self
                .from
                .iter()
                .any(|network| network.contains_address(client))
    }

    /// Returns true if a request without a credential is refused.
    #[must_use]
    pub const fn needs_credential(&self) -> bool {
        !self.auth.is_empty() && !self.admits_anonymous
    }

    /// Returns true if every client that may use `other` may use this route too.
    #[must_use]
    pub fn admits_all_clients_of(&self, other: &Self) -> bool {
        self.admits_credentials_of(other) && self.admits_networks_of(other)
    }

    /// Returns true if this route refuses a client that `other` serves.
    #[must_use]
    pub fn is_stricter_than(&self, other: &Self) -> bool {
        !other.is_closed() && (self.is_closed() || !self.admits_all_clients_of(other))
    }

    /// Returns true if this route refuses a client that `other` serves, and serves none that `other` refuses.
    #[must_use]
    pub fn has_stronger_guard_than(&self, other: &Self) -> bool {
        self.is_stricter_than(other) && !other.is_stricter_than(self)
    }

    /// Returns true if every request gets an error, as on a route that blocks a part of a site.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(&self.handler, Handler::Respond(response) if response.status >= 400)
    }

    fn admits_networks_of(&self, other: &Self) -> bool {
        let is_admitted = |network: &Prefix| {
            let before = &self.from[..self.from.partition_point(|own| own <= network)];
            before.last().is_some_and(|own| own.contains(*network))
        };
        self.from.is_empty()
            || self.from == other.from
            || !other.from.is_empty() && other.from.iter().all(is_admitted)
    }

    fn admits_credentials_of(&self, other: &Self) -> bool {
        !self.needs_credential()
            || other.needs_credential()
                && is_subset(&other.auth, &self.auth)
                && is_subset(&self.scopes, &other.scopes)
    }

    /// Returns true if both routes have the same `auth`, `scopes` and `from`, in any order.
    #[must_use]
    pub fn has_same_guard(&self, other: &Self) -> bool {
        self.admits_anonymous == other.admits_anonymous
            && is_same_set(&self.auth, &other.auth)
            && is_same_set(&self.scopes, &other.scopes)
            && self.from == other.from
    }

    /// Returns the headers that this route sets, and that clients may therefore send on no route.
    pub fn reserved_headers(&self, version: Version) -> impl Iterator<Item = &str> {
        let is_guarded = !self.auth.is_empty() || !self.from.is_empty();
        let is_reserved = move |(name, parts): &&(String, Vec<HeaderPart>)| {
            // Services need these two, and do not attribute them to the gate.
            if name == "host" || name == "authorization" {
                return false;
            }
            let is_about_content = name.starts_with("accept") || name.starts_with("content-");
            !version.defaults().passes_headers_of_other_routes
                || parts
                    .iter()
                    .any(|part| !matches!(part, HeaderPart::Text(_)))
                || is_guarded && !is_about_content
        };
        self.request_headers
            .set
            .iter()
            .filter(is_reserved)
            .map(|(name, _)| name.as_str())
    }
}

fn is_subset<T: PartialEq>(part: &[T], whole: &[T]) -> bool {
    part.iter().all(|element| whole.contains(element))
}

fn is_same_set<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    is_subset(one, other) && is_subset(other, one)
}

/// The source of a route's responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// The service at this position.
    Service(usize),
    /// The gate itself.
    Respond(Box<FixedResponse>),
}

/// The value of `respond`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedResponse {
    /// The status, from 200 to 599.
    pub status: u16,
    /// The target of a redirect, in printable ASCII. It may end with [`Self::URI`], but only after a host.
    pub location: Option<String>,
    /// The type of the body, if the file states a body.
    pub content_type: Option<String>,
    /// The body.
    pub body: String,
}

impl FixedResponse {
    /// The placeholder for the path and the query of the request.
    pub const URI: &str = "{uri}";
}

/// Formats the text that views show in place of a service's name.
impl fmt::Display for FixedResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(responds {})", self.status)
    }
}

/// The value of `error`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorPage {
    /// The type of `body`, in printable ASCII.
    pub content_type: String,
    /// The body, with its placeholder.
    pub body: String,
}

impl ErrorPage {
    /// Returns the body of a response with this status.
    #[must_use]
    pub fn fill(&self, status: u16) -> String {
        self.body.replace("{status}", &status.to_string())
    }
}

/// The value of `limit_headers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitHeaders {
    /// True for `RateLimit` and `RateLimit-Policy`.
    pub has_standard: bool,
    /// True for `X-RateLimit-Limit`, `-Remaining` and `-Reset`.
    pub has_x_ratelimit: bool,
}

impl LimitHeaders {
    /// The names in files, in the order of the fields.
    pub const NAMES: [&str; 2] = ["standard", "x-ratelimit"];

    /// Returns the names of the forms that are sent.
    #[must_use]
    pub fn names(self) -> Vec<&'static str> {
        let Self {
            has_standard,
            has_x_ratelimit,
        } = self;
        let forms = Self::NAMES.into_iter().zip([has_standard, has_x_ratelimit]);
        forms
            .filter_map(|(name, is_sent)| is_sent.then_some(name))
            .collect()
    }
}

impl Default for LimitHeaders {
    fn default() -> Self {
        Self {
            has_standard: true,
            has_x_ratelimit: false,
        }
    }
}

/// The priority of a route. The smallest is refused first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Refused first.
    Low,
    /// The default.
    #[default]
    Normal,
    /// Refused last.
    Critical,
}

impl Priority {
    /// All priorities, highest first.
    pub const ALL: [Self; 3] = [Self::Critical, Self::Normal, Self::Low];

    /// Returns the name in files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Low => "low",
            Self::Normal => "normal",
            Self::Critical => "critical",
        }
    }
}

/// Changes to the headers of a request or a response. Names are valid, in lower case, and neither hop-by-hop
/// headers nor `content-length`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderChanges {
    /// The headers to set, with the parts of each value.
    pub set: Vec<(String, Vec<HeaderPart>)>,
    /// The headers to remove.
    pub remove: Vec<String>,
}

impl HeaderChanges {
    /// Returns the names of the headers whose original values are not passed on.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let set = self.set.iter().map(|(name, _)| name);
        set.chain(&self.remove).map(String::as_str)
    }
}

/// A part of a header's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeaderPart {
    /// Printable ASCII.
    Text(String),
    /// `{customer}`: the customer's name.
    Customer,
    /// `{auth}`: the name of the entry that authenticated the client.
    Auth,
    /// `{plan}`: the customer's plan.
    Plan,
    /// `{secret:NAME}`: the content of a file on the gate's host. The name has no slash and no leading dot.
    Secret(String),
    /// `{flag:NAME}`: the user's value of a flag that exists, and is not a table.
    Flag(String),
    /// `{address}`: the client's address, after trusted proxies. Like the following parts it is only in requests.
    Address,
    /// `{user}`: the claim `sub` of the client's token, or the id of its API key.
    User,
    /// `{path:NAME}`: the segment `{NAME}` of the path.
    Path(String),
    /// `{claim:NAME}`: a claim of the client's token.
    Claim(String),
}

impl HeaderPart {
    /// Returns the name of the claim, if the part is one.
    #[must_use]
    pub fn claim(&self) -> Option<&str> {
        match self {
            Self::Claim(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the name of the flag, if the part is one.
    #[must_use]
    pub fn flag(&self) -> Option<&str> {
        match self {
            Self::Flag(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the name of the secret, if the part is one.
    #[must_use]
    pub fn secret(&self) -> Option<&str> {
        match self {
            Self::Secret(name) => Some(name),
            _ => None,
        }
    }
}

/// Formats the part as a file has it.
impl fmt::Display for HeaderPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Customer => f.write_str("{customer}"),
            Self::Auth => f.write_str("{auth}"),
            Self::Plan => f.write_str("{plan}"),
            Self::Flag(name) => write!(f, "{{flag:{name}}}"),
            Self::Secret(name) => write!(f, "{{secret:{name}}}"),
            Self::Address => f.write_str("{address}"),
            Self::User => f.write_str("{user}"),
            Self::Path(name) => write!(f, "{{path:{name}}}"),
            Self::Claim(name) => write!(f, "{{claim:{name}}}"),
        }
    }
}

/// The rules of cross-origin resource sharing. A preflight may ask for any method of the route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cors {
    /// The origins as browsers send them: in lower case, without a default port. Empty means all.
    pub origins: Vec<String>,
    /// The headers that a request may have, in lower case. `None` means all that it asks for.
    pub headers: Option<Vec<String>>,
    /// The further headers of the answer that scripts may read, in lower case.
    pub expose_headers: Vec<String>,
    /// True if browsers may send cookies. Never for all origins.
    pub allows_credentials: bool,
    /// The time for which a browser may keep the answer to a preflight.
    pub max_age: Duration,
}
