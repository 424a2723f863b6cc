//! A logged request on its route in the replayed file.

use std::{borrow::Cow, cell::Cell, net::IpAddr};

use weir_model::requests::{Handler, Per, RequestFacts, RequestLimit, Requests, Route, Spelling};

use super::{entry::Entry, gap::Gap};

/// The status that the log has if the client left before the response.
const CLIENT_LEFT: u16 = 499;
/// The only error after which a service may have done the work.
const TIMED_OUT: u16 = 504;

/// The response that a request would have got.
#[derive(Clone, Copy)]
pub(super) enum Response {
    /// The gate responds itself, with this status.
    Own(u16),
    /// The log describes the response.
    Logged,
    /// The request was refused at the time, and would now have got further.
    Unknown,
    /// Another proxy forwards the request, so the gate sees no response.
    Unseen,
}

pub(super) struct Request<'a> {
    pub(super) entry: &'a Entry,
    pub(super) route: Option<&'a Route>,
    /// True if the route accepts the logged credential.
    is_authenticated: bool,
    /// A fact that a limit has just asked for in vain.
    gap: Cell<Option<Gap>>,
}

impl<'a> Request<'a> {
    pub(super) fn new(requests: &Requests, entry: &'a Entry, route: Option<&'a Route>) -> Self {
        let mut auths = route.iter().flat_map(|route| &route.auth);
        Self {
            entry,
            route,
            is_authenticated: auths
                .any(|at| entry.auth.as_ref() == Some(&requests.auths[*at].name)),
            gap: Cell::default(),
        }
    }

    /// Returns the response to a client that the route's `auth` or `scopes` keeps out.
    pub(super) fn denial(&self, route: &Route) -> Option<Response> {
        match self.entry.reason.as_deref() {
            Some("missing_scope") if !route.scopes.is_empty() => Some(Response::Own(403)),
            Some("suspended") if self.is_authenticated => Some(Response::Own(403)),
            Some("wrong_credential") if !route.auth.is_empty() => Some(Response::Own(401)),
            _ if self.is_authenticated || !route.needs_credential() => None,
            // The gate may not have looked at the credential.
            _ if self.entry.limit.is_some() => Some(Response::Unknown),
            _ => Some(Response::Own(401)),
        }
    }

    /// Returns the response after all limits have admitted the request.
    pub(super) fn response(&self, route: &Route) -> Response {
        match &route.handler {
            Handler::Respond(fixed) => Response::Own(fixed.status),
            Handler::Service(_) if self.entry.is_subrequest => Response::Unseen,
            Handler::Service(_) if self.entry.was_refused_by_file() => Response::Unknown,
            Handler::Service(_) => Response::Logged,
        }
    }

    /// Returns the keys of the request's counter and of its holder; `None` if the limit leaves the request out.
    pub(super) fn keys(
        &self,
        limit: &RequestLimit,
    ) -> Result<Option<(String, Option<String>)>, Gap> {
        if limit.cost.is_some() && self.route.and_then(Route::service).is_none()
            || self.entry.is_subrequest && limit.needs_response()
        {
            return Ok(None);
        }
        let key = limit
            .applies_to(self)
            .then(|| (limit.key(self), limit.holder_key(self)));
        self.gap.take().map_or(Ok(key), Err)
    }

    /// Returns the amount that stays charged, after a limit has taken `hits`.
    pub(super) fn cost(
        &self,
        limit: &RequestLimit,
        hits: u64,
        response: Response,
    ) -> Result<u64, Gap> {
        let status = self.entry.status;
        let has_verdict = status != CLIENT_LEFT && !self.entry.is_ended_by_client;
        let is_metered = limit.cost.is_some();
        match response {
            Response::Own(status) if is_metered || !limit.counts_status(status) => Ok(0),
            Response::Unseen if !limit.counted_statuses.is_empty() => Ok(0),
            Response::Unknown if is_metered => Err(Gap::Cost),
            Response::Unknown if !limit.counted_statuses.is_empty() => Err(Gap::Status),
            Response::Logged if has_verdict && !limit.counts_status(status) => Ok(0),
            Response::Logged if is_metered => {
                let is_free = has_verdict && status >= 400 && status != TIMED_OUT;
                self.entry
                    .cost_for(limit)
                    .or(is_free.then_some(0))
                    .ok_or(Gap::Cost)
            }
            _ => Ok(hits),
        }
    }
}

impl RequestFacts for Request<'_> {
    fn body_field(&self, _: &str) -> Option<&str> {
        None
    }

    fn address(&self) -> IpAddr {
        self.entry.address.to_canonical()
    }

    fn customer(&self) -> Option<(&str, &str)> {
        let auth = self.entry.auth.as_deref().filter(|_| self.is_authenticated);
        auth.zip(self.entry.customer.as_deref())
    }

    fn user(&self) -> Option<&str> {
        if self.entry.user.is_none() {
            self.gap.set(Some(Gap::User));
        }
        self.entry.user.as_deref()
    }

    fn plan(&self) -> Option<&str> {
        match self.is_authenticated {
            true => self.entry.plan.as_deref(),
            false => self.route?.admits_anonymous.then_some(Route::ANONYMOUS),
        }
    }

    fn route(&self) -> &str {
        self.route.map_or("", |route| &route.name)
    }

    fn method(&self) -> &str {
        &self.entry.method
    }

    fn overriding_methods(&self) -> Vec<String> {
        self.entry.overriding_methods.clone()
    }

    fn host(&self) -> Cow<'_, str> {
        weir_routing::host_name(&self.entry.host)
    }

    fn variable(&self, name: &str) -> Option<Vec<u8>> {
        weir_routing::variable(&self.entry.path, self.route?.variable_position(name)?)
    }

    fn hashed_value(&self, part: &Per) -> Option<String> {
        let logged = self.entry.values.get(&part.to_string());
        if logged.is_none() {
            self.gap.set(Some(Gap::Value(part.clone())));
        }
        logged?.clone()
    }

    fn header_contains(&self, name: &str, _spelling: Spelling, _texts: &[String]) -> bool {
        self.gap.set(Some(Gap::Header(name.to_owned())));
        false
    }
}
