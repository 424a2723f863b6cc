//! The figures of each limit and `[[auth]]` entry on this gate.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use serde::Serialize;
use weir_model::{
    exposition::{Exposition, Kind},
    regions::MAX_REGIONS,
    requests::RequestLimit,
};
use weir_traffic::heavy_keys::HeavyKeys;

/// An event that is counted for a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Admitted,
    Delayed,
    Refused,
    RefusedElsewhere,
    TooManyKeys,
    Unavailable,
    WouldRefuse,
    Shared,
    WithinMinimum,
    Borrowed,
    Missed,
    RemoteAdmitted,
    RemoteRefused,
    RemoteUnreachable,
    CostRead,
    CostEstimated,
}

/// The counts of one limit, by [`Event`].
#[derive(Default)]
pub(crate) struct Counters {
    counts: [AtomicU64; Event::CostEstimated as usize + 1],
    has_minimum: AtomicBool,
    is_worldwide: AtomicBool,
    pub(crate) keys: HeavyKeys,
    /// See [`LimitFigures::missed_regions`]. With more than [`MAX_REGIONS`] names, all begin anew.
    missed_regions: Mutex<BTreeMap<String, u64>>,
}

impl Counters {
    /// Chooses the figures that only some limits have.
    pub(crate) fn set_kind(&self, limit: &RequestLimit) {
        self.has_minimum.store(limit.minimum.is_some(), Relaxed);
        self.is_worldwide.store(limit.is_worldwide, Relaxed);
    }

    pub(crate) fn add(&self, event: Event, amount: u64) {
        self.counts[event as usize].fetch_add(amount, Relaxed);
    }

    /// Counts a refusal for lack of an unreachable region's tokens. That of a quota names the region.
    #[cold]
    pub(crate) fn add_unreachable(&self, region: Option<String>) {
        self.add(Event::RemoteUnreachable, 1);
        if let Some(region) = region {
            let mut counts = self.missed_regions();
            if counts.len() > MAX_REGIONS {
                counts.clear();
            }
            *counts.entry(region).or_default() += 1;
        }
    }

    fn missed_regions(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        (self.missed_regions.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn read(&self, limit: &str) -> LimitFigures {
        let count = |event| self.counts[event as usize].load(Relaxed);
        LimitFigures {
            limit: limit.to_owned(),
            admitted: count(Event::Admitted),
            delayed: count(Event::Delayed),
            refused: count(Event::Refused),
            refused_elsewhere: count(Event::RefusedElsewhere),
            too_many_keys: count(Event::TooManyKeys),
            unavailable: count(Event::Unavailable),
            would_refuse: count(Event::WouldRefuse),
            shared: count(Event::Shared),
            minimum: self
                .has_minimum
                .load(Relaxed)
                .then(|| [Event::WithinMinimum, Event::Borrowed, Event::Missed].map(count)),
            remote: self.is_worldwide.load(Relaxed).then(|| {
                [
                    Event::RemoteAdmitted,
                    Event::RemoteRefused,
                    Event::RemoteUnreachable,
                ]
                .map(count)
            }),
            missed_regions: self.missed_regions().clone(),
            cost_read: count(Event::CostRead),
            cost_estimated: count(Event::CostEstimated),
        }
    }
}

/// The decisions of one limit on this gate, since a policy introduced its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LimitFigures {
    /// The limit's name.
    pub limit: String,
    /// Requests that were admitted at once.
    pub admitted: u64,
    /// Requests that were admitted after `wait`.
    pub delayed: u64,
    /// Requests over the limit.
    pub refused: u64,
    /// Requests within the limit that another limit of the same step refused.
    #[serde(skip)]
    pub refused_elsewhere: u64,
    /// Requests with a new key above the bound of keys.
    pub too_many_keys: u64,
    /// Requests for which a strict limit had no owner or no disk.
    pub unavailable: u64,
    /// Requests that passed only because of shadow mode.
    pub would_refuse: u64,
    /// Requests that counted in the counter of their network, for lack of room.
    pub shared: u64,
    /// With a `minimum`: requests within it, requests that borrowed, and refusals within it.
    #[serde(skip)]
    pub minimum: Option<[u64; 3]>,
    /// For a worldwide limit: requests that were admitted and refused after a wait for another region, and those that
    /// were refused because one was unreachable.
    #[serde(skip)]
    pub remote: Option<[u64; 3]>,
    /// The part of `unavailable` that has lacked the tokens of an unreachable region, by its name.
    #[serde(skip)]
    pub missed_regions: BTreeMap<String, u64>,
    /// The sum of the costs that answers stated.
    pub cost_read: u64,
    /// The sum of the costs of answers that stated none, or were cut off.
    pub cost_estimated: u64,
}

pub(crate) fn write_metrics(page: &mut Exposition, limits: &[LimitFigures], waiting: usize) {
    let name = "weir_request_limit_total";
    let mut decisions = page.family(name, Kind::Counter, "Decisions of request limits.");
    for figures in limits {
        for (verdict, count) in [
            ("admitted", figures.admitted),
            ("delayed", figures.delayed),
            ("refused", figures.refused),
            ("too_many_keys", figures.too_many_keys),
            ("unavailable", figures.unavailable),
            ("would_refuse", figures.would_refuse),
        ] {
            decisions.sample(&[("limit", &figures.limit), ("verdict", verdict)], count);
        }
    }
    let name = "weir_request_limit_shared_total";
    let mut shared = page.family(
        name,
        Kind::Counter,
        "Requests that counted in the counter of their network, for lack of room.",
    );
    for figures in limits {
        shared.sample(&[("limit", &figures.limit)], figures.shared);
    }
    let name = "weir_limit_minimum_total";
    let mut minimums = page.family(
        name,
        Kind::Counter,
        "Requests within a minimum, borrowed, or refused within a minimum.",
    );
    for figures in limits {
        for (outcome, count) in ["within", "borrowed", "missed"]
            .into_iter()
            .zip(figures.minimum.into_iter().flatten())
        {
            minimums.sample(&[("limit", &figures.limit), ("outcome", outcome)], count);
        }
    }
    let name = "weir_request_limit_remote_total";
    let mut remote = page.family(
        name,
        Kind::Counter,
        "Requests that needed the tokens of another region.",
    );
    for figures in limits {
        for (outcome, count) in ["admitted", "refused", "unreachable"]
            .into_iter()
            .zip(figures.remote.into_iter().flatten())
        {
            remote.sample(&[("limit", &figures.limit), ("outcome", outcome)], count);
        }
    }
    let name = "weir_answer_cost_total";
    let mut answer_costs = page.family(name, Kind::Counter, "Costs of answers.");
    for figures in limits {
        let costs = [
            ("read", figures.cost_read),
            ("estimated", figures.cost_estimated),
        ];
        for (source, cost) in costs.into_iter().filter(|&(_, cost)| cost > 0) {
            answer_costs.sample(&[("limit", &figures.limit), ("source", source)], cost);
        }
    }
    let name = "weir_requests_waiting";
    page.gauge(name, "Requests that limits hold with wait.", waiting);
}

pub(crate) fn write_tokens_without_plan(
    page: &mut Exposition,
    entries: &[(String, Arc<AtomicU64>)],
) {
    let name = "weir_tokens_without_plan_total";
    let mut tokens = page.family(
        name,
        Kind::Counter,
        "Accepted tokens that lack the claim with the plan.",
    );
    for (auth, count) in entries {
        tokens.sample(&[("auth", auth)], count.load(Relaxed));
    }
}
