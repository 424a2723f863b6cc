//! The figures of gates, for operators. A gate sends them as JSON, and a node adds up those of all gates.
//!
//! Missing keys have defaults and unknown ones are ignored, since versions differ during an upgrade.

use alloc::{collections::BTreeMap, string::String, vec::Vec};

use serde::{Deserialize, Serialize};

/// The [problem](Gate::problem) of a gateway without a requests document.
pub const NO_DOCUMENT: &str = "no requests document has arrived from the node";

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
    /// The requests within it.
    pub admitted: Count,
    /// The requests over it.
    pub refused: Count,
    /// The requests that it has refused without a count: no owner, no disk, or too many keys.
    pub undecided: Count,
    /// The part of `undecided` for which the owner had no room.
    pub too_many_keys: Count,
    /// True in shadow mode.
    pub is_shadow: bool,
    /// The requests that it would have refused, but for shadow mode.
    pub would_refuse: Count,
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// The number of gates that use it.
    pub healthy_at: u64,
    /// The number of gates that avoid it.
    pub unhealthy_at: u64,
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
            sum.admitted.add(limit.admitted);
            sum.refused.add(limit.refused);
            sum.would_refuse.add(limit.would_refuse);
            sum.undecided.add(limit.undecided);
            sum.too_many_keys.add(limit.too_many_keys);
        });
        merge(&mut self.actions, other.actions, |sum, action| {
            sum.allowed.add(action.allowed);
            sum.refused.add(action.refused);
            sum.invalid.add(action.invalid);
        });
        merge(&mut self.routes, other.routes, |sum, route| {
            sum.forwarded.add(route.forwarded);
            merge(&mut sum.refused, route.refused, Count::add);
        });
        merge(&mut self.services, other.services, Service::add);
    }

    /// Sets all rates from the totals of the same gate `seconds` ago.
    pub fn set_rates(&mut self, before: &Self, seconds: f64) {
        let set = |count: &mut Count, before: Option<Count>| {
            let before = before.unwrap_or_default().total;
            count.rate = count.total.saturating_sub(before) as f64 / seconds;
        };
        for (gate, before) in self.gates.iter_mut().zip(&before.gates) {
            set(&mut gate.forwarded, Some(before.forwarded));
            set(&mut gate.refused, Some(before.refused));
        }
        for (name, limit) in &mut self.limits {
            let before = before.limits.get(name);
            set(&mut limit.admitted, before.map(|limit| limit.admitted));
            set(&mut limit.refused, before.map(|limit| limit.refused));
            set(
                &mut limit.would_refuse,
                before.map(|limit| limit.would_refuse),
            );
            set(&mut limit.undecided, before.map(|limit| limit.undecided));
            set(
                &mut limit.too_many_keys,
                before.map(|limit| limit.too_many_keys),
            );
        }
        for (name, action) in &mut self.actions {
            let before = before.actions.get(name);
            set(&mut action.allowed, before.map(|action| action.allowed));
            set(&mut action.refused, before.map(|action| action.refused));
            set(&mut action.invalid, before.map(|action| action.invalid));
        }
        for (name, route) in &mut self.routes {
            let before = before.routes.get(name);
            set(&mut route.forwarded, before.map(|route| route.forwarded));
            for (reason, count) in &mut route.refused {
                set(
                    count,
                    before.and_then(|route| route.refused.get(reason).copied()),
                );
            }
        }
    }
}

impl Count {
    /// Returns a count without a rate.
    #[must_use]
    pub const fn of(total: u64) -> Self {
        Self { total, rate: 0.0 }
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
        let mut sum = Count::default();
        self.refused.values().for_each(|count| sum.add(*count));
        sum
    }
}

impl Service {
    fn add(&mut self, other: Self) {
        let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(more);
        merge(&mut self.endpoints, other.endpoints, |sum, endpoint| {
            add(&mut sum.healthy_at, endpoint.healthy_at);
            add(&mut sum.unhealthy_at, endpoint.unhealthy_at);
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
    use super::*;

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
        sum.set_rates(&figures("limit", 10, 0), 2.0);
        // Counters begin again when a route returns.
        other.set_rates(&figures("limit", 100, 0), 2.0);
        sum.add(other);
        let route = &sum.routes["a"];
        assert_eq!((route.forwarded.total, route.forwarded.rate), (38, 10.0));
        assert_eq!((route.refused.len(), route.all_refused().rate), (2, 14.0));
        assert_eq!(sum.actions["c"].refused, route.forwarded);
        let throttle = sum.services["b"].throttle.clone().unwrap();
        assert_eq!((throttle.limit, throttle.level), (40, 7));
    }
}
