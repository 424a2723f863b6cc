//! The rules of one policy, and the path of a request through them.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderMap, HeaderValue, Uri, header::ACCEPT_ENCODING};
use weir_model::requests::{Allowance, Route};

use super::{
    authentication::Access,
    bans::Ban,
    deadline::client_timeout,
    entry::Entry,
    identity::plan,
    limit::{RouteRule, Rule, Subject},
    pass::{HeaderTemplates, Held, Pass},
    refusal::Refusal,
    shared::Admission,
    step::Step,
};
use crate::experiments::{Condition, Enrolment, Entrance, Moment, Overlay};

/// A request whose head has arrived.
pub struct Arrival<'a> {
    /// The position of its route. Without one only the address limits of all routes apply.
    pub route: Option<usize>,
    /// The client's address, after trusted proxies.
    pub client: IpAddr,
    /// True if the client is the peer of the connection, and no trusted proxy.
    pub is_direct: bool,
    /// Its target. Credentials are removed from the query.
    pub uri: &'a mut Uri,
    /// Its headers. API keys are removed, and `Accept-Encoding` is replaced if the answer has to be read.
    pub headers: &'a mut HeaderMap,
    /// Gets its arms, which it keeps even if the decision is not awaited.
    pub enrolment: &'a mut Enrolment,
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
    entrances: Vec<Entrance>,
    /// The conditions of its limits with a cost from the answer.
    metered: Vec<Condition>,
    /// True if there is nothing to decide.
    is_open: bool,
}

impl Rules {
    pub(super) fn new(admission: &Admission, overlay: &Overlay) -> Self {
        let requests = &overlay.requests;
        admission.sweep();
        let plans = requests.limits.iter().flat_map(|limit| limit.plans.keys());
        let plans = Arc::new(plans.cloned().collect());
        let entries = requests.auths.iter();
        let entries: Vec<_> = entries
            .map(|auth| Arc::new(Entry::new(admission, auth, &plans)))
            .collect();
        let limits = requests.limits.iter().zip(&overlay.scopes);
        let limits: Vec<_> = limits
            .map(|(limit, scope)| Arc::new(Rule::new(admission, limit, scope)))
            .collect();
        let routes = requests.routes.iter().enumerate();
        Self {
            admission: admission.clone(),
            routes: routes
                .map(|(index, route)| {
                    RouteRules::new(route, &entries, &limits, overlay.entrances(Some(index)))
                })
                .collect(),
            unrouted: RouteRules::unrouted(&limits, overlay.entrances(None)),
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
        self.refuse_banned(arrival.client)?;
        let route = self.route(arrival.route);
        if route.is_open {
            self.remove_credentials(route, arrival.headers, arrival.uri);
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
        self.refuse_banned(arrival.client)?;
        let needs_no_answer = |rule: &Rule| {
            rule.tariff.is_none() && !matches!(rule.limit.allowance, Allowance::Concurrent { .. })
        };
        Box::pin(self.decide(self.route(arrival.route), arrival, needs_no_answer)).await
    }

    pub(crate) fn refuse_banned(&self, client: IpAddr) -> Result<(), Refusal> {
        match self.admission.bans().find(client) {
            Some(_) => Err(Ban::REFUSAL),
            None => Ok(()),
        }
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
        let applies = |limit: &RouteRule, enrolment: &Enrolment| {
            enrolment.meets(limit.rule.condition) && applies(&limit.rule)
        };
        let mut held = Box::<Held>::default();
        let mut subject = Subject {
            address: arrival.client,
            identity: None,
            plan: None,
            route: &route.name,
        };

        route.enrol(arrival.enrolment, Moment::Arrived, subject, arrival.headers);
        let limits = route
            .address_limits
            .iter()
            .filter(|limit| applies(limit, arrival.enrolment));
        if let Some(mut step) = Step::take(
            admission,
            limits,
            subject,
            (arrival.uri, arrival.headers),
            deadline,
        )
        .await
        {
            if let Err(refusal) = step.enforce(admission).await {
                if arrival.is_direct {
                    step.record_offence(admission, subject);
                }
                return Err(held.refuse(refusal, Some(&step)));
            }
            held.address_step = Some(step);
        }

        match route
            .access
            .check(admission, arrival.headers, arrival.uri)
            .await
        {
            Ok(identity) => held.identity = identity,
            Err(denial) => return Err(held.refuse(route.access.refusal(&denial), None)),
        }
        held.is_anonymous = held.identity.is_none() && route.access.admits_anonymous;
        subject.identity = held.identity.as_deref();
        subject.plan = plan(subject.identity, held.is_anonymous);
        route.access.count_missing_plan(subject.identity);

        route.enrol(
            arrival.enrolment,
            Moment::Authenticated,
            subject,
            arrival.headers,
        );
        let limits = route
            .customer_limits
            .iter()
            .filter(|limit| applies(limit, arrival.enrolment));
        if let Some(mut step) = Step::take(
            admission,
            limits,
            subject,
            (arrival.uri, arrival.headers),
            deadline,
        )
        .await
        {
            if let Err(refusal) = step.enforce(admission).await {
                return Err(held.refuse(refusal, Some(&step)));
            }
            held.customer_step = Some(step);
        }

        self.remove_credentials(route, arrival.headers, arrival.uri);
        if route.reads_answer(arrival.enrolment) {
            arrival
                .headers
                .insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        }
        held.templates.clone_from(&route.templates);
        Ok(Pass(Some(held)))
    }

    /// Removes the credentials that no service gets, for all entries: a client may send its key to any route.
    fn remove_credentials(&self, route: &RouteRules, headers: &mut HeaderMap, uri: &mut Uri) {
        for entry in &self.entries {
            let is_accepted = || {
                route
                    .access
                    .entries
                    .iter()
                    .any(|own| Arc::ptr_eq(own, entry))
            };
            entry.remove_credentials(&self.admission, is_accepted, headers, uri);
        }
    }
}

impl RouteRules {
    fn new(
        route: &Route,
        entries: &[Arc<Entry>],
        limits: &[Arc<Rule>],
        entrances: &[Entrance],
    ) -> Self {
        let limits = route.limits.iter().map(|&index| RouteRule {
            rule: limits[index].clone(),
            hits: limits[index].limit.hits(route),
        });
        let metered = limits.clone().filter(|limit| limit.rule.tariff.is_some());
        let metered = metered.map(|limit| limit.rule.condition).collect();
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
                admits_anonymous: route.admits_anonymous,
                scopes: route.scopes.clone(),
            },
            address_limits,
            customer_limits,
            timeout: route.timeout,
            templates: (!set.is_empty()).then(|| templates.collect()),
            metered,
            entrances: entrances.to_vec(),
            is_open: route.auth.is_empty()
                && !route.admits_anonymous
                && route.limits.is_empty()
                && set.is_empty()
                && entrances.is_empty(),
        }
    }

    fn unrouted(limits: &[Arc<Rule>], entrances: &[Entrance]) -> Self {
        let limits = limits
            .iter()
            .filter(|rule| rule.limit.counts_unknown_paths());
        Self {
            is_open: limits.clone().next().is_none() && entrances.is_empty(),
            name: String::new(),
            access: Access::default(),
            address_limits: limits
                .cloned()
                .map(|rule| RouteRule { rule, hits: 1 })
                .collect(),
            customer_limits: Vec::new(),
            timeout: Route::UNROUTED_TIMEOUT,
            templates: None,
            metered: Vec::new(),
            entrances: entrances.to_vec(),
        }
    }

    /// Assigns a request in the experiments whose unit is known from this moment on.
    #[inline]
    pub(super) fn enrol(
        &self,
        enrolment: &mut Enrolment,
        moment: Moment,
        subject: Subject<'_>,
        headers: &HeaderMap,
    ) {
        for entrance in &self.entrances {
            if entrance.moment() == moment
                && let Some(unit) =
                    entrance.assign(subject.address, headers, |per| subject.key(per))
            {
                enrolment.enter(entrance, unit);
            }
        }
    }

    /// Returns the time after which the route or the client gives up.
    pub(super) fn time_allowed(&self, headers: &HeaderMap) -> Duration {
        client_timeout(headers).map_or(self.timeout, |time| time.min(self.timeout))
    }

    fn reads_answer(&self, enrolment: &Enrolment) -> bool {
        self.metered.iter().any(|&one| enrolment.meets(one))
    }
}
