//! The versions of the requests file, and all differences between them.

use core::time::Duration;

/// The value of `version`. Both versions have the same keys, and differ in their [`Defaults`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version {
    /// `version = 1`.
    #[default]
    One = 1,
    /// `version = 2`.
    Two = 2,
}

/// The behaviour that depends on the version. Other code reads these fields, and compares no versions.
#[derive(Debug, PartialEq, Eq)]
pub struct Defaults {
    /// The `timeout` of a route that states none.
    pub timeout: Duration,
    /// A `rate` without `burst` has its written amount as the burst, not one second of the rate.
    pub bursts_written_amount: bool,
    /// Clients may send a header that another route sets, unless a service could trust its value.
    pub passes_headers_of_other_routes: bool,
    /// A method that a route does not list goes to the next shorter path, if that has the same guard.
    pub passes_methods_to_shorter_paths: bool,
    /// Headers with `_` pass, unless they stand for one that the gate sets or removes.
    pub passes_underscores: bool,
    /// `%2F`, `%5C` and `//` in a path pass unchanged, if every reading of them has the same route.
    pub passes_slashes: bool,
    /// A route with `strip_prefix` sends `X-Forwarded-Prefix`.
    pub sends_forwarded_prefix: bool,
    /// A service gets `Via`. By default nginx does not compress the response to such a request.
    pub sends_via: bool,
    /// The messages of a gRPC call have no total size, unless the route has `max_body`.
    pub passes_long_grpc_streams: bool,
    /// A quiet event stream or gRPC stream lasts as long as a quiet WebSocket.
    pub keeps_quiet_streams: bool,
    /// Each address of an endpoint's name is an endpoint.
    pub balances_over_addresses: bool,
    /// A health check has the `Host` of the service's routes, if they have exactly one.
    pub checks_with_route_host: bool,
    /// All endpoints get requests while the health checks of all fail.
    pub serves_when_all_checks_fail: bool,
    /// CORS preflights count in no limit of the file.
    pub exempts_preflights: bool,
    /// The syntax of other products, and an `[[auth]]` named `anonymous`, are errors. A header's value has `$$` for `$`.
    pub refuses_misleading_text: bool,
}

impl Version {
    /// Returns the behaviour of this version.
    #[inline]
    #[must_use]
    pub const fn defaults(self) -> Defaults {
        let since_two = matches!(self, Self::Two);
        Defaults {
            timeout: Duration::from_secs(if since_two { 60 } else { 15 }),
            bursts_written_amount: since_two,
            passes_headers_of_other_routes: since_two,
            passes_methods_to_shorter_paths: since_two,
            passes_underscores: since_two,
            passes_slashes: since_two,
            sends_forwarded_prefix: since_two,
            sends_via: since_two,
            passes_long_grpc_streams: since_two,
            keeps_quiet_streams: since_two,
            balances_over_addresses: since_two,
            checks_with_route_host: since_two,
            serves_when_all_checks_fail: since_two,
            exempts_preflights: since_two,
            refuses_misleading_text: since_two,
        }
    }
}
