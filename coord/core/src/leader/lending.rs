//! The lender's side of a loan: rule 28, *loans are booked*.
//!
//! The ledger has an account for each other region, so rules 3 to 6 apply to a loan as to the lease of a host that is
//! absent. An offer leaves after its commit, and runs from a timestamp that arrived before its proposal. A region lends
//! only from its own portion, and never its floors.
//!
//! All leaders divide the sum of their portions in the same way, and each offers what it has above its own result.
//! Safety does not depend on equal results.

use alloc::{borrow::Cow, collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    Amount, FleetId, Limit, LimitId, Nanos, Units, UnitsPerSecond,
    loans::{Loan, Offer, RegionDemand},
};

use super::{
    parts::{
        lent::{account_of, is_account},
        loans::{lendable, lent_limit},
        roster::AdmissionStage,
    },
    state::Leader,
};
use crate::{
    allocation::{places, tolerance},
    record::EnvelopeRecord,
    rules::Mutation,
    share::{ShareRequest, divide},
};

/// A region asks for this part more than its hosts do, since a loan takes longer to return than a share.
const MARGIN_DIVISOR: u64 = 64;
/// No region lends a limit while each leaves this part of its portion unused.
const CALM_DIVISOR: u64 = 5;

impl Leader {
    /// Returns the upper bound for the amount of a limit that other regions may be using of this one's portion.
    pub fn lent(&self, limit: LimitId) -> Amount {
        let accounts = self.loans.accounts.keys();
        accounts
            .map(|account| self.book.envelope(*account, limit))
            .sum()
    }

    /// Returns the amount by which the hosts have to shrink, so that the wanted loans fit.
    pub(super) fn room_for_loans(&self, limit: LimitId) -> Amount {
        let missing = self.loans.regions.iter().filter_map(|(fleet, region)| {
            let held = self.book.envelope(account_of(*fleet), limit);
            Some(region.wanted.get(&limit)?.saturating_sub(held))
        });
        missing.sum()
    }

    /// Returns true if another region may use a part of a limit that is not worldwide here any more.
    pub(super) fn has_former_loans(&self) -> bool {
        let mut lent = self
            .loans
            .accounts
            .values()
            .flat_map(|account| account.limits());
        lent.any(|limit| {
            self.policies
                .active
                .limit(limit)
                .is_none_or(|one| one.portion.is_none())
        })
    }

    /// Measures this region's demands. Runs once in a period.
    pub(super) fn measure_demands(&mut self, now: Nanos) {
        if self.loans.regions.is_empty() {
            return self.loans.demands.clear();
        }
        self.planner.demands.0.settle();
        let limits = lendable(&self.policies.active);
        let mut demands = Vec::from_iter(limits.map(|limit| self.own_demand(limit, now)));
        demands.sort_unstable_by_key(|demand| demand.limit.id);
        self.loans.demands = demands;
        self.loans.has_demands = true;
    }

    /// Chooses the loans that this region should make, by the latest demands of all regions.
    pub(super) fn choose_loans(&mut self, now: Nanos) {
        let mut wanted = BTreeMap::<FleetId, BTreeMap<LimitId, Amount>>::new();
        for own in &self.loans.demands {
            let Some(limit) = self.policies.active.limit(own.limit.id) else {
                continue;
            };
            for (region, amount) in self.wanted_loans(limit, *own, now) {
                wanted.entry(region).or_default().insert(limit.id, amount);
            }
        }
        for (fleet, region) in &mut self.loans.regions {
            let after = wanted.remove(fleet).unwrap_or_default();
            for limit in after.keys().chain(region.wanted.keys()) {
                if after.get(limit) != region.wanted.get(limit) {
                    self.book.mark_limit(*limit);
                }
            }
            region.wanted = after;
        }
    }

    /// Returns the rate that the hosts could use, with the floors of the idle and the absent ones. A host without a
    /// measured demand counts with all that it may hold, or each new leader would first lend the whole portion.
    fn own_demand(&self, limit: &Limit, now: Nanos) -> RegionDemand {
        let slot = self.book.limit_slot(limit.id);
        let demands = slot.map(|slot| self.planner.demands.0.of_limit(slot));
        let members = self.roster.members.iter();
        let above_floors = members
            .filter(|(node, _)| !self.roster.gets_no_share(**node))
            .map(|(node, member)| {
                let demands = demands.filter(|_| self.takes_part(member, now));
                let measured = demands.and_then(|demands| demands.of(member.slot));
                measured.unwrap_or_else(|| self.book.envelope(*node, limit.id).rate)
            })
            .map(|demand| demand.0.saturating_sub(limit.floor.rate.0))
            .fold(0, u64::saturating_add);
        let demand = above_floors
            .saturating_add(above_floors / MARGIN_DIVISOR)
            .saturating_add(self.never_lent(limit).rate.0);
        RegionDemand {
            limit: lent_limit(limit),
            portion: limit.budget.rate,
            demand: UnitsPerSecond(demand).min(UnitsPerSecond::MAX),
        }
    }

    /// Returns the floors that wait for room.
    fn waiting_floors(&self, limit: &Limit) -> Amount {
        let admissions = self.roster.admissions.values();
        let waiting = admissions.filter(|admission| admission.stage == AdmissionStage::Waiting);
        waiting.map(|admission| admission.record.floor(limit)).sum()
    }

    /// Returns the floors, also those that wait for room, and at least the burst for a packet on each host.
    fn never_lent(&self, limit: &Limit) -> Amount {
        let hosts = self.roster.members.len().min(places(limit, limit.budget)) as u64;
        let packets = Amount {
            burst: Units(limit.smallest_burst.0.saturating_mul(hosts)),
            ..Amount::ZERO
        };
        self.book
            .total_floors(limit.id)
            .saturating_add(self.waiting_floors(limit))
            .max(packets)
    }

    /// Returns the loans of one limit: the part of the portion above this region's result, for those that lack some.
    fn wanted_loans(&self, limit: &Limit, own: RegionDemand, now: Nanos) -> Vec<(FleetId, Amount)> {
        let others = self.loans.regions.iter().filter_map(|(fleet, region)| {
            let heard = region
                .linked(now)
                .filter(|heard| heard.length <= self.loans.recorded)?;
            let rates = heard.demand(own.limit).filter(|_| region.percent > 0)?;
            Some((*fleet, Claim::of(rates, region.percent, limit)))
        });
        let (fleets, mut claims): (Vec<FleetId>, Vec<Claim>) = others.unzip();
        let percent = limit.portion.map_or(0, |portion| portion.percent);
        claims.push(Claim::of(&own, percent, limit));
        let burst = limit
            .budget
            .burst
            .0
            .saturating_sub(self.never_lent(limit).burst.0);
        let has_waiting_floors = self.waiting_floors(limit) != Amount::ZERO;
        let loans = fleets
            .into_iter()
            .zip(lent_rates(&claims))
            .map(|(fleet, rate)| {
                let amount = Amount {
                    rate: UnitsPerSecond(rate),
                    burst: Units(scaled(burst, rate, own.portion.0)),
                };
                // Each change costs a commit in both regions. But a floor that waits for room may be a small one.
                let before = self.loans.regions[&fleet].wanted.get(&limit.id).copied();
                let before = before.filter(|_| !has_waiting_floors);
                let is_close = |before: &Amount| {
                    before.rate.0.abs_diff(rate) <= tolerance(limit) && before.burst.0 <= burst
                };
                (
                    fleet,
                    before
                        .filter(|before| rate > 0 && is_close(before))
                        .unwrap_or(amount),
                )
            });
        loans
            .filter(|(_, amount)| amount.rate.0 > tolerance(limit))
            .collect()
    }

    /// Returns the next loans for each region that is not silent: the wanted ones, as far as the ledger has room.
    fn next_loans(&self, now: Nanos) -> Vec<(FleetId, Vec<Loan>)> {
        let mut taken = BTreeMap::<LimitId, Amount>::new();
        let mut offers = Vec::new();
        for (fleet, region) in self.loans.regions.iter().filter(|_| self.loans.has_demands) {
            if region
                .recent(now)
                .is_none_or(|heard| heard.length > self.loans.recorded)
            {
                continue;
            }
            let loans = region.wanted.iter().filter_map(|(id, wanted)| {
                let limit = self
                    .policies
                    .active
                    .limit(*id)
                    .filter(|limit| limit.portion.is_some())?;
                let held = self.book.envelope(account_of(*fleet), *id);
                let taken = taken.entry(*id).or_default();
                let free = self.book.free(*id).saturating_sub(*taken);
                let of_others = self
                    .outlasting_leases(*id)
                    .saturating_sub(held)
                    .saturating_add(*taken);
                let amount = (*wanted)
                    .min(held.saturating_add(free))
                    .min(limit.budget.saturating_sub(of_others));
                *taken = taken.saturating_add(amount.saturating_sub(held));
                (amount != Amount::ZERO).then_some(Loan {
                    limit: lent_limit(limit),
                    amount,
                })
            });
            offers.push((*fleet, loans.collect()));
        }
        offers
    }

    /// Returns true if a region would get other loans than those of its latest offer.
    pub(super) fn has_new_loans(&self, now: Nanos) -> bool {
        self.next_loans(now).iter().any(|(fleet, loans)| {
            let account = self.loans.accounts.get(&account_of(*fleet));
            account.and_then(|account| account.proposed()) != Some(loans)
        })
    }

    /// Books an offer for each region in the latest proposal, whose shares the ledger has already.
    pub(super) fn propose_loans(&mut self, now: Nanos) {
        for (fleet, loans) in self.next_loans(now) {
            let Some(heard) = self.loans.regions[&fleet].recent(now) else {
                continue;
            };
            let offer = Offer {
                borrower: heard.leader,
                generation: self.proposals.latest,
                anchor: heard.timestamp,
                length: heard.length,
                loans,
            };
            let account = self.loans.accounts.entry(account_of(fleet)).or_default();
            account.propose(offer, heard.received_at);
            account.enter(account_of(fleet), &mut self.book, now);
        }
    }

    /// Frees the loans that have ended, and drops the empty accounts of removed regions.
    pub(super) fn release_loans(&mut self, now: Nanos) {
        let regions = &self.loans.regions;
        self.loans.accounts.retain(|id, account| {
            account.enter(*id, &mut self.book, now);
            !account.longest().is_zero() || regions.keys().any(|fleet| account_of(*fleet) == *id)
        });
    }

    /// Adopts the loans in the register of an older leader, and returns the rest of it. `longest_lease` is that of
    /// `term`: a register with loans states their length instead.
    pub(super) fn adopt_loans<'r>(
        &mut self,
        record: &'r EnvelopeRecord,
        longest_lease: Duration,
        now: Nanos,
    ) -> Cow<'r, EnvelopeRecord> {
        if !self.loans.recorded.is_zero() {
            let limits = record.nodes.iter().flat_map(|held| &held.limits);
            self.loans.adopted.extend(limits.map(|held| held.limit));
        }
        let mut of_hosts = Cow::Borrowed(record);
        for held in record.nodes.iter().filter(|held| is_account(held.node)) {
            let of_hosts = of_hosts.to_mut();
            of_hosts.nodes.retain(|other| other.node != held.node);
            if held.limits.iter().any(|limit| limit.amount != Amount::ZERO) {
                of_hosts.lease = record.lease.min(longest_lease);
            }
            if !self.rules.breaks(Mutation::LoansForgotten) {
                let account = self.loans.accounts.entry(held.node).or_default();
                account.adopt(held, record.lease, now);
                account.enter(held.node, &mut self.book, now);
            }
        }
        of_hosts
    }
}

/// The rates of one region, in the units of this one.
#[derive(Clone, Copy, Debug)]
struct Claim {
    percent: u32,
    portion: u64,
    demand: u64,
}

impl Claim {
    fn of(rates: &RegionDemand, percent: u32, limit: &Limit) -> Self {
        let converted = |rate| {
            let amount = Amount {
                rate,
                ..Amount::ZERO
            }
            .rescaled_down(rates.limit.scale, limit.scale);
            amount.rate.min(UnitsPerSecond::MAX).0
        };
        Self {
            percent,
            portion: converted(rates.portion),
            demand: converted(rates.demand),
        }
    }
}

/// Returns the rate that the last region lends to each of the others.
fn lent_rates(claims: &[Claim]) -> Vec<u64> {
    let is_calm = |claim: &Claim| claim.demand <= claim.portion - claim.portion / CALM_DIVISOR;
    let Some((own, others)) = claims.split_last().filter(|_| !claims.iter().all(is_calm)) else {
        return Vec::new();
    };
    let requests = Vec::from_iter(claims.iter().map(|claim| ShareRequest {
        weight: claim.percent.max(1),
        demand: claim.demand,
        floor: claim.demand.min(claim.portion),
    }));
    let results = divide(claims.iter().map(|claim| claim.portion).sum(), &requests);
    let spare = own.portion.saturating_sub(results[others.len()]);
    let lacks = others
        .iter()
        .zip(&results)
        .map(|(claim, result)| result.saturating_sub(claim.portion));
    let all: u64 = lacks.clone().sum();
    lacks.map(|lack| scaled(spare, lack, all)).collect()
}

/// Returns `amount · part / whole`, rounded down, and at most `amount`.
fn scaled(amount: u64, part: u64, whole: u64) -> u64 {
    let scaled = u128::from(amount) * u128::from(part.min(whole)) / u128::from(whole.max(1));
    u64::try_from(scaled).unwrap_or(amount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spare_rate_goes_to_the_regions_that_lack_some() {
        let cases: [([u64; 3], &[u64]); 6] = [
            ([240, 240, 0], &[]),
            ([900, 0, 0], &[360, 0]),
            ([900, 900, 0], &[200, 200]),
            ([900, 400, 100], &[200, 100]),
            ([900, 900, 900], &[0, 0]),
            ([0, 0, 900], &[0, 0]),
        ];
        for (demands, lent) in cases {
            let claims = [30, 30, 40]
                .into_iter()
                .zip(demands)
                .map(|(percent, demand)| Claim {
                    percent,
                    portion: u64::from(percent) * 10,
                    demand,
                });
            let mut rates = lent_rates(&Vec::from_iter(claims));
            // The division rounds down.
            rates
                .iter_mut()
                .for_each(|rate| *rate = rate.next_multiple_of(10));
            assert_eq!(rates, lent, "{demands:?}");
        }
    }
}
