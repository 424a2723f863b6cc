//! Worldwide request limits of which a region gets fewer tokens than one request takes, or than a busy key needs.

use std::collections::BTreeMap;

use weir_model::{
    names::join_names,
    regions::Places,
    requests::{Allowance, RequestLimit, Requests},
};

use crate::{Diagnostic, Severity};

/// A region's part of a burst has to hold the whole rate of one part in this number of a second. The loans of a busy key
/// are on their way for about that long.
const ROUND_TRIPS_PER_SECOND: u64 = 3;

/// The clients that have some numbers of a limit.
#[derive(Clone, Copy)]
pub(super) enum Clients<'r> {
    WithoutPlan,
    Plan(&'r str),
    Customer(&'r str),
}

impl Clients<'_> {
    /// Returns the words that follow their numbers in a message.
    fn qualifier(self) -> String {
        match self {
            Self::WithoutPlan => String::new(),
            Self::Plan(plan) => format!(" with the plan {plan:?}"),
            Self::Customer(customer) => format!(" for {customer:?}"),
        }
    }
}

/// A burst or quota, with the most expensive request that it admits while it is not divided.
pub(super) struct Budget<'r> {
    limit: &'r RequestLimit,
    pub(super) clients: Clients<'r>,
    allowance: Allowance,
    hits: u32,
    /// The route whose `cost` is `hits`.
    route: Option<&'r str>,
}

/// A worldwide limit with the costs of its requests.
pub(super) struct WorldwideLimit<'r> {
    pub(super) limit: &'r RequestLimit,
    /// Each amount that a request takes, with the first route that has it as its `cost`.
    costs: BTreeMap<u32, Option<&'r str>>,
}

impl<'r> WorldwideLimit<'r> {
    /// Returns the worldwide limits of a document, by their positions among its limits.
    pub(super) fn all(requests: &'r Requests) -> BTreeMap<usize, Self> {
        let mut all = BTreeMap::new();
        for (position, limit) in requests.limits.iter().enumerate() {
            if limit.is_worldwide {
                let costs = BTreeMap::from([(limit.base_hits(), None)]);
                all.insert(position, Self { limit, costs });
            }
        }
        for route in &requests.routes {
            for position in &route.limits {
                if let Some(Self { limit, costs }) = all.get_mut(position) {
                    costs.entry(limit.hits(route)).or_insert(Some(&route.name));
                }
            }
        }
        all
    }

    /// Returns the budget of the limit itself, and those of its plans.
    pub(super) fn budgets(&self) -> impl Iterator<Item = Budget<'r>> {
        let own = self.budget(Clients::WithoutPlan, self.limit.allowance);
        let plans = self.limit.plans.iter();
        own.into_iter().chain(
            plans.filter_map(|(plan, allowance)| self.budget(Clients::Plan(plan), (*allowance)?)),
        )
    }

    /// Returns the budget of some clients; `None` if it admits nothing anyway, like a quota of 0.
    pub(super) fn budget(&self, clients: Clients<'r>, allowance: Allowance) -> Option<Budget<'r>> {
        let (&hits, &route) = self.costs.range(..=allowance.capacity()).next_back()?;
        (hits > 0).then_some(Budget {
            limit: self.limit,
            clients,
            allowance,
            hits,
            route,
        })
    }
}

impl Budget<'_> {
    /// Returns a warning if some region cannot admit the request by itself, and an error if no region's part of a burst can.
    pub(super) fn shortfall(&self, parts: &[(&str, Places)]) -> Option<(Severity, Diagnostic)> {
        let lacking = |total| {
            parts
                .iter()
                .filter(move |(_, places)| places.least_of(total) < self.hits)
        };
        let total = self.allowance.capacity();
        let names = Vec::from_iter(lacking(total).map(|(name, _)| *name));
        if names.is_empty() {
            return None;
        }
        let largest = largest_part(parts, total);
        let (severity, consequence) = if largest >= self.hits {
            (
                Severity::Warning,
                format!(
                    "some keys have less in {}, so their requests there always wait for another region, and are refused while \
                     the links are down",
                    names.join(", ")
                ),
            )
        } else {
            let severity = if self.is_burst() {
                Severity::Error
            } else {
                Severity::Warning
            };
            (
                severity,
                format!("some keys have at most {largest} in any region, and are always refused"),
            )
        };
        let needed = least_total(|total| lacking(total).next().is_none());
        let advice = needed.and_then(|needed| self.advice(needed));
        let mut advice =
            advice.unwrap_or_else(|| "lower the cost of a request, or remove \"scope\"".to_owned());
        let for_busy_keys = self
            .burst_without_waits(parts)
            .filter(|burst| needed.is_some_and(|needed| *burst > needed));
        if let Some(more) = for_busy_keys.and_then(|burst| self.advice(burst)) {
            advice = format!("{advice}; to spare busy keys a wait for other regions, {more}");
        }
        Some((severity, self.too_small(&consequence).suggest(advice)))
    }

    /// Returns a note if some region's part of a burst is too small for the loans of a key that uses the whole rate there.
    pub(super) fn waits(&self, parts: &[(&str, Places)]) -> Option<(Severity, Diagnostic)> {
        let needed = self.part_without_waits()?;
        let burst = self.allowance.capacity();
        let lacking = parts
            .iter()
            .filter(|(_, places)| u64::from(places.least_of(burst)) < needed);
        let names = join_names(lacking.map(|(name, _)| *name))?;
        let note = Diagnostic::new(format!(
            "limit {:?} has a burst of {burst}{}, of which {names} can hold less than a third of a second of the \
             rate; many requests of a busy key wait for another region there",
            self.limit.name,
            self.clients.qualifier()
        ));
        let advice = self.advice(self.burst_without_waits(parts)?)?;
        Some((Severity::Note, note.suggest(advice)))
    }

    /// Returns the part of a burst that a region needs for the loans of a busy key; `None` for a quota.
    fn part_without_waits(&self) -> Option<u64> {
        match self.allowance {
            Allowance::Rate {
                seconds, tokens, ..
            } => Some(u64::from(tokens.get()) / seconds / ROUND_TRIPS_PER_SECOND),
            _ => None,
        }
    }

    /// Returns the least burst that gives each region that part.
    fn burst_without_waits(&self, parts: &[(&str, Places)]) -> Option<u32> {
        let needed = self.part_without_waits()?;
        least_total(|total| {
            parts
                .iter()
                .all(|(_, places)| u64::from(places.least_of(total)) >= needed)
        })
    }

    /// Returns a warning if not even two equal regions could both admit the request.
    pub(super) fn shortfall_in_any_world(&self) -> Option<(Severity, Diagnostic)> {
        (self.allowance.capacity() / 2 < self.hits).then(|| {
            let diagnostic = self.too_small(
                "in any world a key has less in some region, so its requests there always wait for another one",
            );
            let advice = format!("two equal regions need {}", 2 * u64::from(self.hits));
            (Severity::Warning, diagnostic.suggest(advice))
        })
    }

    const fn is_burst(&self) -> bool {
        matches!(self.allowance, Allowance::Rate { .. })
    }

    fn too_small(&self, consequence: &str) -> Diagnostic {
        let clients = self.clients.qualifier();
        let request = match self.route {
            Some(route) => format!("a request on {route:?} costs {}", self.hits),
            None if self.hits > 1 => format!("a request reserves {}", self.hits),
            None => "a request takes 1".to_owned(),
        };
        let kind = if self.is_burst() { "burst" } else { "quota" };
        Diagnostic::new(format!(
            "limit {:?} has a {kind} of {}{clients}, which is too small to divide: {request}, but {consequence}",
            self.limit.name,
            self.allowance.capacity()
        ))
    }

    /// Returns the advice that gives these clients a burst or quota of `needed`; `None` if a file cannot state it.
    fn advice(&self, needed: u32) -> Option<String> {
        let unit = self.limit.unit();
        Some(match self.clients {
            _ if !self.is_burst() => format!("write a quota of {needed} {unit} or more"),
            Clients::WithoutPlan => format!("write `burst = \"{needed} {unit}\"` or more"),
            Clients::Plan(_) => {
                let burst = least_total(|burst| {
                    let mut scaled = self.allowance;
                    scaled.scale_burst(burst, self.limit.allowance);
                    scaled.capacity() >= needed
                })?;
                format!("write `burst = \"{burst} {unit}\"` or more, so that the plan has {needed}")
            }
            Clients::Customer(_) => {
                format!("raise the rate, with which the burst grows, until that is {needed}")
            }
        })
    }
}

/// Returns the most tokens of `total` that each key has in some region.
fn largest_part(parts: &[(&str, Places)], total: u32) -> u32 {
    let of_key = |first: u32| {
        parts
            .iter()
            .map(|(_, places)| places.part_of(total, first.into()))
            .max()
    };
    (0..Places::COUNT)
        .filter_map(of_key)
        .min()
        .unwrap_or_default()
}

/// Returns the least number that is enough. All larger ones must be enough too.
fn least_total(is_enough: impl Fn(u32) -> bool) -> Option<u32> {
    let mut doubling = (0..u32::BITS).rev().map(|shift| u32::MAX >> shift);
    let (mut low, mut high) = (1, doubling.find(|total| is_enough(*total))?);
    while low < high {
        let middle = u32::midpoint(low, high);
        if is_enough(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Some(low)
}
