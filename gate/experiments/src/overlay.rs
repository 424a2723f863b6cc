//! The requests document with the arms of experiments laid over it.
//!
//! An arm's version of a limit is one more limit, with a condition; the limit in force gets the opposite
//! condition. An arm's version of a route hangs at the route's entrance.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tracing::info;
use weir_language::experiment::edited_requests;
use weir_model::{
    experiment::{Experiment, MAX_LIVE, Unit},
    requests::{Handler, RequestLimit, Requests, Route, Service},
};

use crate::{
    arms::{Arms, Condition, Scope},
    entrance::Entrance,
    flags::Flags,
    live::Live,
};

/// A document, and all that experiments add to it.
pub struct Overlay {
    /// The entries of the document, followed by the limits and services of arms.
    pub requests: Requests,
    /// One for each limit of `requests`.
    pub scopes: Vec<Scope>,
    /// The flags, with their values in each arm.
    pub flags: Flags,
    /// The entrances by the position of their route. `None` stands for requests without a route.
    entrances: BTreeMap<Option<usize>, Vec<Entrance>>,
}

/// A limit as one document has it.
struct Placed<'a> {
    position: usize,
    limit: &'a RequestLimit,
    /// The positions of its routes, and `None` if it counts requests without one.
    routes: Vec<Option<usize>>,
}

impl Overlay {
    /// Lays experiments over the document `in_force`, whose text is `text`. One that does not fit is
    /// left out: its judge is about to end it.
    pub fn new(in_force: &Requests, text: &str, experiments: &[Arc<Live>]) -> Self {
        let mut overlay = Self {
            requests: in_force.clone(),
            scopes: vec![Scope::default(); in_force.limits.len()],
            flags: Flags::new(in_force),
            entrances: BTreeMap::new(),
        };
        for (position, live) in experiments.iter().enumerate().take(MAX_LIVE) {
            let experiment = &live.record.experiment;
            let arms = experiment.arms.iter().map(|arm| {
                if arm.edits.iter().all(|edit| edit.section.is_for_packets()) {
                    Ok(in_force.clone())
                } else {
                    edited_requests(text, arm).and_then(|edited| with_same_routes(edited, in_force))
                }
            });
            match arms.collect::<Result<Vec<_>, _>>() {
                _ if experiment.changes_descriptors() => {}
                Ok(arms) => {
                    overlay.flags.add(live, &arms);
                    if experiment.unit != Unit::Id {
                        overlay.add(in_force, &arms, live, position);
                    }
                }
                Err(reason) => {
                    let experiment = &experiment.name;
                    info!(
                        experiment,
                        reason, "an experiment does not fit the document; leaving it out"
                    );
                }
            }
        }
        overlay
    }

    /// Returns the experiments on a route; with `None`, those on requests without one.
    pub fn entrances(&self, route: Option<usize>) -> &[Entrance] {
        self.entrances.get(&route).map_or(&[], Vec::as_slice)
    }

    /// Returns the routes to which arms give another service or timeout.
    pub fn routes_of_arms(&self) -> impl Iterator<Item = &Route> {
        let entrances = self.entrances.values().flatten();
        entrances.flat_map(|entrance| entrance.routes.iter().filter_map(Option::as_deref))
    }

    /// Adds an experiment, of which `arms` has the document of each arm.
    fn add(&mut self, in_force: &Requests, arms: &[Requests], live: &Arc<Live>, position: usize) {
        let experiment = &live.record.experiment;
        let mut entrance = Entrance {
            live: live.clone(),
            position,
            keyed_like: None,
            routes: Default::default(),
        };
        // A request takes part wherever any arm differs, by the same rule in all arms.
        let mut exposed = routes_by_definition(in_force, experiment);
        let before = limits_of(in_force);
        let after: Vec<_> = arms.iter().map(limits_of).collect();
        let names: BTreeSet<_> = after
            .iter()
            .chain([&before])
            .flat_map(BTreeMap::keys)
            .collect();
        for name in names {
            let old = before.get(name);
            let versions: Vec<_> = after.iter().map(|limits| limits.get(name)).collect();
            if versions.iter().all(|&new| is_same(old, new)) {
                continue;
            }
            for version in versions.iter().chain([&old]).flatten() {
                exposed.extend(&version.routes);
                if experiment.unit == Unit::Key {
                    entrance.keyed_like = Some(Arc::new(version.limit.clone()));
                }
            }
            if live.arms_differ() {
                for (arm, new) in versions.into_iter().enumerate() {
                    self.replace_limit(old, new, &entrance, arm);
                }
            }
        }

        for index in std::iter::once(None).chain((0..in_force.routes.len()).map(Some)) {
            let mut entrance = entrance.clone();
            for (arm, document) in arms.iter().enumerate() {
                let Some(index) = index else { break };
                let (old, new) = (&in_force.routes[index], &document.routes[index]);
                let Some((before, after)) = old.service().zip(new.service()) else {
                    continue;
                };
                let service = &document.services[after];
                if new.timeout == old.timeout && *service == in_force.services[before] {
                    continue;
                }
                exposed.insert(Some(index));
                entrance.routes[arm] = live.arms_differ().then(|| {
                    Arc::new(Route {
                        handler: Handler::Service(self.place_service(
                            in_force,
                            service,
                            &label(live, arm),
                        )),
                        timeout: new.timeout,
                        ..old.clone()
                    })
                });
            }
            if exposed.contains(&index) {
                self.entrances.entry(index).or_default().push(entrance);
            }
        }
    }

    /// Gives an arm `new` in place of the limit in force.
    fn replace_limit(
        &mut self,
        old: Option<&Placed<'_>>,
        new: Option<&Placed<'_>>,
        Entrance { live, position, .. }: &Entrance,
        arm: usize,
    ) {
        // If all requests of a key are in one arm, its counter goes on: no quota begins anew with the
        // start or the end. Otherwise the arms must not spend each other's tokens.
        let mixes_arms = new.is_some_and(|new| match live.record.experiment.unit {
            Unit::Key => false,
            Unit::Source => !new.limit.has_one_client_per_key(),
            Unit::Header(_) | Unit::Cookie(_) | Unit::Id => true,
        });
        if is_same(old, new) && !mixes_arms {
            return;
        }
        if let Some(old) = old {
            let others = &mut self.scopes[old.position].condition.arms;
            *others = others.with(*position, arm);
        }
        let Some(Placed { limit, routes, .. }) = new else {
            return;
        };
        for &route in routes.iter().flatten() {
            self.requests.routes[route].limits.push(self.scopes.len());
        }
        self.requests.limits.push((*limit).clone());
        self.scopes.push(Scope {
            condition: Condition {
                arms: Arms::default().with(*position, arm),
                is_inside: true,
            },
            counters: mixes_arms.then(|| format!("{}@{}", limit.name, label(live, arm))),
        });
    }

    /// Returns the position of an arm's service. One that is not in force gets a name of its own.
    fn place_service(&mut self, in_force: &Requests, service: &Service, arm: &str) -> usize {
        let mut service = service.clone();
        if !in_force.services.contains(&service) {
            service.name = format!("{}@{arm}", service.name);
        }
        let services = &mut self.requests.services;
        let known = services.iter().position(|one| one.name == service.name);
        known.unwrap_or_else(|| {
            services.push(service);
            services.len() - 1
        })
    }
}

/// Returns the routes that take part whatever their limits and services are: those with a flag of the experiment, or
/// all if it changes packet limits or nothing.
fn routes_by_definition(in_force: &Requests, experiment: &Experiment) -> BTreeSet<Option<usize>> {
    let has_all = experiment.changes_packets() || !experiment.changes_requests();
    let flags: BTreeSet<&str> = experiment.flags().collect();
    let routes = in_force.routes.iter().enumerate();
    routes
        .filter(|(_, route)| has_all || route.flags().any(|flag| flags.contains(flag)))
        .map(|(index, _)| Some(index))
        .collect()
}

fn label(live: &Live, arm: usize) -> String {
    let experiment = &live.record.experiment;
    format!("{}.{}", experiment.name, experiment.arms[arm].name)
}

/// Puts the routes of an arm's document into the order of those in force.
fn with_same_routes(mut edited: Requests, in_force: &Requests) -> Result<Requests, String> {
    let routes = edited.routes.drain(..);
    let mut routes: BTreeMap<_, _> = routes.map(|route| (route.name.clone(), route)).collect();
    for Route { name, .. } in &in_force.routes {
        let route = routes.remove(name);
        edited
            .routes
            .push(route.ok_or_else(|| format!("an arm lacks the route {name}"))?);
    }
    Ok(edited)
}

fn limits_of(requests: &Requests) -> BTreeMap<&str, Placed<'_>> {
    let limits = requests.limits.iter().enumerate();
    let limits = limits.map(|(position, limit)| Placed {
        position,
        limit,
        routes: Vec::from_iter(limit.counts_unknown_paths().then_some(None)),
    });
    let mut limits: Vec<_> = limits.collect();
    for (index, route) in requests.routes.iter().enumerate() {
        for &limit in &route.limits {
            limits[limit].routes.push(Some(index));
        }
    }
    let limits = limits.into_iter();
    limits.map(|placed| (&*placed.limit.name, placed)).collect()
}

fn is_same(old: Option<&Placed<'_>>, new: Option<&Placed<'_>>) -> bool {
    old.map(|old| (old.limit, &old.routes)) == new.map(|new| (new.limit, &new.routes))
}
