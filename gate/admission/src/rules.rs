//! The rules of one policy, and the path of a request through them.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderMap, HeaderValue, header::ACCEPT_ENCODING, request::Parts};
use weir_counting::{Counting, Region};
use weir_gate_experiments::{Condition, Enrolment, Entrance, Moment, Overlay};
use weir_model::requests::{Per, RequestFacts as _, Route, Setting, Terms};

use crate::{
    action_rules::ActionRules,
    authentication::Access,
    bans::Ban,
    billing::Billing,
    body::BodyFields,
    body_source::{BodySource, Unread},
    crowd,
    deadline::client_timeout,
    entry::Entry,
    identity::{Identity, plan},
    jwt::PolicyNames,
    limit::{RouteRule, Rule, enforced_first},
    overrides::CustomerOverrides,
    pass::{Held, Pass},
    refusal::Refusal,
    shared::Admission,
    shown::shown_part,
    step::Step,
    subject::{Head, Subject},
};

/// A request whose head has arrived.
pub struct Arrival<'a> {
    /// The position of its route. Without one only the address limits of all routes apply.
    pub route: Option<usize>,
    /// The client's address, after trusted proxies.
    pub client: IpAddr,
    /// True if the client is the peer of the connection, and no trusted proxy.
    pub is_direct: bool,
    /// The time of its arrival.
    pub begun: Instant,
    /// The host that it names.
    pub host: &'a str,
    /// Its head. Credentials are removed, and `Accept-Encoding` is replaced if the answer has to be read.
    pub head: &'a mut Parts,
    /// Its body, if [`Rules::reads_body`] holds and the gate forwards the request itself.
    pub body: Option<&'a mut dyn BodySource>,
    /// Gets its arms, which it keeps even if the decision is not awaited.
    pub enrolment: &'a mut Enrolment,
}

/// The authentication and the limits of one policy.
pub struct Rules {
    pub(crate) admission: Admission,
    pub(crate) entries: Vec<Arc<Entry>>,
    pub(crate) limits: Vec<Arc<Rule>>,
    pub(crate) routes: Vec<RouteRules>,
    unrouted: RouteRules,
    names: Arc<PolicyNames>,
    pub(crate) actions: BTreeMap<String, ActionRules>,
}

/// The rules of one route, or of requests without one.
pub(crate) struct RouteRules {
    pub(crate) declared: Option<Box<Route>>,
    pub(crate) access: Access,
    pub(crate) address_limits: Vec<RouteRule>,
    pub(crate) customer_limits: Vec<RouteRule>,
    entrances: Vec<Entrance>,
    /// The conditions of its limits with a cost from the answer.
    metered: Vec<Condition>,
    /// The fields of a body that its limits read, each once.
    pub(crate) body_fields: Vec<String>,
    /// True if there is nothing to decide.
    is_open: bool,
}

impl Rules {
    pub(crate) fn new(admission: &Admission, overlay: &Overlay) -> Self {
        let requests = &overlay.requests;
        admission.sweep();
        let names = Arc::new(PolicyNames {
            plans: requests.plans().into_iter().map(str::to_owned).collect(),
            claims: requests.claims().into_iter().map(str::to_owned).collect(),
        });
        let entries = requests.auths.iter();
        let entries: Vec<_> = entries
            .map(|auth| Arc::new(Entry::new(admission, auth, &names)))
            .collect();
        let sharing = requests
            .limits
            .iter()
            .filter(|limit| crowd::can_share(limit))
            .count();
        let limits = requests.limits.iter().zip(&overlay.scopes);
        let limits: Vec<_> = limits
            .map(|(limit, scope)| Arc::new(Rule::new(admission, limit, scope, sharing)))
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
            actions: (requests.actions.iter())
                .map(|action| {
                    (
                        action.name.clone(),
                        ActionRules::new(admission, action, &limits),
                    )
                })
                .collect(),
            entries,
            limits,
            names,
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
            if !route.entrances.is_empty() {
                let subject =
                    self.subject(route, arrival.client, Head::new(arrival.head, arrival.host));
                route.enrol(arrival.enrolment, Moment::Arrived, &subject);
            }
            self.remove_credentials(route, arrival.head);
            return Ok(Pass::default());
        }
        // Boxed, so that the future of an open route stays small.
        Box::pin(self.decide(route, arrival, false)).await
    }

    /// Decides about a request that another proxy will forward. The gate sees no answer, so limits
    /// with `concurrent` or a cost from the answer do not apply, and `count` knows only the gate's own statuses.
    ///
    /// # Errors
    ///
    /// The [`Refusal`].
    pub async fn authorize(&self, arrival: Arrival<'_>) -> Result<Pass, Refusal> {
        self.refuse_banned(arrival.client)?;
        Box::pin(self.decide(self.route(arrival.route), arrival, true)).await
    }

    /// Returns true if a limit of a route may need the body of a request.
    #[inline]
    #[must_use]
    pub fn reads_body(&self, route: Option<usize>) -> bool {
        !self.route(route).body_fields.is_empty()
    }

    /// Returns the hash of each header, cookie and parameter by which the limits of a route count, for the log.
    pub fn hashed_values(
        &self,
        route: Option<usize>,
        head: Head<'_>,
    ) -> BTreeMap<String, Option<String>> {
        let route = self.route(route);
        let counting = self.admission.counting();
        let parts = route
            .customer_limits
            .iter()
            .flat_map(|limit| limit.rule.limit.all_parts());
        let mut values = BTreeMap::new();
        for part in parts.filter(|part| part.is_hashed() && !matches!(part, Per::Body(_))) {
            let hash =
                head.hashed_value(counting, route.region_for(part, counting).as_deref(), part);
            values.insert(
                part.to_string(),
                hash.map(|hash| shown_part(counting, &hash)),
            );
        }
        values
    }

    /// Refuses a client that is banned.
    pub fn refuse_banned(&self, client: IpAddr) -> Result<(), Refusal> {
        match self.admission.bans().find(client) {
            Some(_) => Err(Ban::REFUSAL),
            None => Ok(()),
        }
    }

    pub(crate) fn route(&self, index: Option<usize>) -> &RouteRules {
        index.map_or(&self.unrouted, |index| &self.routes[index])
    }

    /// Returns a request as it is before authentication.
    pub(crate) fn subject<'a>(
        &'a self,
        route: &'a RouteRules,
        address: IpAddr,
        head: Head<'a>,
    ) -> Subject<'a> {
        Subject {
            counting: self.admission.counting(),
            region: None,
            head,
            route: route.declared.as_deref(),
            address,
            identity: None,
            plan: None,
            terms: Terms::default(),
            body: None,
        }
    }

    /// Returns the plan that an override names, unless the policy no longer has it; `Some(None)` if it selects the
    /// limits' own numbers.
    pub(crate) fn overriding_plan<'a>(&self, terms: Terms<'a>) -> Option<Option<&'a str>> {
        match terms.plan()? {
            plan if self.names.plans.contains(plan) => Some(Some(plan)),
            Setting::DEFAULT_PLAN => Some(None),
            _ => None,
        }
    }

    /// Returns the overrides of a client, and gives it the plan that they name.
    pub(crate) fn apply_overrides(
        &self,
        identity: &mut Option<Arc<Identity>>,
    ) -> CustomerOverrides {
        let Some(identity) = identity else {
            return CustomerOverrides::default();
        };
        let overrides = self.admission.overrides().of_identity(identity);
        if let Some(plan) = self.overriding_plan(overrides.terms()) {
            Arc::make_mut(identity).plan = plan.map(str::to_owned);
        }
        overrides
    }

    async fn decide(
        &self,
        route: &RouteRules,
        arrival: Arrival<'_>,
        is_subrequest: bool,
    ) -> Result<Pass, Refusal> {
        let Arrival {
            client,
            host,
            head,
            enrolment,
            body,
            ..
        } = arrival;
        let admission = &self.admission;
        let mut time_allowed = route.time_allowed(&head.headers);
        let applies = |limit: &RouteRule, enrolment: &Enrolment| {
            enrolment.meets(limit.rule.condition)
                && !(is_subrequest && limit.rule.limit.needs_response())
        };
        let mut subject = self.subject(route, client, Head::new(head, host));
        let mut held = Box::<Held>::default();
        held.is_subrequest = is_subrequest;
        held.limit_headers = subject
            .route
            .map(|route| route.limit_headers)
            .unwrap_or_default();

        route.enrol(enrolment, Moment::Arrived, &subject);
        let limits = route
            .address_limits
            .iter()
            .filter(|limit| applies(limit, enrolment));
        if let Some(mut step) = Step::take(limits, &subject, || time_allowed).await? {
            if let Err(refusal) = step.enforce(admission).await {
                if arrival.is_direct {
                    step.record_offence(admission, &subject);
                }
                return Err(held.refuse(refusal, Some(&mut step)).await);
            }
            held.address_step = Some(step);
        }

        if let Err(refusal) = route.check_address(client) {
            return Err(held.refuse(refusal, None).await);
        }
        match route
            .access
            .check(admission, &head.headers, &head.uri)
            .await
        {
            Ok(identity) => held.identity = identity,
            Err(denial) => return Err(held.refuse(route.access.refusal(&denial), None).await),
        }
        held.is_anonymous = held.identity.is_none() && route.access.admits_anonymous;
        let overrides = self.apply_overrides(&mut held.identity);
        subject.terms = overrides.terms();
        if subject.terms.is_suspended() {
            return Err(held.refuse(Refusal::SUSPENDED, None).await);
        }
        subject.identity = held.identity.as_deref();
        subject.plan = plan(subject.identity, held.is_anonymous);
        route.access.count_missing_plan(subject.identity);

        route.enrol(enrolment, Moment::Authenticated, &subject);
        let limits = route
            .customer_limits
            .iter()
            .filter(|limit| applies(limit, enrolment));
        let fields;
        if !route.body_fields.is_empty() {
            let reading = Instant::now();
            // A subrequest is refused also for a limit that it would skip.
            let all = route.customer_limits.iter();
            let all = all.filter(|limit| enrolment.meets(limit.rule.condition));
            fields = match Box::pin(route.read_body(all, &subject, body)).await {
                Ok(fields) => fields,
                Err(refusal) => return Err(held.refuse(refusal, None).await),
            };
            subject.body = fields.as_deref();
            // The route's timeout does not run while the body arrives, but the client's does.
            let of_client = crate::client_timeout(subject.head.headers).unwrap_or(Duration::MAX);
            time_allowed = of_client.min(time_allowed + reading.elapsed());
        }
        let time_left = || time_allowed.saturating_sub(arrival.begun.elapsed());
        let mut step = match Step::take(limits, &subject, time_left).await {
            Ok(step) => step,
            Err(refusal) => return Err(held.refuse(refusal, None).await),
        };
        if let Some(step) = &mut step
            && let Err(refusal) = step.enforce(admission).await
        {
            return Err(held.refuse(refusal, Some(step)).await);
        }
        held.customer_step = step;
        if admission.usage().is_some() && subject.identity.is_some() && !route.metered.is_empty() {
            let limits = route
                .address_limits
                .iter()
                .chain(&route.customer_limits)
                .filter(|limit| applies(limit, enrolment));
            held.billing = Billing::new(limits, held.steps(), &subject);
        }

        self.remove_credentials(route, head);
        if route.reads_answer(enrolment) {
            head.headers
                .insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        }
        Ok(Pass(Some(held)))
    }

    /// Removes the credentials that no service gets, for all entries: a client may send its key to any route.
    fn remove_credentials(&self, route: &RouteRules, head: &mut Parts) {
        for entry in &self.entries {
            let is_accepted = || {
                route
                    .access
                    .entries
                    .iter()
                    .any(|own| Arc::ptr_eq(own, entry))
            };
            entry.remove_credentials(
                &self.admission,
                is_accepted,
                &mut head.headers,
                &mut head.uri,
            );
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
        // A response of the gate's own costs no tokens.
        let rules = route
            .limits
            .iter()
            .map(|&index| &limits[index])
            .filter(|rule| rule.tariff.is_none() || route.service().is_some());
        let limits = enforced_first(rules).map(|rule| RouteRule {
            rule: rule.clone(),
            hits: rule.limit.hits(route),
        });
        let metered = limits.clone().filter(|limit| limit.rule.tariff.is_some());
        let metered = metered.map(|limit| limit.rule.condition).collect();
        let fields = limits
            .clone()
            .flat_map(|limit| Vec::from_iter(limit.rule.limit.body_fields().map(str::to_owned)));
        let mut body_fields = Vec::from_iter(fields);
        body_fields.sort_unstable();
        body_fields.dedup();
        let (address_limits, customer_limits) =
            limits.partition(|limit| limit.rule.limit.is_address_limit());
        Self {
            declared: Some(Box::new(route.clone())),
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
            metered,
            body_fields,
            entrances: entrances.to_vec(),
            is_open: route.auth.is_empty()
                && !route.admits_anonymous
                && route.limits.is_empty()
                && route.from.is_empty()
                && entrances.iter().all(|one| one.moment() == Moment::Arrived),
        }
    }

    fn unrouted(limits: &[Arc<Rule>], entrances: &[Entrance]) -> Self {
        let limits = limits
            .iter()
            .filter(|rule| rule.limit.counts_unknown_paths());
        Self {
            is_open: limits.clone().next().is_none() && entrances.is_empty(),
            declared: None,
            access: Access::default(),
            address_limits: enforced_first(limits)
                .cloned()
                .map(|rule| RouteRule { rule, hits: 1 })
                .collect(),
            customer_limits: Vec::new(),
            metered: Vec::new(),
            body_fields: Vec::new(),
            entrances: entrances.to_vec(),
        }
    }

    /// Assigns a request in the experiments whose unit is known from this moment on.
    #[inline]
    pub(crate) fn enrol(&self, enrolment: &mut Enrolment, moment: Moment, subject: &Subject<'_>) {
        for entrance in &self.entrances {
            if entrance.moment() == moment
                && let Some(unit) = entrance.assign(subject, subject.head.headers)
            {
                enrolment.enter(entrance, unit);
            }
        }
    }

    /// Reads the body of a request, if one of these limits needs it. Limits in shadow mode cause no refusal.
    async fn read_body<'a>(
        &self,
        limits: impl Iterator<Item = &'a RouteRule> + Clone,
        subject: &Subject<'_>,
        source: Option<&mut dyn BodySource>,
    ) -> Result<Option<Box<BodyFields>>, Refusal> {
        let reading = limits
            .map(|limit| &*limit.rule)
            .filter(|rule| rule.limit.reads_body());
        let unread = |cause: Unread, is_enforced| match is_enforced {
            true => Err(cause.refusal()),
            false => Ok(Some(Box::new(BodyFields::UNREAD))),
        };
        let Some(source) = source else {
            return unread(
                Unread::Elsewhere,
                reading.clone().any(|rule| !rule.limit.is_shadow),
            );
        };
        // Without a body, only the other conditions can leave a request out.
        let needing = reading
            .filter(|rule| rule.allowance(subject).is_some() && rule.limit.applies_to(subject));
        if needing.clone().next().is_none() {
            return Ok(None);
        }
        let body = match source.read().await {
            Ok(body) => body,
            Err(Unread::NoRoom) => {
                return unread(
                    Unread::NoRoom,
                    needing.clone().any(|rule| !rule.limit.is_shadow),
                );
            }
            Err(cause) => return Err(cause.refusal()),
        };
        let fields = self.parse_body(&body, subject.head.headers);
        let parts = needing.flat_map(|rule| rule.limit.all_parts());
        for part in parts.filter(|part| matches!(part, Per::Body(_))) {
            let region = self.region_for(part, subject.counting);
            let with_body = Subject {
                body: Some(&fields),
                region: region.as_deref(),
                ..*subject
            };
            let hash = with_body.hashed_value(part);
            source.note_value(
                part.to_string(),
                hash.map(|hash| shown_part(subject.counting, &hash)),
            );
        }
        Ok(Some(Box::new(fields)))
    }

    /// Returns the gate's region if a worldwide limit counts by a part. The log then shows the hash in that limit's keys.
    fn region_for(&self, part: &Per, counting: &Counting) -> Option<Arc<Region>> {
        let mut rules = self.customer_limits.iter().map(|limit| &limit.rule);
        rules
            .find(|rule| rule.limit.is_worldwide && rule.limit.per.contains(part))?
            .region(counting)
    }

    pub(crate) fn parse_body(&self, body: &[u8], headers: &HeaderMap) -> BodyFields {
        BodyFields::parse(
            body,
            headers,
            &Vec::from_iter(self.body_fields.iter().map(String::as_str)),
        )
    }

    /// Refuses a client outside the route's `from`.
    pub(crate) fn check_address(&self, client: IpAddr) -> Result<(), Refusal> {
        let route = self.declared.as_deref();
        if route.is_none_or(|route| route.admits_address(client)) {
            return Ok(());
        }
        Err(Refusal::OUTSIDER)
    }

    /// Returns the time after which the route or the client gives up.
    pub(crate) fn time_allowed(&self, headers: &HeaderMap) -> Duration {
        let timeout = self
            .declared
            .as_ref()
            .map_or(Route::UNROUTED_TIMEOUT, |route| route.timeout);
        client_timeout(headers).map_or(timeout, |time| time.min(timeout))
    }

    fn reads_answer(&self, enrolment: &Enrolment) -> bool {
        self.metered.iter().any(|&one| enrolment.meets(one))
    }
}
