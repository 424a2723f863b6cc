//! The rules of one policy, and the path of a request through them.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderMap, header::ACCEPT_ENCODING};
use weir_model::requests::{Allowance, Requests, Route};

use super::{
    authentication::{Access, Entry},
    deadline::client_timeout,
    limit::{RouteRule, Rule, Subject},
    pass::{HeaderTemplates, Held, Pass},
    refusal::Refusal,
    shared::Admission,
    step::Step,
};

/// A request whose head has arrived.
pub struct Arrival<'a> {
    /// The position of its route. Without one only the address limits of all routes apply.
    pub route: Option<usize>,
    /// The client's address, after trusted proxies.
    pub client: IpAddr,
    /// True if the client is the peer of the connection, and no trusted proxy.
    pub is_direct: bool,
    /// Its headers. API keys are removed, and `Accept-Encoding` if the answer has to be read.
    pub headers: &'a mut HeaderMap,
}

/// The authentication and the limits of one policy.
pub struct Rules {
    pub(super) admission: Admission,
    pub(super) entries: Vec<Arc<Entry>>,
    pub(super) limits: Vec<Arc<Rule>>,
    pub(super) routes: Vec<RouteRules>,
    unrouted: RouteRules,
}

/// The rules of one route, or of requests without one.
pub(super) struct RouteRules {
    pub(super) name: String,
    pub(super) access: Access,
    pub(super) address_limits: Vec<RouteRule>,
    pub(super) customer_limits: Vec<RouteRule>,
    timeout: Duration,
    templates: Option<HeaderTemplates>,
}

impl Rules {
    pub(super) fn new(admission: &Admission, requests: &Requests) -> Self {
        admission.sweep();
        let entries = requests.auths.iter();
        let entries: Vec<_> = entries
            .map(|auth| Arc::new(Entry::new(admission, auth)))
            .collect();
        let limits = requests.limits.iter();
        let limits: Vec<_> = limits
            .map(|limit| Arc::new(Rule::new(admission, limit)))
            .collect();
        let routes = requests.routes.iter();
        Self {
            admission: admission.clone(),
            routes: routes
                .map(|route| RouteRules::new(route, &entries, &limits))
                .collect(),
            unrouted: RouteRules::unrouted(&limits),
            entries,
            limits,
        }
    }

    /// Decides about a request, and holds it for `wait`.
    ///
    /// # Errors
    ///
    /// The [`Refusal`].
    pub async fn admit(&self, arrival: Arrival<'_>) -> Result<Pass, Refusal> {
        let route = self.route(arrival.route);
        if route.is_open() {
            self.remove_api_keys(arrival.headers);
            return Ok(Pass::default());
        }
        // Boxed, so that the future of an open route stays small.
        Box::pin(self.decide(route, arrival, |_| true)).await
    }

    /// Decides about a request that another proxy will forward. The gate sees no answer, so limits
    /// with `concurrent` or a cost from the answer do not apply.
    ///
    /// # Errors
    ///
    /// The [`Refusal`].
    pub async fn authorize(&self, arrival: Arrival<'_>) -> Result<Pass, Refusal> {
        let needs_no_answer = |rule: &Rule| {
            rule.cost_path.is_none()
                && !matches!(rule.limit.allowance, Allowance::Concurrent { .. })
        };
        Box::pin(self.decide(self.route(arrival.route), arrival, needs_no_answer)).await
    }

    pub(super) fn route(&self, index: Option<usize>) -> &RouteRules {
        index.map_or(&self.unrouted, |index| &self.routes[index])
    }

    async fn decide(
        &self,
        route: &RouteRules,
        arrival: Arrival<'_>,
        applies: fn(&Rule) -> bool,
    ) -> Result<Pass, Refusal> {
        let admission = &self.admission;
        let deadline = Instant::now() + route.time_allowed(arrival.headers);
        let applies = |limit: &&RouteRule| applies(&limit.rule);
        let mut held = Box::<Held>::default();
        let mut subject = Subject {
            address: arrival.client,
            identity: None,
            route: &route.name,
        };

        let limits = route.address_limits.iter().filter(applies);
        if let Some(mut step) = Step::take(admission, limits, subject, deadline).await {
            if let Err(refusal) = step.enforce(admission).await {
                if arrival.is_direct {
                    step.record_offence(admission, subject);
                }
                return Err(held.refuse(refusal, Some(&step)));
            }
            held.address_step = Some(step);
        }

        match route.access.check(admission, arrival.headers).await {
            Ok(identity) => held.identity = identity,
            Err(denial) => return Err(held.refuse(route.access.refusal(&denial), None)),
        }
        subject.identity = held.identity.as_deref();

        let limits = route.customer_limits.iter().filter(applies);
        if let Some(mut step) = Step::take(admission, limits, subject, deadline).await {
            if let Err(refusal) = step.enforce(admission).await {
                return Err(held.refuse(refusal, Some(&step)));
            }
            held.customer_step = Some(step);
        }

        self.remove_api_keys(arrival.headers);
        if route.limits().any(|limit| limit.rule.cost_path.is_some()) {
            arrival.headers.remove(ACCEPT_ENCODING);
        }
        held.templates.clone_from(&route.templates);
        Ok(Pass(Some(held)))
    }

    /// Removes the API keys of all entries: a client may send its key to any route.
    fn remove_api_keys(&self, headers: &mut HeaderMap) {
        for entry in &self.entries {
            entry.remove_api_key(&self.admission, headers);
        }
    }
}

impl RouteRules {
    fn new(route: &Route, entries: &[Arc<Entry>], limits: &[Arc<Rule>]) -> Self {
        let limits = route.limits.iter().map(|&index| RouteRule {
            rule: limits[index].clone(),
            hits: limits[index].limit.hits(route),
        });
        let (address_limits, customer_limits) =
            limits.partition(|limit| limit.rule.limit.is_address_limit());
        let set = &route.request_headers.set;
        let templates = set
            .iter()
            .filter_map(|(name, parts)| Some((name.parse().ok()?, parts.clone())));
        Self {
            name: route.name.clone(),
            access: Access {
                entries: route
                    .auth
                    .iter()
                    .map(|&index| entries[index].clone())
                    .collect(),
                scopes: route.scopes.clone(),
            },
            address_limits,
            customer_limits,
            timeout: route.timeout,
            templates: (!set.is_empty()).then(|| templates.collect()),
        }
    }

    fn unrouted(limits: &[Arc<Rule>]) -> Self {
        let limits = limits.iter().filter(|rule| {
            rule.limit.is_address_limit()
                && rule.limit.is_for_all_routes
                && rule.cost_path.is_none()
        });
        Self {
            name: String::new(),
            access: Access::default(),
            address_limits: limits
                .cloned()
                .map(|rule| RouteRule { rule, hits: 1 })
                .collect(),
            customer_limits: Vec::new(),
            timeout: Route::DEFAULT_TIMEOUT,
            templates: None,
        }
    }

    /// Returns the time after which the route or the client gives up.
    pub(super) fn time_allowed(&self, headers: &HeaderMap) -> Duration {
        client_timeout(headers).map_or(self.timeout, |time| time.min(self.timeout))
    }

    fn limits(&self) -> impl Iterator<Item = &RouteRule> {
        self.address_limits.iter().chain(&self.customer_limits)
    }

    fn is_open(&self) -> bool {
        self.access.entries.is_empty() && self.limits().next().is_none() && self.templates.is_none()
    }
}
