//! Decides about logged requests as a gate would: bans, address limits, `from`, authentication, customer limits.

use std::collections::HashMap;

use anyhow::ensure;
use weir_model::requests::{RequestFacts as _, Requests, Route};
use weir_routing::{Match, Table};

use super::{
    entry::Entry,
    limit::{Decision, ReplayedLimit},
    outcome::Outcome,
    request::{Request, Response},
};
use crate::log_time::Time;

/// Maximum number of keys of all limits together. A log with more is refused.
const MAX_KEYS: usize = 4_000_000;

/// A replay in progress.
pub(crate) struct Replay<'r> {
    requests: &'r Requests,
    table: Table,
    limits: Vec<ReplayedLimit<'r>>,
    /// The position of the limit with each name.
    positions: HashMap<&'r str, usize>,
    /// The limits that also count requests without a route.
    for_unknown_paths: Vec<usize>,
    keys: usize,
    now: Time,
    outcome: Outcome,
}

/// The decisions about one request so far.
#[derive(Default)]
struct Admission {
    /// The decisions of the steps that the request has passed, with the positions of their limits.
    decisions: Vec<(usize, Decision)>,
    is_limited: bool,
}

impl<'r> Replay<'r> {
    pub(crate) fn new(requests: &'r Requests) -> Self {
        let limits = &requests.limits;
        Self {
            requests,
            table: Table::new(requests),
            limits: limits.iter().map(ReplayedLimit::new).collect(),
            positions: limits.iter().map(|limit| &*limit.name).zip(0..).collect(),
            for_unknown_paths: (0..limits.len())
                .filter(|at| limits[*at].counts_unknown_paths())
                .collect(),
            keys: 0,
            now: Time::default(),
            outcome: Outcome::default(),
        }
    }

    /// Decides about the next request.
    pub(crate) fn request(&mut self, entry: &Entry) -> anyhow::Result<()> {
        ensure!(
            self.keys < MAX_KEYS,
            "the log has more than {MAX_KEYS} keys; replay a part of it"
        );
        self.now = self.now.max(entry.time);
        self.outcome.requests += 1;
        for &position in entry
            .exceeded_limits()
            .filter_map(|name| self.positions.get(name))
        {
            self.limits[position].limited_in_log += 1;
        }
        if entry.has_reason("banned") {
            self.outcome.banned += 1;
        } else if entry.method.is_empty() {
            // A head that the gate could not read has reached no limit.
            self.outcome.without_route += 1;
        } else if !(entry.is_preflight && self.requests.version.defaults().exempts_preflights) {
            self.decide_and_charge(entry);
        }
        Ok(())
    }

    fn decide_and_charge(&mut self, entry: &Entry) {
        let route = self.route(entry);
        let request = Request::new(self.requests, entry, route.ok());
        let mut admission = Admission::default();
        let (Ok(response) | Err(response)) = self.admit(&request, route, &mut admission);
        let mut is_shadow_limited = false;
        for (position, decision) in admission.decisions {
            match decision.is_within {
                true => self.limits[position].charge(decision, &request, response),
                false => is_shadow_limited = true,
            }
        }
        self.outcome.limited += u64::from(admission.is_limited);
        self.outcome.shadow_limited += u64::from(is_shadow_limited && !admission.is_limited);
    }

    /// Returns the route of a request, or the response that it gets without one.
    fn route(&self, entry: &Entry) -> Result<&'r Route, Response> {
        let status = match self
            .table
            .find(self.requests, &entry.host, &entry.method, &entry.path)
        {
            _ if entry.is_preflight => 204,
            Ok((Match::Route(position), _)) => return Ok(&self.requests.routes[position]),
            Ok((Match::MethodNotAllowed { .. }, _)) => 405,
            Ok(_) => 404,
            Err(_) => 400,
        };
        Err(Response::Own(status))
    }

    /// Takes a request through all steps. The error is the response of the step that ends it early.
    fn admit(
        &mut self,
        request: &Request<'_>,
        route: Result<&Route, Response>,
        admission: &mut Admission,
    ) -> Result<Response, Response> {
        self.step(request, true, admission)?;
        let route = route.inspect_err(|_| {
            self.outcome.without_route += u64::from(!request.entry.is_preflight)
        })?;
        if !route.admits_address(request.address()) {
            self.outcome.address_not_allowed += 1;
            return Err(Response::Own(403));
        }
        if let Some(denial) = request.denial(route) {
            self.outcome.without_customer += 1;
            return Err(denial);
        }
        if self.refuses_repeated_value(request.entry, route) {
            self.outcome.repeated_value += 1;
            return Err(Response::Own(400));
        }
        self.step(request, false, admission)?;
        Ok(request.response(route))
    }

    /// Returns true if a limit refused the request for a repeated value, and the route still enforces that limit.
    fn refuses_repeated_value(&self, entry: &Entry, route: &Route) -> bool {
        let mut limits = route.limits.iter().map(|at| &self.requests.limits[*at]);
        entry.has_reason("repeated_value")
            && limits.any(|limit| !limit.is_shadow && entry.limit.as_ref() == Some(&limit.name))
    }

    /// Asks all address limits or all customer limits. If an enforced one refuses, none of them is charged.
    fn step(
        &mut self,
        request: &Request<'_>,
        is_for_addresses: bool,
        admission: &mut Admission,
    ) -> Result<(), Response> {
        let mut decisions = Vec::new();
        let mut refusal = None;
        for &position in request
            .route
            .map_or(&self.for_unknown_paths, |route| &route.limits)
        {
            let limit = &mut self.limits[position];
            if limit.declared.is_address_limit() == is_for_addresses
                && let Some(decision) = limit.decide(request, self.now)
            {
                self.keys += usize::from(decision.is_new_key);
                if !decision.is_within && !limit.declared.is_shadow {
                    refusal = Some(Response::Own(limit.declared.refusal.status.unwrap_or(429)));
                }
                decisions.push((position, decision));
            }
        }
        if let Some(refusal) = refusal {
            admission.is_limited = true;
            return Err(refusal);
        }
        admission.decisions.append(&mut decisions);
        Ok(())
    }

    pub(crate) fn finish(self, unreadable_lines: u64) -> Outcome {
        let with_actions = |has_routes| {
            let limits = self.requests.limits.iter();
            limits
                .filter(|limit| limit.has_actions && limit.has_routes == has_routes)
                .map(|limit| limit.name.clone())
                .collect()
        };
        Outcome {
            unreadable_lines,
            only_for_actions: with_actions(false),
            shared_with_actions: with_actions(true),
            reading_bodies: (self.requests.limits.iter())
                .filter(|limit| limit.reads_body())
                .map(|limit| limit.name.clone())
                .collect(),
            not_evaluated: self
                .limits
                .iter()
                .flat_map(ReplayedLimit::not_evaluated)
                .collect(),
            limits: self
                .limits
                .into_iter()
                .filter(|limit| limit.declared.has_routes && !limit.declared.reads_body())
                .map(ReplayedLimit::finish)
                .collect(),
            ..self.outcome
        }
    }
}
