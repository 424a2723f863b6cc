//! Routes: the requests that they match, and their treatment.

use alloc::{string::String, vec::Vec};
use core::time::Duration;

/// A route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The name.
    pub name: String,
    /// The hosts, in lower case, without port and final dot; IPv6 addresses have brackets. Empty
    /// means every host.
    pub hosts: Vec<String>,
    /// The prefix: `/`, or segments without a final slash. It is ASCII without `;`, `.` and `..`.
    /// Only characters that need it are percent-encoded, with digits in upper case.
    pub path: String,
    /// True for `case = "any"`: the path matches without regard to letter case.
    pub ignores_case: bool,
    /// The methods, in upper case and sorted, with `HEAD` if there is `GET`. Empty means all.
    pub methods: Vec<String>,
    /// The position of its service.
    pub service: usize,
    /// The positions of its ways to authenticate, in the order of trial. Empty admits everyone.
    pub auth: Vec<usize>,
    /// True if `auth` ends with `anonymous`: a request without any credential is admitted too.
    pub admits_anonymous: bool,
    /// The scopes that a client needs.
    pub scopes: Vec<String>,
    /// The positions of all limits that apply, in ascending order.
    pub limits: Vec<usize>,
    /// The number of requests that one request counts as; at least 1.
    pub cost: u32,
    /// The longest time for which the gate waits for the head of the response.
    pub timeout: Duration,
    /// The largest body of a request. `None` means unlimited.
    pub max_body_bytes: Option<u64>,
    /// The same for all messages of a gRPC call together.
    pub max_grpc_body_bytes: Option<u64>,
    /// The order of refusal under overload.
    pub priority: Priority,
    /// The leading segments of `path` that the service does not get. Never `/`.
    pub strip_prefix: Option<String>,
    /// The changes to the request's headers.
    pub request_headers: RequestHeaders,
    /// The rules for browsers on other origins.
    pub cors: Option<Cors>,
}

impl Route {
    /// The element of `auth` that admits requests without a credential, and the plan of those.
    pub const ANONYMOUS: &str = "anonymous";
    /// The time for the decision about a request without a route.
    pub const UNROUTED_TIMEOUT: Duration = Duration::from_secs(15);
    /// The largest body on a route that states none.
    pub const DEFAULT_MAX_BODY_BYTES: u64 = 1_000_000;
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

/// Changes to the headers of a request. Names are valid, in lower case, and neither hop-by-hop
/// headers nor `content-length`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestHeaders {
    /// The headers to set, with the parts of each value.
    pub set: Vec<(String, Vec<HeaderPart>)>,
    /// The headers to remove.
    pub remove: Vec<String>,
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
