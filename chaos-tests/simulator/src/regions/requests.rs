//! The oracle for worldwide request limits: G2 to G4 over all regions, with the numbers that the gates have (G9), and
//! G13 for a lowered quota. It judges every admission.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use weir_gate_core::{GateId, Limit};
use weir_model::{Nanos, regions::Places};

use super::{
    allowances::{Allowance, Cause, Spans},
    oracle::RegionsTally,
};
use crate::{
    oracle::CLOCK_SPEED,
    settings::STEP,
    world::{
        World,
        gates::{
            accounts::Account,
            limits::{Customer, USED_PARTITIONS},
            oracle::{Answer, Finding, WITH_EXCESS},
            other_regions::{Counted, RequestEvent},
        },
    },
};

/// The time for which numbers stay in force after the last gate has dropped them: a request may wait for a second, and
/// the loan that it has caused for another.
pub(super) const NUMBERS_REACH: Duration = Duration::from_secs(2);
/// The time for which all regions must be linked and healthy until a lowered quota counts the earlier use of all.
pub(super) const LINK_TIME: Duration = Duration::from_secs(3);

/// The gates whose admissions an account sums up. Only the owners of all regions share one.
type Deciders = (Counted, Option<usize>);

/// The admissions of a key in one window.
#[derive(Debug)]
struct Window {
    /// The time of its first request.
    start: Nanos,
    hits: u64,
    /// The time since which only the smaller quota is in force, and the hits of later requests.
    lowered: (Nanos, u64),
    /// The regions that have admitted a request while they had the larger quota.
    with_larger: BTreeSet<usize>,
}

/// The state of one region.
#[derive(Debug, Default)]
struct Watched {
    /// All places that it has had.
    places: Places,
    gates: Vec<GateId>,
    /// The tables that its gates follow, if it has had a second fleet.
    rivals: BTreeSet<([u64; 2], u64)>,
}

#[derive(Debug, Default)]
pub(super) struct RequestsOracle {
    /// The admitted hits by region, customer and end of the window, which is 0 for a bucket.
    pub(super) used: BTreeMap<(usize, Customer, u64), u64>,
    windows: BTreeMap<(Customer, Deciders, u64), Window>,
    /// The times and hits of the recent requests of each bucket, in the order of these times.
    buckets: BTreeMap<(Customer, Deciders), Account>,
    allowances: Vec<Allowance>,
    regions: Vec<Watched>,
    /// The times in which the larger numbers were in force, and those in which both were.
    larger: Spans,
    mixed: Spans,
    /// The time until which the smaller numbers are in force.
    smaller_until: Nanos,
    /// For each partition, the time since which all regions are linked and healthy.
    linked_since: [Option<Nanos>; USED_PARTITIONS],
    /// The last time at which a gate has ended.
    gate_ended_at: Nanos,
}

impl RequestsOracle {
    /// Judges the requests of one step.
    pub(super) fn check_step(
        &mut self,
        fleets: &mut [World],
        (now, are_linked): (Nanos, bool),
        tally: &mut RegionsTally,
    ) -> Result<(), Finding> {
        self.regions.resize_with(fleets.len(), Watched::default);
        self.watch_links(fleets, are_linked, now);
        let mut admissions = Vec::new();
        for (region, fleet) in fleets.iter_mut().enumerate() {
            // A region that is gone for good has stopped its clock.
            if fleet.now + STEP >= now {
                self.watch_numbers(&fleet.region().are_lowered, now);
                self.watch_gates(region, fleet, now);
            }
            let state = fleet.region_mut();
            tally.admissions += std::mem::take(&mut state.admissions);
            for event in state.request_events.drain(..) {
                match event {
                    RequestEvent::Admission(answer, by) => admissions.push((region, answer, by)),
                    RequestEvent::Failure(row) => self.allow(Cause::Failure(row), region, now),
                    RequestEvent::Exception(row) => self.allow(Cause::Exception(row), region, now),
                    RequestEvent::Reset(key) => self.allow(Cause::Reset(key), region, now),
                }
            }
        }
        admissions.sort_by_key(|(_, answer, _)| answer.at);
        for (region, answer, counted) in admissions {
            self.judge(region, &answer, counted, tally)
                .map_err(|(check, excess)| {
                    let name = answer.request.customer.limit().name;
                    let details = format!("{name} in all regions, {counted:?}: {excess}");
                    (check, format!("{details}; {answer:?}"))
                })?;
        }
        Ok(())
    }

    fn watch_links(&mut self, fleets: &[World], are_linked: bool, now: Nanos) {
        for (partition, since) in self.linked_since.iter_mut().enumerate() {
            let linked = are_linked.then(|| since.unwrap_or(now));
            *since = fleets.iter().fold(linked, |since, fleet| {
                Some(since?.max(fleet.healthy_since(partition)?))
            });
        }
    }

    fn watch_numbers(&mut self, are_lowered: &[bool], now: Nanos) {
        if are_lowered.contains(&false) {
            self.larger.extend(now, now + NUMBERS_REACH);
        }
        if are_lowered.contains(&true) {
            self.smaller_until = now + NUMBERS_REACH;
        }
        let mixed_until = self.larger.end().min(self.smaller_until);
        if now < mixed_until {
            self.mixed.extend(now, mixed_until);
        }
    }

    fn watch_gates(&mut self, region: usize, fleet: &World, now: Nanos) {
        let watched = &mut self.regions[region];
        watched.places = watched.places | fleet.region().state.portion().places;
        let running = &fleet.gates.processes;
        if !watched.gates.iter().all(|gate| running.contains_key(gate)) {
            self.gate_ended_at = now;
        }
        watched.gates.clear();
        watched.gates.extend(running.keys());
        let Some(rivals) = fleet.rival_fleets().filter(|rivals| !rivals.is_empty()) else {
            return;
        };
        let is_new = !rivals.is_subset(&watched.rivals);
        let are_side_by_side = rivals.len() > 1;
        watched.rivals = rivals;
        if is_new {
            self.allow(Cause::SecondFleet, region, now);
        }
        let is_own = |one: &&mut Allowance| (one.cause, one.region) == (Cause::SecondFleet, region);
        if are_side_by_side && let Some(latest) = self.allowances.iter_mut().rfind(is_own) {
            latest.until = now;
            latest.places = self.regions[region].places;
        }
    }

    fn allow(&mut self, cause: Cause, region: usize, now: Nanos) {
        self.allowances.push(Allowance {
            cause,
            region,
            places: self.regions[region].places,
            from: now,
            until: now,
        });
    }

    fn judge(
        &mut self,
        region: usize,
        answer: &Answer,
        counted: Counted,
        tally: &mut RegionsTally,
    ) -> Result<(), Finding> {
        let customer = answer.request.customer;
        let end_s = answer.window_end_s();
        *self.used.entry((region, customer, end_s)).or_default() += answer.request.kept();
        let deciders = (counted, (counted != Counted::Owners).then_some(region));
        let (start, result) = match customer.limit().larger {
            Limit::Quota { seconds, .. } if !answer.has_present_window(seconds.get()) => {
                let details = format!("a hit is admitted in the window until {end_s}");
                return Err(("G3", details));
            }
            Limit::Quota { .. } => {
                let key = (customer, deciders, end_s);
                self.add_to_window(key, region, answer);
                (
                    self.windows[&key].start,
                    self.judge_window(key, answer, tally),
                )
            }
            Limit::Bucket { .. } => (answer.request.at, self.judge_bucket(deciders, answer)),
            Limit::Window { .. } | Limit::Slots { .. } => return Ok(()),
        };
        tally.judged_admissions += 1;
        let mut covering = self.covering(customer, deciders, start);
        tally.admissions_with_exception += u64::from(covering.any(Allowance::is_exception));
        result
    }

    /// Returns the allowances of an account for the admissions from `start` on.
    fn covering(
        &self,
        customer: Customer,
        (counted, region): Deciders,
        start: Nanos,
    ) -> impl Iterator<Item = &Allowance> + Clone {
        self.allowances.iter().filter(move |one| {
            let applies = match counted {
                Counted::Owners => true,
                Counted::ReplacedOwner(_) => {
                    Some(one.region) == region && !matches!(one.cause, Cause::Failure(_))
                }
                Counted::Share(..) => false,
            };
            applies && one.covers(customer, start)
        })
    }

    /// Returns the tokens that an account has of a quota or burst, without allowances.
    fn capacity(&self, customer: Customer, (counted, region): Deciders, limit: Limit) -> f64 {
        let places = region.map_or(Places::ALL, |region| self.regions[region].places);
        let part = part_of(places, customer, limit);
        match counted {
            Counted::Share(_, gates) => part / f64::from(gates),
            _ if customer.limit().is_strict => part,
            _ => part * WITH_EXCESS,
        }
    }

    fn add_to_window(&mut self, key: (Customer, Deciders, u64), region: usize, answer: &Answer) {
        let request = answer.request;
        let window = self.windows.entry(key).or_insert(Window {
            start: request.at,
            hits: 0,
            lowered: (Nanos::ZERO, 0),
            with_larger: BTreeSet::new(),
        });
        window.start = window.start.min(request.at);
        window.hits += request.kept();
        if request.charge.whole().limit == request.customer.limit().larger {
            window.with_larger.insert(region);
        }
        let since = self.larger.end();
        if window.lowered.0 != since {
            window.lowered = (since, 0);
        }
        if request.at >= since {
            window.lowered.1 += request.kept();
        }
    }

    /// Checks G3 or G4, and G13.
    fn judge_window(
        &self,
        key @ (customer, deciders, end_s): (Customer, Deciders, u64),
        answer: &Answer,
        tally: &mut RegionsTally,
    ) -> Result<(), Finding> {
        let (window, limit) = (&self.windows[&key], customer.limit());
        let check = |name, hits: u64, (quota, lost): (Limit, Limit), start, what: &str| {
            let allowances = self.covering(customer, deciders, start);
            let parts = allowances.map(|one| part_of(one.places, customer, lost));
            // A share holds one request, and each region's last request may overdraw.
            let most = (self.capacity(customer, deciders, quota)).max(limit.max_hits as f64)
                + f64::from(limit.max_overdraft) * self.regions.len() as f64
                + parts.sum::<f64>();
            match hits as f64 > most {
                true => Err((name, format!("{hits} of {most} hits until {end_s}{what}"))),
                false => Ok(()),
            }
        };
        let name = if limit.is_strict { "G3" } else { "G4" };
        let (larger, smaller) = (limit.larger, limit.smaller);
        check(name, window.hits, (larger, larger), window.start, "")?;
        let (lowered_at, hits_since) = window.lowered;
        if answer.request.at < lowered_at {
            return Ok(());
        }
        let start = window.start.max(lowered_at);
        check(
            "G13",
            hits_since,
            (smaller, smaller),
            start,
            ", since the lowering",
        )?;
        let is_linked = self.linked_since[customer.partition]
            .is_some_and(|since| since + LINK_TIME <= answer.request.at);
        // A gate that ends takes the notices along that it could not deliver.
        let are_all_informed =
            self.gate_ended_at < window.start || window.with_larger.len() == self.regions.len();
        if is_linked && are_all_informed && deciders.0 == Counted::Owners {
            tally.admissions_under_lowered_quotas += u64::from(!window.with_larger.is_empty());
            let what = ", under a lowered quota";
            check("G13", window.hits, (smaller, larger), window.start, what)?;
        }
        Ok(())
    }

    /// Checks G2 or G4 for each span that ends with an admission. Its decisions lie between the first request and the
    /// last response.
    fn judge_bucket(&mut self, deciders: Deciders, answer: &Answer) -> Result<(), Finding> {
        let (request, now) = (answer.request, answer.at);
        let key = (request.customer, deciders);
        let mut account = self.buckets.remove(&key).unwrap_or_default();
        let bound = |start| self.bucket_bound(key, start, now);
        let excess = account.add_to_bucket(&request, now, bound);
        let finding = excess.map(|(span, hits)| {
            let is_strict = request.customer.limit().is_strict;
            let details = format!("{hits} hits are admitted in {span:?}");
            (if is_strict { "G2" } else { "G4" }, details)
        });
        self.buckets.insert(key, account);
        finding.map_or(Ok(()), Err)
    }

    /// Returns the most hits that an account of a bucket may admit between two times.
    fn bucket_bound(
        &self,
        (customer, deciders): (Customer, Deciders),
        start: Nanos,
        end: Nanos,
    ) -> f64 {
        let limit = customer.limit();
        let with_larger = self
            .larger
            .within(start, end + STEP)
            .min(end - start + STEP);
        let numbers = if with_larger.is_zero() {
            limit.smaller
        } else {
            limit.larger
        };
        let with_larger = with_larger.min(end - start);
        let with_mixed = self.mixed.within(start, end);
        let times = [
            (limit.larger, with_larger),
            (limit.smaller, end - start - with_larger),
        ];
        let mut most = self
            .capacity(customer, deciders, numbers)
            .max(limit.max_hits as f64);
        for (numbers, time) in times {
            most += self.capacity(customer, deciders, numbers) * fillings(numbers, time);
        }
        if limit.smaller.size() != limit.larger.size() {
            // Different bursts are dealt with different roundings, which may add R/B in each region.
            most += self.regions.len() as f64 * fillings(limit.smaller, with_mixed);
        }
        for allowance in self.covering(customer, deciders, start) {
            let refilled = fillings(numbers, allowance.length_since(start));
            most += part_of(allowance.places, customer, numbers) * (1.0 + refilled);
        }
        most
    }
}

/// Returns the tokens that some places get of a key's quota or burst.
fn part_of(places: Places, customer: Customer, limit: Limit) -> f64 {
    places.part_of(limit.size(), customer.first_place()).into()
}

/// Returns the number of times that a bucket can fill in a time.
fn fillings(limit: Limit, time: Duration) -> f64 {
    match limit {
        Limit::Bucket { tokens, burst, .. } => {
            tokens.get() as f64 * CLOCK_SPEED * time.as_secs_f64() / f64::from(burst)
        }
        _ => 0.0,
    }
}
