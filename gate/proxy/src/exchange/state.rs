//! The state of one request. It counts the request at the head of its answer, and logs it at the end.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{
    HeaderMap, HeaderValue, Method, StatusCode, Uri,
    header::{CONNECTION, ORIGIN},
    request::Parts,
};
use weir_admission::{
    Arrival, Head, Identity, Pass, Reason,
    tail::{Refused, Tail},
    usage::{Account, Usage},
};
use weir_experiment::Outcome;
use weir_fields::overriding_methods;
use weir_gate_experiments::Enrolment;
use weir_model::{names::clipped, requests::Route, usage::Sums};
use weir_routing::host_name;

use super::{
    cors,
    decision::plan::MAX_OVERRIDING_METHODS,
    outcome,
    refusal::ErrorResponse,
    usage::{Completion, GrpcStatus},
};
use crate::{
    address::{self, Peer},
    cause::Cause,
    figures::{Disposition, RouteFigures},
    headers::{self, X_REQUEST_ID},
    policy::Policy,
    report::line::Line,
    templates::{MissingSecret, RouteHeaders},
    throttle::Slot,
    upstream::upload::UploadReport,
    watch::{Phase, Watch},
    worker::Worker,
};

/// The longest `X-Request-Id` of a service in the log. The rest is left out.
const MAX_LOGGED_ID_BYTES: usize = 200;
/// The same for an overriding method.
const MAX_LOGGED_METHOD_CHARS: usize = 32;

/// The hash of each value by which limits count, by the part of `per`.
pub(super) type HashedValues = BTreeMap<String, Option<String>>;

/// A client's connection.
pub(crate) struct Client {
    pub(crate) worker: Rc<Worker>,
    pub(crate) peer: Peer,
}

impl Client {
    fn tail(&self) -> &Tail {
        self.worker.shared.gateway.admission().tail()
    }

    fn usage(&self) -> Option<&Usage> {
        self.worker.shared.gateway.admission().usage()
    }
}

pub(super) struct Exchange {
    pub(super) client: Rc<Client>,
    pub(super) watch: Rc<Watch>,
    /// The policy at the arrival, which stays for the whole request.
    pub(super) policy: Option<Arc<Policy>>,
    /// The position of the route. After 405 it is that of a route with the same path.
    pub(super) route: Option<usize>,
    pub(super) begun: Instant,
    /// The client's address, after trusted proxies.
    pub(super) address: IpAddr,
    pub(super) id: HeaderValue,
    origin: Option<HeaderValue>,
    pub(super) pass: Pass,
    /// True if the response permits a request at another proxy, which takes its headers for that request.
    pub(super) is_permission: bool,
    /// True once an endpoint may have processed the request.
    pub(super) is_sent: bool,
    /// True if the status of a sent request is the client's doing. It then refunds nothing.
    pub(super) is_ended_by_client: bool,
    pub(super) enrolment: Enrolment,
    pub(super) upload: Option<Rc<UploadReport>>,
    /// The time at which limits had read the body. The route's timeout begins then.
    pub(super) body_read_at: Option<Instant>,
    /// The slot at an endpoint of a service with `slots`, until the response has ended.
    pub(super) slot: Option<Box<Slot>>,
    /// The phase in which the response waits for the service's next bytes.
    pub(super) pause: Phase,
    /// The bytes of the answer's body so far.
    pub(super) bytes: u64,
    /// The treatment of the request, from the head of its response on.
    verdict: Option<Disposition>,
    /// The status in the log, once the request is counted.
    pub(super) status: u16,
    pub(super) grpc_status: GrpcStatus,
    line: Option<Line>,
    /// The target as it arrived, if the head no longer has it and `weir tail` or a header needs it.
    target: Option<Box<Uri>>,
}

impl Exchange {
    /// Begins a request. A subrequest names its client in `X-Forwarded-For`, whatever header the gate file has.
    pub(super) fn begin(
        client: Rc<Client>,
        watch: Rc<Watch>,
        head: &Parts,
        is_subrequest: bool,
    ) -> Self {
        watch.enter(Phase::Deciding);
        let (shared, peer) = (&client.worker.shared, &client.peer);
        let is_trusted = peer.is_trusted || is_subrequest && peer.may_send_subrequests;
        let trusted = is_trusted.then_some(&head.headers);
        let address = trusted.map_or(peer.address, |headers| {
            let name = match is_subrequest {
                true => &headers::X_FORWARDED_FOR,
                false => &shared.settings.client_header,
            };
            address::client(
                peer.address,
                headers,
                name,
                &shared.settings.trusted_proxies,
            )
        });
        let id = headers::request_id(trusted);
        let line = shared.access_log.as_ref().map(|_| {
            let mut line = Line::begin();
            line.add_text("request_id", id.to_str().unwrap_or_default());
            line.add_address("address", address);
            line
        });
        let policy = shared.gateway.policy();
        let has_cors = policy.as_ref().is_some_and(|policy| policy.has_cors);
        Self {
            policy,
            route: None,
            begun: Instant::now(),
            address,
            id,
            origin: has_cors
                .then(|| head.headers.get(ORIGIN).cloned())
                .flatten(),
            pass: Pass::default(),
            is_permission: false,
            is_sent: false,
            is_ended_by_client: false,
            status: 0,
            grpc_status: GrpcStatus::Absent,
            enrolment: Enrolment::default(),
            upload: None,
            body_read_at: None,
            slot: None,
            pause: Phase::Downloading,
            bytes: 0,
            verdict: None,
            target: None,
            line,
            client,
            watch,
        }
    }

    /// Adds a field to the line in the access log.
    #[inline]
    pub(super) fn log(&mut self, key: &'static str, text: &str) {
        if let Some(line) = &mut self.line {
            line.add_text(key, text);
        }
    }

    /// Adds a field with the value `true`.
    pub(super) fn log_flag(&mut self, key: &'static str) {
        if let Some(line) = &mut self.line {
            line.add(key, true);
        }
    }

    /// Logs what a request asks for, without its query. A request with a malformed head has no host.
    pub(super) fn log_target(&mut self, method: &Method, host: &str, uri: &Uri) {
        if let Some(line) = &mut self.line {
            line.add_text("method", method.as_str());
            line.add_text("host", &host_name(host));
            line.add_text("path", uri.path());
        }
    }

    /// Keeps the target for `weir tail` or for a header, before it is rewritten for the service.
    pub(super) fn keep_target(&mut self, uri: &Uri, is_for_header: bool) {
        if is_for_header || self.client.tail().has_readers() {
            self.target = Some(Box::new(uri.clone()));
        }
    }

    /// Returns the target that was kept, or else the present one.
    pub(super) fn sent_target<'a>(&'a self, present: &'a Uri) -> &'a Uri {
        self.target.as_deref().unwrap_or(present)
    }

    /// Returns the hashes of the head's values by which the limits of a route count, if there is an access log.
    #[inline]
    pub(super) fn hashed_values(
        &self,
        policy: &Policy,
        route: Option<usize>,
        host: &str,
        head: &Parts,
    ) -> Option<HashedValues> {
        self.line.as_ref()?;
        Some(policy.rules.hashed_values(route, Head::new(head, host)))
    }

    #[inline]
    pub(super) fn log_values(&mut self, values: Option<HashedValues>) {
        if let Some((values, line)) = values.zip(self.line.as_mut())
            && !values.is_empty()
        {
            line.add("values", values);
        }
    }

    /// Logs the methods that may override the real one.
    #[inline]
    pub(super) fn log_overriding_methods(&mut self, head: &Parts) {
        let Some(line) = &mut self.line else { return };
        let methods = overriding_methods(&head.headers, &head.uri);
        if !methods.is_empty() {
            let logged = methods.iter().take(MAX_OVERRIDING_METHODS);
            line.add(
                "overriding_methods",
                Vec::from_iter(logged.map(|method| clipped(method, MAX_LOGGED_METHOD_CHARS))),
            );
        }
    }

    pub(super) fn policy(&self) -> Result<Arc<Policy>, ErrorResponse> {
        let missing = || {
            ErrorResponse::unavailable(Reason::NoPolicy, 1).because("the gate has no policy yet")
        };
        self.policy.clone().ok_or_else(missing)
    }

    /// Returns the route in force. An arm's may differ in its service and its timeout.
    pub(super) fn route(&self) -> Option<&Route> {
        Some(&self.policy.as_ref()?.requests.routes[self.route?])
    }

    pub(super) fn keeps_quiet_streams(&self) -> bool {
        let version = self.policy.as_ref().map(|policy| policy.requests.version);
        version.is_some_and(|version| version.defaults().keeps_quiet_streams)
    }

    /// Returns the cause for which the request ends early, if one is known.
    pub(super) fn cause(&self) -> Option<Cause> {
        let stop = self
            .client
            .worker
            .has_stopped
            .get()
            .then_some(Cause::Stopped);
        self.watch.cause().or(stop)
    }

    pub(super) fn arrival<'a>(
        &'a mut self,
        route: Option<usize>,
        host: &'a str,
        head: &'a mut Parts,
    ) -> Arrival<'a> {
        Arrival {
            route,
            client: self.address,
            is_direct: self.client.peer.is_direct,
            begun: self.begun,
            host,
            head,
            body: None,
            enrolment: &mut self.enrolment,
        }
    }

    /// Notes the decision of authentication and limits about a request with this method and URI.
    #[inline]
    pub(super) fn take_decision(
        &mut self,
        decision: Result<Pass, weir_admission::Refusal>,
        method: &Method,
        uri: &Uri,
    ) -> Result<(), ErrorResponse> {
        if self.enrolment.takes_part() {
            self.enrolment.set_target((method, uri.path()));
        }
        let identity = match &decision {
            Ok(pass) => pass.identity(),
            Err(refusal) => refusal.identity.as_deref(),
        };
        if let Some(Identity {
            auth,
            customer,
            user,
            ..
        }) = identity
        {
            self.log("auth", auth);
            self.log("customer", customer);
            self.log("user", user.as_deref().unwrap_or_default());
        }
        if let Some(plan) = decision
            .as_ref()
            .map_or_else(weir_admission::Refusal::plan, Pass::plan)
        {
            self.log("plan", plan);
        }
        if let Some(line) = &mut self.line {
            let names = decision
                .as_ref()
                .map_or_else(|refusal| refusal.shadow_limits.clone(), Pass::shadow_limits);
            if !names.is_empty() {
                line.add(
                    "shadow_limits",
                    Vec::from_iter(names.iter().map(|name| &**name)),
                );
            }
        }
        if let Err(refusal) = &decision
            && (refusal.identity.is_some()
                && (self.client.usage().is_some() || self.client.tail().has_readers())
                || self
                    .route()
                    .is_some_and(|route| !route.response_headers.set.is_empty()))
        {
            self.pass = Pass::of_refused(refusal);
        }
        self.pass = decision?;
        Ok(())
    }

    /// Reports a refusal to the access log and to the readers of `weir tail`.
    pub(super) fn report_refusal(&mut self, refusal: &ErrorResponse, head: Option<&Parts>) {
        if let Some(limit) = &refusal.limit {
            self.log("limit", limit);
        }
        if self.client.tail().has_readers() {
            let identity = self.pass.identity();
            self.client.tail().offer(&Refused {
                status: Some(refusal.status.as_u16()),
                reason: refusal.reason,
                limit: refusal.limit.as_deref(),
                route: self.route().map(|route| &*route.name),
                address: Some(self.address),
                auth: identity.map(|one| &*one.auth),
                customer: identity.map(|one| &*one.customer),
                target: head.map(|head| (&head.method, self.sent_target(&head.uri))),
            });
        }
    }

    #[cold]
    pub(super) fn note_end_by_client(&mut self) {
        self.is_ended_by_client = true;
        self.log_flag("is_ended_by_client");
    }

    /// Counts a response with a server error of gRPC as 5xx, unless its status has another class than 2xx already.
    pub(super) fn count_grpc_error(&self, status: u16) {
        if status == StatusCode::OK {
            self.figures()
                .count_status(StatusCode::INTERNAL_SERVER_ERROR.as_u16());
        }
    }

    /// Adds the gate's headers to the head of the answer, and counts the request.
    pub(super) fn answer(
        &mut self,
        status: StatusCode,
        verdict: Disposition,
        headers: &mut HeaderMap,
    ) {
        if !self.is_ended_by_client {
            self.pass.begin_answer(status, headers);
        }
        self.pass.add_limit_headers(headers);
        let id = std::mem::replace(&mut self.id, HeaderValue::from_static(""));
        if let Some(own) = headers.insert(&X_REQUEST_ID, id)
            && let Some(line) = &mut self.line
            && own != headers[&X_REQUEST_ID]
        {
            let own = &own.as_bytes()[..own.len().min(MAX_LOGGED_ID_BYTES)];
            line.add("service_request_id", String::from_utf8_lossy(own));
        }
        if let Some((policy, index)) = self.policy.as_deref().zip(self.route) {
            if !self.is_permission {
                policy.headers[index].change_response(&self.pass, &self.enrolment, headers);
            }
            cors::permit(
                &policy.requests.routes[index],
                self.origin.as_ref(),
                headers,
            );
        }
        if self.client.worker.is_draining.get() && status != StatusCode::SWITCHING_PROTOCOLS {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.verdict = Some(verdict);
        self.watch.enter(Phase::Downloading);
        self.count(status.as_u16(), verdict, headers);
    }

    fn count(&mut self, status: u16, verdict: Disposition, headers: &HeaderMap) {
        self.status = status;
        let waited = self.begun.elapsed();
        if self.enrolment.takes_part() {
            self.count_in_experiments(outcome::of(status, verdict, headers, waited), waited);
        }
        self.figures().count(verdict, status, waited);
        let Some(line) = &mut self.line else { return };
        if let Some((policy, index)) = self.policy.as_deref().zip(self.route) {
            line.add_text("route", &policy.requests.routes[index].name);
        }
        line.add_number("status", status.into());
        if let Disposition::Refused(reason) | Disposition::Failed(reason) = verdict {
            line.add_text("reason", reason.label());
        }
    }

    /// Passes the size of the forwarded body to the limits, which estimate a prompt by it.
    pub(super) fn note_request_bytes(&mut self) {
        if let Some(upload) = &self.upload {
            self.pass.set_request_bytes(upload.bytes());
        }
    }

    /// Sets a route's headers for the service. If a secret is missing, the request is refunded.
    #[inline]
    pub(super) fn set_route_headers(
        &mut self,
        route: &RouteHeaders,
        uri: &Uri,
        headers: &mut HeaderMap,
    ) -> Result<(), MissingSecret> {
        let sent_path = || self.sent_target(uri).path();
        route
            .set_in_request(
                &self.pass,
                &self.enrolment,
                self.address,
                sent_path,
                headers,
            )
            .inspect_err(|_| self.pass.refund())
    }

    fn figures(&self) -> &RouteFigures {
        match self.policy.as_deref().zip(self.route) {
            Some((policy, index)) => &policy.figures[index],
            None => &self.client.worker.shared.gateway.figures().unrouted,
        }
    }

    fn completion(&self) -> Completion {
        if self.verdict == Some(Disposition::Admitted) {
            Completion::of_response(self.status, self.grpc_status, self.cause())
        } else if self.is_ended_by_client {
            Completion::Abandoned
        } else {
            Completion::Neither
        }
    }

    /// Adds the request of an authenticated customer to the usage records.
    fn record_usage(&mut self) -> Option<()> {
        let usage = self.client.usage()?;
        let route = &self.policy.as_ref()?.requests.routes[self.route?];
        let completion = self.completion();
        let sums = match self.verdict {
            Some(Disposition::Refused(
                Reason::OverLimit
                | Reason::TooManyWaiting
                | Reason::TooManyKeys
                | Reason::LimitUnavailable
                | Reason::Throttled,
            )) => Sums::REFUSAL,
            _ if self.is_sent || self.is_permission => Sums {
                requests: 1,
                failed: (self.status >= 500 && !self.is_ended_by_client).into(),
                cost: route.cost.into(),
                succeeded: (completion == Completion::Succeeded).into(),
                abandoned: (completion == Completion::Abandoned).into(),
                ..self.pass.tokens()
            },
            _ => return None,
        };
        let Identity {
            auth,
            customer,
            plan,
            ..
        } = self.pass.identity()?;
        usage.add(
            Account {
                auth: Some(auth),
                customer,
                plan: plan.as_deref(),
                route: &route.name,
            },
            sums,
        );
        Some(())
    }

    #[cold]
    fn count_cut_off(&mut self, verdict: Disposition, cause: Cause) {
        self.figures().count_cut_off(cause);
        self.log_flag("is_cut_off");
        // The line of a refusal has its reason already.
        if verdict == Disposition::Admitted {
            self.log("reason", cause.reason().label());
        }
    }

    #[inline(never)]
    fn count_in_experiments(&mut self, outcome: Outcome, waited: Duration) {
        self.enrolment.count(outcome, waited);
        if let Some(line) = &mut self.line {
            line.add("experiments", self.enrolment.names());
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.note_request_bytes();
        // After a cancelled request too, the connection needs a time limit while it sends its last bytes.
        self.watch.enter(Phase::Idle);
        if let Some(verdict) = self.verdict {
            if let Some(cause) = self.cause() {
                self.count_cut_off(verdict, cause);
            }
        } else {
            let cause = self.cause().unwrap_or(Cause::Cancelled);
            if self.is_sent && cause.status() < 500 {
                self.note_end_by_client();
            }
            self.count(
                cause.status(),
                Disposition::Failed(cause.reason()),
                &HeaderMap::new(),
            );
        }
        self.record_usage();
        if let Some((line, log)) = self
            .line
            .as_mut()
            .zip(self.client.worker.shared.access_log.as_ref())
        {
            line.add_milliseconds("duration_ms", self.begun.elapsed());
            line.add_number("bytes", self.bytes);
            let costs = self.pass.close();
            if let Some(highest) = costs.values().max() {
                line.add("cost", highest);
                line.add("costs", &costs);
            }
            log.write(line);
        }
    }
}
