//! The lender's side of a loan: rule 28, *loans are booked*.
//!
//! The ledger has an account for each other region, so rules 3 to 6 apply to a loan as to the lease of a host that is
//! absent. An offer leaves after its commit, and runs from a timestamp that arrived before its proposal. A region lends
//! only from its own portion, and never its floors.
//!
//! All leaders divide the sum of their portions in the same way, and each offers what it has above its own result.
//! Safety does not depend on equal results.

use alloc::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Amount, FleetId, Generation, Limit, LimitId, Nanos, NodeId, Scale, Units, UnitsPerSecond,
    loans::{Loan, Offer, RegionDemand},
};

use super::{lendable, lent_limit};
use crate::{
    allocation::{places, tolerance},
    leader::{roster::AdmissionStage, state::Leader},
    ledger::Ledger,
    record::{NodeEnvelope, Register},
    rules::Mutation,
    share::{ShareRequest, divide},
    timing::lease_expiry_wait_for,
};

/// Maximum number of different offers that a region has not returned. Beyond it the oldest two are merged into their
/// maximum, which is returned with the later one.
const MAX_BOOKINGS: usize = 64;
/// The first half of the identity of each region's account. It has a version that no UUID has.
const ACCOUNT_PREFIX: u64 = u64::from_be_bytes(*b"region\xff\xff");

/// Returns the identity under which the ledger and the register have the loans to a region. A leader of an older
/// release takes it for a host that is absent.
pub(crate) fn account_of(region: FleetId) -> NodeId {
    let (high, low) = region.0.as_u64_pair();
    NodeId::from_u128(u128::from(ACCOUNT_PREFIX) << 64 | u128::from(high ^ low))
}

/// Returns true for a result of [`account_of`].
pub(crate) fn is_account(node: NodeId) -> bool {
    node.0.as_u64_pair().0 == ACCOUNT_PREFIX
}

/// Successive offers with the same loans.
#[derive(Clone, Debug, Hash)]
struct Booking {
    /// The last of the offers; 0 for those of earlier terms.
    generation: Generation,
    length: Duration,
    /// The time at which the last one has certainly ended.
    end: Nanos,
    amounts: BTreeMap<(LimitId, Scale), Amount>,
}

/// The offers that one region may still use.
///
/// Invariant: an offer is in a booking from its proposal until it has ended, or a later one is acknowledged.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct LoanAccount {
    /// Oldest first.
    bookings: VecDeque<Booking>,
    /// The limits of which the ledger has an amount for this account.
    entered: BTreeSet<LimitId>,
    /// The latest offer. It may leave only after its commit.
    proposed: Option<Offer>,
    committed: Option<Offer>,
}

impl LoanAccount {
    /// Books the loans in the register of an earlier term, which can have begun until `now`.
    pub(crate) fn adopt(&mut self, held: &NodeEnvelope, length: Duration, now: Nanos) {
        let amounts = held
            .limits
            .iter()
            .map(|one| (one.limit, one.scale, one.amount));
        self.ledger(Generation(0), length, now, amounts);
    }

    /// Books an offer, whose anchor arrived at `received_at`.
    pub(crate) fn propose(&mut self, offer: Offer, received_at: Nanos) {
        let amounts = offer.loans.iter();
        let amounts = amounts.map(|loan| (loan.limit.id, loan.limit.scale, loan.amount));
        self.ledger(offer.generation, offer.length, received_at, amounts);
        self.proposed = Some(offer);
    }

    fn ledger(
        &mut self,
        generation: Generation,
        length: Duration,
        start: Nanos,
        amounts: impl Iterator<Item = (LimitId, Scale, Amount)>,
    ) {
        let amounts = amounts.filter(|(.., amount)| *amount != Amount::ZERO);
        let mut booking = Booking {
            generation,
            length,
            end: start + lease_expiry_wait_for(length),
            amounts: amounts
                .map(|(limit, scale, amount)| ((limit, scale), amount))
                .collect(),
        };
        if booking.amounts.is_empty() {
            return;
        }
        if let Some(same) = self
            .bookings
            .pop_back_if(|last| last.amounts == booking.amounts)
        {
            booking.include(same);
        }
        self.bookings.push_back(booking);
        if self.bookings.len() > MAX_BOOKINGS
            && let Some(oldest) = self.bookings.pop_front()
        {
            self.bookings[0].include(oldest);
        }
    }

    /// Records the commit of the latest proposal, whose register has all offers so far. Returns true if the loans have
    /// changed.
    pub(crate) fn commit(&mut self) -> bool {
        let has_changed = self.committed().map(|offer| &*offer.loans) != self.proposed();
        self.committed.clone_from(&self.proposed);
        has_changed
    }

    /// Returns the offer that may be sent.
    pub(crate) const fn committed(&self) -> Option<&Offer> {
        self.committed.as_ref()
    }

    /// Returns the loans of the latest offer; `None` before the first.
    pub(crate) fn proposed(&self) -> Option<&[Loan]> {
        Some(&self.proposed.as_ref()?.loans)
    }

    /// Drops the offers before this one. The acknowledgement of an offer that has not left is ignored.
    pub(crate) fn acknowledge(&mut self, generation: Generation) {
        if self
            .committed()
            .is_some_and(|sent| generation <= sent.generation)
        {
            self.bookings
                .retain(|booking| booking.generation >= generation);
        }
    }

    /// Drops the offers that have ended, and enters the maximum of the others in the ledger.
    pub(crate) fn enter(&mut self, account: NodeId, ledger: &mut Ledger, now: Nanos) {
        self.bookings.retain(|booking| booking.end > now);
        let mut most = BTreeMap::<LimitId, (Scale, Amount)>::new();
        for (&(limit, scale), amount) in self.bookings.iter().flat_map(|one| &one.amounts) {
            let (units, known) = most
                .entry(limit)
                .or_insert_with(|| (ledger.scale(limit).unwrap_or(scale), Amount::ZERO));
            *known = known.max(amount.rescaled_up(scale, *units));
        }
        let returned = self
            .entered
            .iter()
            .filter(|limit| !most.contains_key(limit));
        let returned =
            returned.filter_map(|limit| Some((*limit, (ledger.scale(*limit)?, Amount::ZERO))));
        let returned = Vec::from_iter(returned);
        self.entered = most.keys().copied().collect();
        for (limit, (scale, amount)) in most.into_iter().chain(returned) {
            ledger.set_lent(account, limit, scale, amount);
        }
    }

    /// Returns the limits of which the region may still use a part.
    pub(crate) fn limits(&self) -> impl Iterator<Item = LimitId> {
        self.entered.iter().copied()
    }

    /// Returns the length of the longest loan that may still run; zero if there is none.
    pub(crate) fn longest(&self) -> Duration {
        let lengths = self.bookings.iter().map(|booking| booking.length);
        lengths.max().unwrap_or_default()
    }
}

impl Booking {
    /// Adds an earlier booking.
    fn include(&mut self, earlier: Self) {
        self.length = self.length.max(earlier.length);
        self.end = self.end.max(earlier.end);
        for (limit, amount) in earlier.amounts {
            let known = self.amounts.entry(limit).or_default();
            *known = known.max(amount);
        }
    }
}

/// A region asks for this part more than its hosts do, since a loan takes longer to return than a share.
const MARGIN_DIVISOR: u64 = 64;
/// No region lends a limit while each leaves this part of its portion unused.
const CALM_DIVISOR: u64 = 5;

impl Leader {
    /// Returns the upper bound for the amount of a limit that other regions may be using of this one's portion.
    pub fn lent(&self, limit: LimitId) -> Amount {
        let accounts = self.loans.accounts.keys();
        accounts
            .map(|account| self.ledger.envelope(*account, limit))
            .sum()
    }

    /// Returns the amount by which the hosts have to shrink, so that the wanted loans fit.
    pub(in crate::leader) fn room_for_loans(&self, limit: LimitId) -> Amount {
        let missing = self.loans.regions.iter().filter_map(|(fleet, region)| {
            let held = self.ledger.envelope(account_of(*fleet), limit);
            Some(region.wanted.get(&limit)?.saturating_sub(held))
        });
        missing.sum()
    }

    /// Returns true if another region may use a part of a limit that is not worldwide here any more.
    pub(in crate::leader) fn has_former_loans(&self) -> bool {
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
    pub(in crate::leader) fn measure_demands(&mut self, now: Nanos) {
        if self.loans.regions.is_empty() {
            return self.loans.demands.clear();
        }
        self.planner.demands.settle();
        let limits = lendable(&self.policies.active);
        let mut demands = Vec::from_iter(limits.map(|limit| self.own_demand(limit, now)));
        demands.sort_unstable_by_key(|demand| demand.limit.id);
        self.loans.demands = demands;
        self.loans.has_demands = true;
    }

    /// Chooses the loans that this region should make, by the latest demands of all regions.
    pub(in crate::leader) fn choose_loans(&mut self, now: Nanos) {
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
                    self.ledger.mark_limit(*limit);
                }
            }
            region.wanted = after;
        }
    }

    /// Returns the rate that the hosts could use, with the floors of the idle and the absent ones. A host without a
    /// measured demand counts with all that it may hold, or each new leader would first lend the whole portion.
    fn own_demand(&self, limit: &Limit, now: Nanos) -> RegionDemand {
        let slot = self.ledger.limit_slot(limit.id);
        let demands = slot.map(|slot| self.planner.demands.of_limit(slot));
        let members = self.roster.members.iter();
        let above_floors = members
            .filter(|(node, _)| !self.roster.gets_no_share(**node))
            .map(|(node, member)| {
                let demands = demands.filter(|_| self.takes_part(member, now));
                let measured = demands.and_then(|demands| demands.of(member.slot));
                measured.unwrap_or_else(|| self.ledger.envelope(*node, limit.id).rate)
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
        self.ledger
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
                let held = self.ledger.envelope(account_of(*fleet), *id);
                let taken = taken.entry(*id).or_default();
                let free = self.ledger.free(*id).saturating_sub(*taken);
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
    pub(in crate::leader) fn has_new_loans(&self, now: Nanos) -> bool {
        self.next_loans(now).iter().any(|(fleet, loans)| {
            let account = self.loans.accounts.get(&account_of(*fleet));
            account.and_then(|account| account.proposed()) != Some(loans)
        })
    }

    /// Books an offer for each region in the latest proposal, whose shares the ledger has already.
    pub(in crate::leader) fn propose_loans(&mut self, now: Nanos) {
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
            account.enter(account_of(fleet), &mut self.ledger, now);
        }
    }

    /// Frees the loans that have ended, and drops the empty accounts of removed regions.
    pub(in crate::leader) fn release_loans(&mut self, now: Nanos) {
        let regions = &self.loans.regions;
        self.loans.accounts.retain(|id, account| {
            account.enter(*id, &mut self.ledger, now);
            !account.longest().is_zero() || regions.keys().any(|fleet| account_of(*fleet) == *id)
        });
    }

    /// Adopts the loans in the register of an older leader, and returns the rest of it. `longest_lease` is that of
    /// `term`: a register with loans states their length instead.
    pub(in crate::leader) fn adopt_loans<'r>(
        &mut self,
        record: &'r Register,
        longest_lease: Duration,
        now: Nanos,
    ) -> Cow<'r, Register> {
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
                account.enter(held.node, &mut self.ledger, now);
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
    use weir_model::{
        Term, UnitsPerSecond,
        loans::{LeaderId, LentLimit},
        policy::Cost,
    };

    use super::*;

    const LIMIT: LimitId = LimitId(1);
    const ACCOUNT: NodeId = NodeId::from_u128(1);
    const LENGTH: Duration = Duration::from_secs(5);

    fn offer(generation: u64, rate: u64) -> Offer {
        let limit = LentLimit {
            id: LIMIT,
            cost: Cost::Packets,
            scale: Scale::default(),
        };
        let amount = Amount {
            rate: UnitsPerSecond(rate),
            ..Amount::ZERO
        };
        Offer {
            borrower: LeaderId {
                term: Term(1),
                node: ACCOUNT,
                since: Nanos::ZERO,
            },
            generation: Generation(generation),
            anchor: Nanos::ZERO,
            length: LENGTH,
            loans: Vec::from([Loan { limit, amount }]),
        }
    }

    fn entered(account: &mut LoanAccount, now: Nanos) -> u64 {
        let mut ledger = Ledger::default();
        account.enter(ACCOUNT, &mut ledger, now);
        ledger.envelope(ACCOUNT, LIMIT).rate.0
    }

    #[test]
    fn an_offer_counts_until_a_later_one_is_acknowledged_or_it_ends() {
        let mut account = LoanAccount::default();
        account.propose(offer(1, 9), Nanos::ZERO);
        account.commit();
        account.propose(offer(2, 4), Nanos::ZERO);
        account.acknowledge(Generation(2));
        assert_eq!(
            entered(&mut account, Nanos::ZERO),
            9,
            "the second offer has not left"
        );
        account.commit();
        account.acknowledge(Generation(2));
        assert_eq!(entered(&mut account, Nanos::ZERO + LENGTH), 4);
        assert_eq!(
            entered(&mut account, Nanos::ZERO + lease_expiry_wait_for(LENGTH)),
            0
        );
    }

    #[test]
    fn merged_offers_keep_their_maximum() {
        let mut account = LoanAccount::default();
        for generation in 1..=200 {
            account.propose(offer(generation, 1_000 - generation), Nanos::ZERO);
        }
        account.commit();
        assert_eq!(account.bookings.len(), MAX_BOOKINGS);
        account.acknowledge(Generation(100));
        assert_eq!(entered(&mut account, Nanos::ZERO), 999);
        account.acknowledge(Generation(200));
        assert_eq!(entered(&mut account, Nanos::ZERO), 800);
    }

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
