//! Decides about logged requests as a gate would: bans, address limits, authentication, customer limits.

use std::{collections::HashMap, net::IpAddr};

use anyhow::ensure;
use serde::Serialize;
use weir_gate_core::routing::{Match, Table};
use weir_model::{
    prefix::Prefix,
    requests::{Per, RequestLimit, Requests, Route},
};

use super::{
    counter::{Counter, Demand},
    entry::{Entry, Time},
};

/// Maximum number of keys of all limits together. A log with more is refused.
const MAX_KEYS: usize = 4_000_000;
/// Number of keys that are listed for each limit.
const LISTED_KEYS: usize = 10;

/// The output of `--json`.
#[derive(Default, Serialize)]
pub(crate) struct Outcome {
    pub(crate) requests: u64,
    /// Requests that a limit would have refused.
    pub(crate) limited: u64,
    /// Requests that the log shows as banned. No limit counts them.
    pub(crate) banned: u64,
    /// Of the others, those without a route.
    pub(crate) without_route: u64,
    /// Those that the log shows without a customer whom their route accepts.
    pub(crate) without_customer: u64,
    pub(crate) unreadable_lines: u64,
    pub(crate) limits: Vec<LimitOutcome>,
}

#[derive(Serialize)]
pub(crate) struct LimitOutcome {
    pub(crate) name: String,
    pub(crate) requests: u64,
    pub(crate) limited: u64,
    /// The number of keys with limited requests.
    pub(crate) limited_keys: usize,
    /// Those with the most.
    pub(crate) keys: Vec<KeyOutcome>,
}

#[derive(Serialize)]
pub(crate) struct KeyOutcome {
    /// The values of `per`, joined by commas.
    pub(crate) key: String,
    pub(crate) requests: u64,
    pub(crate) limited: u64,
}

#[derive(Default)]
struct Tally {
    counter: Counter,
    requests: u64,
    limited: u64,
}

/// A replay in progress.
pub(crate) struct Replay<'r> {
    requests: &'r Requests,
    table: Table,
    /// The limits that also count requests without a route.
    for_unknown_paths: Vec<usize>,
    /// The keys of each limit.
    tallies: Vec<HashMap<String, Tally>>,
    keys: usize,
    now: Time,
    outcome: Outcome,
}

impl<'r> Replay<'r> {
    pub(crate) fn new(requests: &'r Requests) -> Self {
        let limits = &requests.limits;
        Self {
            requests,
            table: Table::new(requests),
            for_unknown_paths: (0..limits.len())
                .filter(|at| limits[*at].is_for_all_routes)
                .collect(),
            tallies: limits.iter().map(|_| HashMap::new()).collect(),
            keys: 0,
            now: Time::default(),
            outcome: Outcome::default(),
        }
    }

    /// Decides about the next request.
    pub(crate) fn request(&mut self, mut entry: Entry) -> anyhow::Result<()> {
        ensure!(
            self.keys < MAX_KEYS,
            "the log has more than {MAX_KEYS} keys; replay a part of it"
        );
        self.now = self.now.max(entry.time);
        self.outcome.requests += 1;
        if entry.reason.as_deref() == Some("banned") {
            self.outcome.banned += 1;
            return Ok(());
        }
        let requests = self.requests;
        // A head that the gate could not read has reached no limit.
        if entry.method.is_empty() {
            self.outcome.without_route += 1;
            return Ok(());
        }
        if entry.is_preflight {
            let is_exempt = requests.version.defaults().exempts_preflights;
            if !is_exempt && !self.step(&entry, None, true) {
                self.outcome.limited += 1;
            }
            return Ok(());
        }
        let route = match self
            .table
            .find(requests, &entry.host, &entry.method, &entry.path)
        {
            Ok((Match::Route(position), _)) => Some(&requests.routes[position]),
            _ => None,
        };
        let mut auths = route.iter().flat_map(|route| &route.auth);
        if !auths.any(|at| entry.auth.as_ref() == Some(&requests.auths[*at].name)) {
            let is_anonymous = route.is_some_and(|route| route.admits_anonymous);
            (entry.auth, entry.customer) = (None, None);
            entry.plan = is_anonymous.then(|| Route::ANONYMOUS.to_owned());
        }
        let is_refused = |route: &Route| {
            route.needs_credential()
                || !route.auth.is_empty() && entry.reason.as_deref() == Some("wrong_credential")
        };
        if !self.step(&entry, route, true) {
            self.outcome.limited += 1;
        } else if route.is_none() {
            self.outcome.without_route += 1;
        } else if entry.auth.is_none() && route.is_some_and(is_refused) {
            self.outcome.without_customer += 1;
        } else if !self.step(&entry, route, false) {
            self.outcome.limited += 1;
        }
        Ok(())
    }

    /// Charges all address limits or all customer limits, or returns false and charges none.
    fn step(&mut self, entry: &Entry, route: Option<&Route>, is_for_addresses: bool) -> bool {
        let mut demands = Vec::new();
        let mut is_admitted = true;
        for &position in route.map_or(&self.for_unknown_paths, |route| &route.limits) {
            let limit = &self.requests.limits[position];
            let allowance = limit.allowance_for(entry.plan.as_deref());
            let Some(allowance) =
                allowance.filter(|_| limit.is_address_limit() == is_for_addresses)
            else {
                continue;
            };
            let hits = route.map_or(1, |route| limit.hits(route)).into();
            let demand = Demand {
                allowance,
                hits,
                cost: entry.cost.filter(|_| limit.cost.is_some()).unwrap_or(hits),
                wait: limit.wait.unwrap_or_default(),
                at: self.now,
                duration: entry.duration,
            };
            let key = key(limit, entry, route);
            let tally = self.tallies[position].entry(key.clone()).or_default();
            self.keys += usize::from(tally.requests == 0);
            tally.requests += 1;
            if !tally.counter.admits(demand) {
                tally.limited += 1;
                is_admitted = false;
            }
            demands.push((position, key, demand));
        }
        for (position, key, demand) in demands.into_iter().filter(|_| is_admitted) {
            self.tallies[position]
                .entry(key)
                .or_default()
                .counter
                .take(demand);
        }
        is_admitted
    }

    pub(crate) fn finish(self, unreadable_lines: u64) -> Outcome {
        let limits = self
            .requests
            .limits
            .iter()
            .zip(self.tallies)
            .map(|(limit, tallies)| {
                let requests = tallies.values().map(|tally| tally.requests).sum();
                let limited = tallies.into_iter().filter(|(_, tally)| tally.limited > 0);
                let keys = limited.map(
                    |(
                        key,
                        Tally {
                            requests, limited, ..
                        },
                    )| KeyOutcome {
                        key,
                        requests,
                        limited,
                    },
                );
                let mut keys: Vec<KeyOutcome> = keys.collect();
                keys.sort_by(|one, other| {
                    (other.limited, &one.key).cmp(&(one.limited, &other.key))
                });
                LimitOutcome {
                    name: limit.name.clone(),
                    requests,
                    limited: keys.iter().map(|key| key.limited).sum(),
                    limited_keys: keys.len(),
                    keys: keys.into_iter().take(LISTED_KEYS).collect(),
                }
            });
        Outcome {
            unreadable_lines,
            limits: limits.collect(),
            ..self.outcome
        }
    }
}

fn key(limit: &RequestLimit, entry: &Entry, route: Option<&Route>) -> String {
    let part = |per: &Per| match (
        per,
        &entry.auth,
        &entry.customer,
        entry.address.to_canonical(),
    ) {
        (Per::Route, ..) => route.map(|route| route.name.clone()).unwrap_or_default(),
        (Per::Customer, Some(auth), Some(customer), _) => format!("{auth}/{customer}"),
        (.., IpAddr::V4(address)) => address.to_string(),
        (.., address) => Prefix::containing(address, 64)
            .map(|net| net.to_string())
            .unwrap_or_default(),
    };
    limit.per.iter().map(part).collect::<Vec<_>>().join(",")
}
