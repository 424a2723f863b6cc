//! The state of one request. It counts the request at the head of its answer, and logs it at the end.

use std::{
    net::IpAddr,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri,
    header::{CONNECTION, ORIGIN},
    request::Parts,
};
use weir_experiment::Outcome;
use weir_gate_core::routing::host_name;
use weir_model::requests::Route;

use super::{
    cors,
    headers::{self, X_REQUEST_ID},
    outcome,
    refusal::Refusal,
};
use crate::{
    admission::{self, Arrival, Identity, Pass},
    experiments::Enrolment,
    proxy::{
        client::address::{self, Peer},
        policy::Policy,
        report::{figures::Verdict, line::Line},
        watch::{Phase, Watch},
        worker::Worker,
    },
};

/// The status in the log for a request whose client left before the answer, as in nginx.
const CLIENT_LEFT: u16 = 499;

/// A client's connection.
pub(crate) struct Client {
    pub(crate) worker: Rc<Worker>,
    pub(crate) peer: Peer,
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
    pub(super) enrolment: Enrolment,
    /// The bytes of the answer's body so far.
    pub(super) bytes: u64,
    is_answered: bool,
    line: Option<Line>,
}

impl Exchange {
    /// Begins a request. A trusted proxy names its client in `client_header`, if that is given.
    pub(super) fn begin(
        client: Rc<Client>,
        watch: Rc<Watch>,
        head: &Parts,
        client_header: Option<&HeaderName>,
    ) -> Self {
        watch.enter(Phase::Deciding);
        let (shared, peer) = (&client.worker.shared, &client.peer);
        let trusted = peer.is_trusted.then_some(&head.headers);
        let address = trusted.map_or(peer.address, |headers| {
            let name = client_header.unwrap_or(&shared.settings.client_header);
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
            line.add("request_id", id.to_str().ok());
            line.add("address", address);
            line
        });
        Self {
            policy: shared.gateway.policy(),
            route: None,
            begun: Instant::now(),
            address,
            id,
            origin: head.headers.get(ORIGIN).cloned(),
            pass: Pass::default(),
            enrolment: Enrolment::default(),
            bytes: 0,
            is_answered: false,
            line,
            client,
            watch,
        }
    }

    /// Adds a field to the line in the access log.
    pub(super) fn log(&mut self, key: &'static str, value: impl serde::Serialize) {
        if let Some(line) = &mut self.line {
            line.add(key, value);
        }
    }

    /// Logs what a request asks for, without its query. A request with a malformed head has no host.
    pub(super) fn log_target(&mut self, method: &Method, host: &str, uri: &Uri) {
        if let Some(line) = &mut self.line {
            line.add("method", method.as_str());
            line.add("host", host_name(host));
            line.add("path", uri.path());
        }
    }

    pub(super) fn policy(&self) -> Result<Arc<Policy>, Refusal> {
        let missing = || Refusal::unavailable("no_policy", 1).because("the gate has no policy yet");
        self.policy.clone().ok_or_else(missing)
    }

    /// Returns the route in force. An arm's may differ in its service and its timeout.
    pub(super) fn route(&self) -> Option<&Route> {
        Some(&self.policy.as_ref()?.requests.routes[self.route?])
    }

    /// Returns the timeout of the route, as the request's arm has it.
    pub(super) fn timeout(&self) -> Option<Duration> {
        let of_arm = self.enrolment.route().map(|route| &**route);
        of_arm.or_else(|| self.route()).map(|route| route.timeout)
    }

    pub(super) fn arrival<'a>(
        &'a mut self,
        route: Option<usize>,
        uri: &'a mut Uri,
        headers: &'a mut HeaderMap,
    ) -> Arrival<'a> {
        Arrival {
            route,
            client: self.address,
            is_direct: self.client.peer.is_direct,
            uri,
            headers,
            enrolment: &mut self.enrolment,
        }
    }

    /// Notes the decision of authentication and limits about a request with this method and URI.
    pub(super) fn take_decision(
        &mut self,
        decision: Result<Pass, admission::Refusal>,
        method: &Method,
        uri: &Uri,
    ) -> Result<(), Refusal> {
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
            plan,
            ..
        }) = identity
        {
            self.log("auth", &**auth);
            self.log("customer", &**customer);
            plan.iter().for_each(|plan| self.log("plan", &**plan));
        }
        self.pass = decision?;
        Ok(())
    }

    /// Adds the gate's headers to the head of the answer, and counts the request.
    pub(super) fn answer(&mut self, status: StatusCode, verdict: Verdict, headers: &mut HeaderMap) {
        self.pass.begin_answer(status, headers);
        if let Some(cors) = self.route().and_then(|route| route.cors.as_ref()) {
            cors::permit(cors, self.origin.as_ref(), headers);
        }
        headers.insert(
            &X_REQUEST_ID,
            std::mem::replace(&mut self.id, HeaderValue::from_static("")),
        );
        if self.client.worker.is_draining.get() && status != StatusCode::SWITCHING_PROTOCOLS {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.is_answered = true;
        self.watch.enter(Phase::Downloading);
        self.count(status.as_u16(), verdict, headers);
    }

    fn count(&mut self, status: u16, verdict: Verdict, headers: &HeaderMap) {
        let waited = self.begun.elapsed();
        if self.enrolment.takes_part() {
            self.count_in_experiments(outcome::of(status, verdict, headers, waited), waited);
        }
        let routed = self.policy.as_deref().zip(self.route);
        let unrouted = || &self.client.worker.shared.gateway.figures().unrouted;
        let figures = routed.map_or_else(unrouted, |(policy, index)| &policy.figures[index]);
        figures.count(verdict, waited);
        let Some(line) = &mut self.line else { return };
        if let Some((policy, index)) = routed {
            line.add("route", &policy.requests.routes[index].name);
        }
        line.add("status", status);
        if let Verdict::Refused(reason) | Verdict::Failed(reason) = verdict {
            line.add("reason", reason);
        }
    }

    #[cold]
    fn count_in_experiments(&mut self, outcome: Outcome, waited: Duration) {
        self.enrolment.count(outcome, waited);
        if let Some(line) = &mut self.line {
            line.add("experiments", self.enrolment.names());
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        if self.is_answered {
            self.watch.enter(Phase::Idle);
        } else {
            self.count(CLIENT_LEFT, Verdict::Failed("cancelled"), &HeaderMap::new());
        }
        if let Some((line, log)) = self
            .line
            .as_mut()
            .zip(self.client.worker.shared.access_log.as_ref())
        {
            line.add("duration_ms", self.begun.elapsed().as_micros() as f64 / 1e3);
            line.add("bytes", self.bytes);
            if let Some(cost) = self.pass.close() {
                line.add("cost", cost);
            }
            log.write(line);
        }
    }
}
