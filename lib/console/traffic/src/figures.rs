//! The figures of gates, for operators. A gate sends them as JSON, and a node adds up those of all gates.
//!
//! Missing keys have defaults and unknown ones are ignored, since versions differ during an upgrade.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{heavy_keys::TopKeys, latency::Latency};

/// The [problem](Gate::problem) of a gateway without a requests document.
pub const NO_DOCUMENT: &str = "no requests document has arrived from the node";
/// The problem of a gate whose version cannot read the latest requests file.
pub const UNREADABLE_DOCUMENT: &str = "it cannot read the requests file";

/// The figures of one gate, or the sums of several.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Figures {
    /// The gates.
    pub gates: Vec<Gate>,
    /// The number of gates that were not asked, because of a bound. They are missing in all sums.
    pub gates_left_out: usize,
    /// The request limits by name.
    pub limits: BTreeMap<String, Limit>,
    /// The actions by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub actions: BTreeMap<String, Action>,
    /// The routes by name, if they were asked for.
    pub routes: BTreeMap<String, Route>,
    /// The services by name, if they were asked for.
    pub services: BTreeMap<String, Service>,
    /// The limits of the rate limit service by path, if they were asked for. Each has the keys of the descriptor's
    /// entries whose values have counters of their own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub descriptor_limits: BTreeMap<String, Vec<String>>,
}

/// A number of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// The number since the gate's start.
    pub total: u64,
    /// The number for each of the last seconds.
    pub rate: f64,
}

/// One gate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gate {
    /// The name of its host; empty without a fleet.
    pub node: String,
    /// The reason why it should get no requests, or why its figures are missing.
    pub problem: Option<String>,
    /// The version of its requests document; 0 without one.
    pub version: u64,
    /// The number of partitions that it counts.
    pub partitions: u32,
    /// The number of partitions of which it has a copy.
    pub backups: u32,
    /// The requests that a service has answered.
    pub forwarded: Count,
    /// The requests that it has answered with an error of its own.
    pub refused: Count,
    /// The absolute path of its requests file, if it follows one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_file: Option<String>,
    /// The first files whose latest edit it has rejected.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejected_files: Vec<RejectedFile>,
    /// A problem for each file of keys or overrides that differs from that of a peer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub differing_files: Vec<String>,
    /// A warning for each listed peer that it cannot reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unreached_peers: Vec<String>,
    /// The reason why it cannot write its usage records, with the name of their file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage_problem: Option<String>,
}

/// A followed file whose content is not in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RejectedFile {
    /// Its absolute path.
    pub file: String,
    /// Its first problem.
    pub problem: String,
    /// The time since its first rejection, in milliseconds.
    pub since_ms: u64,
}

impl RejectedFile {
    /// Returns the problem for a sentence that has named the file, so without the file's name at its start.
    #[must_use]
    pub fn cause(&self) -> String {
        let named = self
            .problem
            .split_once(':')
            .filter(|(name, _)| self.file.ends_with(name.trim_start_matches("./")));
        let Some((_, rest)) = named else {
            return self.problem.clone();
        };
        match rest.split_once(": error: ") {
            Some((position, message)) => {
                format!("line {}: {message}", position.replace(':', ", column "))
            }
            None => rest.trim_start().trim_start_matches("error: ").to_owned(),
        }
    }
}

/// A request limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limit {
    /// `strict` or `elastic`.
    pub promise: String,
    /// The parts of its keys.
    pub per: Vec<String>,
    /// Its numbers as in the file, such as `20 requests/s`.
    pub allows: String,
    /// True for a `rate`, whose keys regain their burst by themselves.
    pub is_rate: bool,
    /// This region's portion in per cent, if the regions of a world divide the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub portion: Option<u32>,
    /// Its keys that change how it refuses, in words: `blocks for 15min`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The requests within it.
    pub admitted: Count,
    /// The requests over it.
    pub refused: Count,
    /// The requests that it has refused without a count: no owner, no disk, or too many keys.
    pub undecided: Count,
    /// The part of `undecided` for which the owner had no room.
    pub too_many_keys: Count,
    /// The part of `undecided` that has lacked the tokens of an unreachable region, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub missed_regions: BTreeMap<String, Count>,
    /// True in shadow mode.
    pub is_shadow: bool,
    /// The requests that it would have refused, but for shadow mode.
    pub would_refuse: Count,
    /// The requests within it that another limit has refused in the same step.
    pub refused_elsewhere: Count,
    /// Its heaviest keys, if they were asked for and it has `per`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub top: Option<TopKeys>,
}

/// An action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Action {
    /// The names of its limits.
    pub limits: Vec<String>,
    /// The calls that were allowed.
    pub allowed: Count,
    /// The calls that were refused.
    pub refused: Count,
    /// The calls that got an error, for example for a missing field.
    pub invalid: Count,
}

/// A route.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// Its host and path.
    pub matches: String,
    /// The name of its service.
    pub service: String,
    /// The requests that the service has answered.
    pub forwarded: Count,
    /// The other requests, by reason.
    pub refused: BTreeMap<String, Count>,
    /// The forwarded requests by class of status, from `2xx` to `5xx`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub statuses: BTreeMap<String, Count>,
    /// The times to the head of the response in the last seconds, without refusals.
    #[serde(skip_serializing_if = "Latency::is_empty")]
    pub latency: Latency,
}

/// A service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    /// Its endpoints by address.
    pub endpoints: BTreeMap<String, Endpoint>,
    /// Its throttle, if it has one.
    pub throttle: Option<Throttle>,
}

/// An endpoint of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// The number of gates that use it.
    pub healthy_at: u64,
    /// The number of gates that avoid it.
    pub unhealthy_at: u64,
    /// The number of gates that use it although its last attempts have failed.
    pub failing_at: u64,
    /// The cause of its failures at one of the gates, such as `connection refused`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The requests that it has now.
    pub in_flight: u64,
}

/// The throttle of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Throttle {
    /// The number of requests at once that the service was found to take.
    pub limit: u64,
    /// The requests at the service.
    pub in_flight: u64,
    /// The requests that wait.
    pub queued: u64,
    /// The level below which requests are refused; 0 without overload.
    pub level: u32,
    /// The highest priority of which requests are refused.
    pub refusing: Option<String>,
}

impl Figures {
    /// Adds the figures of other gates. Descriptions come from the first gate that has the name.
    pub fn add(&mut self, other: Self) {
        self.gates.extend(other.gates);
        self.descriptor_limits.extend(other.descriptor_limits);
        merge(&mut self.limits, other.limits, |sum, limit| {
            sum.is_rate |= limit.is_rate;
            sum.admitted.add(limit.admitted);
            sum.refused.add(limit.refused);
            sum.would_refuse.add(limit.would_refuse);
            sum.undecided.add(limit.undecided);
            sum.too_many_keys.add(limit.too_many_keys);
            merge(&mut sum.missed_regions, limit.missed_regions, Count::add);
            sum.refused_elsewhere.add(limit.refused_elsewhere);
            if let Some(top) = limit.top {
                sum.top.get_or_insert_default().add(top);
            }
        });
        merge(&mut self.actions, other.actions, |sum, action| {
            sum.allowed.add(action.allowed);
            sum.refused.add(action.refused);
            sum.invalid.add(action.invalid);
        });
        merge(&mut self.routes, other.routes, |sum, route| sum.add(&route));
        merge(&mut self.services, other.services, Service::add);
    }

    /// Keeps the `most` heaviest keys of each limit. Gates send more, so that their sums are accurate.
    pub fn keep_top(&mut self, most: usize) {
        for top in self
            .limits
            .values_mut()
            .filter_map(|limit| limit.top.as_mut())
        {
            top.keep(most);
        }
    }

    /// Returns the sum of all routes.
    #[must_use]
    pub fn all_routes(&self) -> Route {
        let mut sum = Route::default();
        self.routes.values().for_each(|route| sum.add(route));
        sum
    }

    /// Returns the sum of the routes of each service.
    #[must_use]
    pub fn routes_by_service(&self) -> BTreeMap<&str, Route> {
        let mut sums = BTreeMap::from_iter(
            self.services
                .keys()
                .map(|name| (name.as_str(), Route::default())),
        );
        for route in self.routes.values() {
            if let Some(sum) = sums.get_mut(route.service.as_str()) {
                sum.add(route);
            }
        }
        sums
    }
}

impl Limit {
    /// Returns the counts by name. Each request that the limit has checked is in one of them.
    #[must_use]
    pub const fn decisions(&self) -> [(&'static str, Count); 5] {
        [
            ("admitted", self.admitted),
            ("refused", self.refused),
            ("would_refuse", self.would_refuse),
            ("undecided", self.undecided),
            ("refused_elsewhere", self.refused_elsewhere),
        ]
    }

    /// Returns the requests that the limit has checked.
    #[must_use]
    pub fn offered(&self) -> Count {
        Count::sum(self.decisions().map(|(_, count)| count))
    }
}

impl Count {
    /// Returns a count without a rate.
    #[must_use]
    pub const fn of(total: u64) -> Self {
        Self { total, rate: 0.0 }
    }

    /// Returns the sum of counts.
    pub fn sum(counts: impl IntoIterator<Item = Self>) -> Self {
        let mut sum = Self::default();
        counts.into_iter().for_each(|count| sum.add(count));
        sum
    }

    fn add(&mut self, other: Self) {
        self.total = self.total.saturating_add(other.total);
        self.rate += other.rate;
    }
}

impl Route {
    /// Returns the refused requests of all reasons.
    #[must_use]
    pub fn all_refused(&self) -> Count {
        Count::sum(self.refused.values().copied())
    }

    /// Returns all requests.
    #[must_use]
    pub fn requests(&self) -> Count {
        Count::sum([self.forwarded, self.all_refused()])
    }

    fn add(&mut self, other: &Self) {
        self.forwarded.add(other.forwarded);
        merge(&mut self.refused, other.refused.clone(), Count::add);
        merge(&mut self.statuses, other.statuses.clone(), Count::add);
        self.latency.add(&other.latency, 1);
    }
}

impl Service {
    fn add(&mut self, other: Self) {
        let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(more);
        merge(&mut self.endpoints, other.endpoints, |sum, endpoint| {
            add(&mut sum.healthy_at, endpoint.healthy_at);
            add(&mut sum.unhealthy_at, endpoint.unhealthy_at);
            add(&mut sum.failing_at, endpoint.failing_at);
            sum.failure = sum.failure.take().or(endpoint.failure);
            add(&mut sum.in_flight, endpoint.in_flight);
        });
        if let Some(throttle) = other.throttle {
            let sum = self.throttle.get_or_insert_default();
            add(&mut sum.limit, throttle.limit);
            add(&mut sum.in_flight, throttle.in_flight);
            add(&mut sum.queued, throttle.queued);
            if throttle.level > sum.level {
                (sum.level, sum.refusing) = (throttle.level, throttle.refusing);
            }
        }
    }
}

fn merge<T>(sums: &mut BTreeMap<String, T>, others: BTreeMap<String, T>, add: impl Fn(&mut T, T)) {
    for (name, other) in others {
        match sums.get_mut(&name) {
            Some(sum) => add(sum, other),
            None => drop(sums.insert(name, other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::rates::Samples;

    fn set_rates(figures: &mut Figures, before: Figures) {
        let mut samples = Samples::default();
        samples.add(Duration::ZERO, 0, before);
        samples.set_rates(figures, Duration::from_secs(2), Duration::ZERO);
    }

    fn figures(reason: &str, total: u64, level: u32) -> Figures {
        let route = Route {
            forwarded: Count::of(total),
            refused: [(reason.into(), Count::of(total))].into(),
            ..Route::default()
        };
        let throttle = Some(Throttle {
            limit: 20,
            level,
            ..Throttle::default()
        });
        let service = Service {
            throttle,
            ..Service::default()
        };
        let action = Action {
            refused: Count::of(total),
            ..Action::default()
        };
        Figures {
            actions: [("c".into(), action)].into(),
            routes: [("a".into(), route)].into(),
            services: [("b".into(), service)].into(),
            ..Figures::default()
        }
    }

    #[test]
    fn rates_are_differences_and_add_up_over_gates() {
        let [mut sum, mut other] = [figures("limit", 30, 7), figures("timeout", 8, 2)];
        set_rates(&mut sum, figures("limit", 10, 0));
        // Counters begin again when a route returns.
        set_rates(&mut other, figures("limit", 100, 0));
        sum.add(other);
        let route = &sum.routes["a"];
        assert_eq!((route.forwarded.total, route.forwarded.rate), (38, 10.0));
        assert_eq!((route.refused.len(), route.all_refused().rate), (2, 14.0));
        assert_eq!(sum.actions["c"].refused, route.forwarded);
        let throttle = sum.services["b"].throttle.clone().unwrap();
        assert_eq!((throttle.limit, throttle.level), (40, 7));
    }
}
