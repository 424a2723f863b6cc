//! The borrower's side of a loan.
//!
//! - **Inside** (29): a loan counts only while it lasts for W or more. Every plan fits the portion and the loans that
//!   count, so each host's lease ends before the loans behind it. No share grows while the ledger exceeds them. Floors do
//!   not end, so they have to fit the portion.
//! - **Shrink before return** (30): an offer is acknowledged only when the ledger and a committed register fit the budget
//!   with it. A new leader begins without loans, and its ledger has all that the hosts hold of its predecessor's.

use core::time::Duration;

use weir_model::{
    Amount, Limit, LimitId, Nanos, NodeId, Units, UnitsPerSecond,
    loans::{LeaderId, Offer, OfferId},
    policy::PartsPerMillion,
    regions::Places,
};

use super::lendable;
use crate::{
    allocation::AllocationInput, leader::state::Leader, rules::Mutation,
    timing::lease_expiry_wait_for,
};

/// A time service may slow the borrower's clock by a tenth. So the age of a loan counts with this part more.
const SLOW_CLOCK_DIVISOR: u32 = 7;

#[derive(Clone, Debug, Hash)]
struct Received {
    lender: LeaderId,
    offer: Offer,
    at: Nanos,
}

/// The latest offer of one region.
///
/// Invariant: an offer replaces only offers that were made before it.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Borrowed {
    /// The time since which the region is in the record. An offer with an earlier timestamp may have been returned.
    since: Nanos,
    latest: Option<Received>,
    /// The latest offer at the time of this leader's latest proposal.
    proposed: Option<OfferId>,
    /// The same for its latest proposal whose register fitted the budget. A successor may give each host what the
    /// register has for it, also if the host has shrunk since.
    fitted: Option<OfferId>,
    /// The value of `fitted` at its latest commit, which shows that no later term had begun when the offer was made. Otherwise a
    /// deposed leader would return the loans of its successor.
    committed: Option<OfferId>,
    acknowledged: Option<OfferId>,
    /// The latest offer with other loans than the one before it, until it is acknowledged. Its lender waits for that.
    changed: Option<OfferId>,
}

impl Borrowed {
    pub(crate) const fn new(now: Nanos) -> Self {
        Self {
            since: now,
            latest: None,
            proposed: None,
            fitted: None,
            committed: None,
            acknowledged: None,
            changed: None,
        }
    }

    /// Takes an offer, unless it may be older than the latest one.
    pub(crate) fn receive(&mut self, lender: LeaderId, offer: Offer, now: Nanos) {
        let is_later = self
            .latest
            .as_ref()
            .is_none_or(|latest| match latest.lender == lender {
                true => offer.generation > latest.offer.generation,
                // Terms can go back when ZooKeeper loses data. This clock does not.
                false => offer.anchor > latest.at,
            });
        if is_later && (self.since..=now).contains(&offer.anchor) {
            let before = self.latest.as_ref();
            if before
                .is_none_or(|before| before.lender != lender || before.offer.loans != offer.loans)
            {
                self.changed = Some(OfferId {
                    lender,
                    generation: offer.generation,
                });
            }
            self.latest = Some(Received {
                lender,
                offer,
                at: now,
            });
        }
    }

    /// Returns the timestamp in the latest offer, which shows that the link has worked in both directions since.
    pub(crate) fn anchor(&self) -> Option<Nanos> {
        Some(self.latest.as_ref()?.offer.anchor)
    }

    /// Returns the loan of a limit, in its units, if it lasts until `wait` after `now`.
    pub(crate) fn lasting(&self, limit: &Limit, wait: Duration, now: Nanos) -> Option<Amount> {
        let offer = &self.latest.as_ref()?.offer;
        let found = offer
            .loans
            .binary_search_by_key(&limit.id, |loan| loan.limit.id);
        let loan = offer.loans[found.ok()?];
        let age = now - offer.anchor;
        let lasts = age + age / SLOW_CLOCK_DIVISOR + wait <= offer.length;
        (lasts && loan.limit.cost == limit.cost)
            .then(|| loan.amount.rescaled_down(loan.limit.scale, limit.scale))
    }

    /// Records a proposal of this leader. `fits` is true if its register fits the budget.
    pub(crate) fn propose(&mut self, fits: bool) {
        self.proposed = self.latest.as_ref().map(|latest| OfferId {
            lender: latest.lender,
            generation: latest.offer.generation,
        });
        if fits {
            self.fitted = self.proposed;
        }
    }

    /// Records the commit of that proposal.
    pub(crate) const fn commit(&mut self) {
        self.committed = self.fitted;
    }

    /// Returns true if [`Self::acknowledge`] would change anything.
    pub(crate) fn is_unacknowledged(&self) -> bool {
        self.acknowledged != self.committed
    }

    /// Returns true if other loans have arrived since this leader's latest proposal.
    pub(crate) fn has_unproposed_change(&self) -> bool {
        self.changed
            .is_some_and(|changed| !covers(self.proposed, changed))
    }

    /// Returns true if a lender waits for a proposal whose register fits the budget.
    pub(crate) fn awaits_fitting_register(&self) -> bool {
        self.changed
            .is_some_and(|changed| !covers(self.fitted, changed))
    }

    /// Records that the ledger needs no offer before the latest one. Returns true if the lender waits for that.
    pub(crate) fn acknowledge(&mut self) -> bool {
        self.acknowledged = self.committed;
        self.changed
            .take_if(|changed| covers(self.committed, *changed))
            .is_some()
    }

    /// Returns the offer to acknowledge.
    pub(crate) const fn acknowledged(&self) -> Option<OfferId> {
        self.acknowledged
    }
}

/// Returns true if `offer` is `other`, or a later one of the same leader.
fn covers(offer: Option<OfferId>, other: OfferId) -> bool {
    offer.is_some_and(|offer| offer.lender == other.lender && offer.generation >= other.generation)
}

const MILLION: u32 = 1_000_000;

impl Leader {
    /// Returns the part of a limit's budget that other regions have lent to this one.
    pub fn borrowed(&self, limit: LimitId) -> Amount {
        let own = self.policies.active.limit(limit);
        own.map_or(Amount::ZERO, |own| self.borrowed_of(own))
    }

    /// Returns [`Self::borrowed`] for each limit that regions lend.
    pub fn all_borrowed(&self) -> impl Iterator<Item = (LimitId, Amount)> {
        lendable(&self.policies.active).map(|limit| (limit.id, self.borrowed_of(limit)))
    }

    /// Returns [`Self::over_budget`] without the limits whose hosts only shrink to a smaller loan, which its lender
    /// still has booked.
    pub fn over_budget_beyond_loans(&self, now: Nanos) -> impl Iterator<Item = LimitId> {
        let may_be_loan = !self.loans.recorded.is_zero() && !self.has_earlier_lease(now);
        let is_loan = |limit: &Limit| {
            limit.portion.is_some() && self.outlasting_leases(limit.id).fits(limit.budget)
        };
        self.over_budget().filter(move |limit| {
            !(may_be_loan && self.policies.active.limit(*limit).is_some_and(is_loan))
        })
    }

    /// Returns true if a member may have a lease under an earlier policy, which may have had other worldwide limits.
    fn has_earlier_lease(&self, now: Nanos) -> bool {
        self.pending().any(|node| self.ledger.lease_end(node) > now)
    }

    pub(in crate::leader) fn borrowed_of(&self, limit: &Limit) -> Amount {
        match limit.portion {
            Some(_) => self.ledger.budget(limit.id).saturating_sub(limit.budget),
            None => Amount::ZERO,
        }
    }

    /// Sets the budget of each worldwide limit to the portion and the loans that count now.
    pub(in crate::leader) fn count_borrowed(&mut self, now: Nanos) {
        let wait = match self.rules.breaks(Mutation::LeaseOutlastsLoan) {
            true => Duration::ZERO,
            false => lease_expiry_wait_for(self.longest_lease(now)),
        };
        let mut is_lowered = false;
        for limit in lendable(&self.policies.active) {
            let budget = limit
                .budget
                .saturating_add(self.lasting_loans(limit, wait, now));
            is_lowered |= !self.ledger.budget(limit.id).fits(budget);
            self.ledger.set_budget(limit.id, budget);
        }
        (self.loans.adopted).retain(|limit| self.ledger.is_over_budget(*limit));
        // A plan in parts could leave the limit out, and renew its shares.
        self.planner.cache.is_outdated |= is_lowered && self.is_planned_in_parts();
    }

    /// Returns the amount by which the ledger exceeds the budget of a limit that may have rested on loans.
    fn excess(&self, limit: &Limit) -> Amount {
        if self.loans.recorded.is_zero() || limit.portion.is_none() {
            return Amount::ZERO;
        }
        (self.ledger.total(limit.id)).saturating_sub(self.ledger.budget(limit.id))
    }

    /// Returns the amount that a plan has to leave for larger floors of earlier policies, which hosts may still spend.
    /// The ledger leaves it by itself while it fits the budget.
    pub(in crate::leader) fn room_for_former_floors(
        &self,
        limit: &Limit,
        inputs: &[AllocationInput<'_>],
    ) -> Amount {
        if self.excess(limit) == Amount::ZERO {
            return Amount::ZERO;
        }
        let floors = inputs.iter().map(|input| input.holding.floor);
        floors.map(|floor| floor.saturating_sub(limit.floor)).sum()
    }

    /// Keeps every share from growing while the ledger exceeds the budget, since a host that misses the proposal still
    /// spends its share of an earlier one. A register has only upper bounds for those, so a new leader allows only floors,
    /// or with `keep` the `reported` shares.
    /// Targets are at least the policy's floor, even if that exceeds the budget, so such a target is cut to the reserved floor.
    /// Rate and burst count separately.
    pub(in crate::leader) fn stop_growth(
        &self,
        limit: &Limit,
        inputs: &[AllocationInput<'_>],
        reported: impl Iterator<Item = Amount>,
        targets: &mut [Amount],
    ) {
        let excess = self.excess(limit);
        if excess == Amount::ZERO {
            return;
        }
        let is_adopted = self.loans.adopted.contains(&limit.id);
        for ((input, reported), target) in inputs.iter().zip(reported).zip(targets) {
            // A floor that the policy has raised is growth too, until it is reserved.
            let floor = input.floor(limit);
            let most = match is_adopted {
                true if limit.is_kept() => floor.max(input.holding.latest.amount.min(reported)),
                true => floor,
                false => floor.max(input.holding.latest.amount),
            };
            if excess.rate.0 > 0 {
                let is_floor = target.rate <= limit.floor.rate;
                target.rate = (target.rate).min(if is_floor { floor.rate } else { most.rate });
            }
            if excess.burst.0 > 0 {
                let is_floor = target.burst <= limit.floor.burst;
                target.burst = (target.burst).min(if is_floor { floor.burst } else { most.burst });
            }
        }
    }

    /// Returns the sum of the loans of a limit that last for `wait`. Each is cut to the portion of its lender.
    fn lasting_loans(&self, limit: &Limit, wait: Duration, now: Nanos) -> Amount {
        // Loans must not hide that a lowered portion does not hold yet (rule 11).
        let is_sound = self.outlasting_leases(limit.id).fits(limit.budget);
        let Some(portion) = limit.portion.filter(|_| is_sound) else {
            return Amount::ZERO;
        };
        let loans = self.loans.regions.values().filter_map(|region| {
            let part =
                PartsPerMillion(region.percent.min(Places::COUNT) * (MILLION / Places::COUNT));
            let loan = region.borrowed.lasting(limit, wait, now)?;
            Some(loan.min(part_of(portion.whole, part)))
        });
        loans
            .sum::<Amount>()
            .min(portion.whole.saturating_sub(limit.budget))
    }

    /// Returns the amounts of a limit that can outlast the leases of the hosts: their floors, and this region's loans.
    pub(in crate::leader) fn outlasting_leases(&self, limit: LimitId) -> Amount {
        self.ledger
            .total_floors(limit)
            .saturating_add(self.lent(limit))
    }

    /// Returns true if the portions have room for the floors of a node, without any loan. No larger rate or burst is
    /// reserved while the ledger exceeds the budget in it, for the reason of [`Self::stop_growth`].
    pub(in crate::leader) fn portions_have_room(
        &self,
        node: NodeId,
        floor_of: impl Fn(&Limit) -> Amount,
    ) -> bool {
        let has_room = |limit: &Limit| {
            let more = floor_of(limit).saturating_sub(self.ledger.floor(node, limit.id));
            let excess = self.excess(limit);
            let room = (limit.budget).saturating_sub(self.outlasting_leases(limit.id));
            more.fits(room)
                && (more.rate.0 == 0 || excess.rate.0 == 0)
                && (more.burst.0 == 0 || excess.burst.0 == 0)
        };
        self.loans.recorded.is_zero() || lendable(&self.policies.active).all(has_room)
    }

    /// Acknowledges the offers that arrived before the latest commit, if the hosts need no earlier ones.
    pub(in crate::leader) fn acknowledge_offers(&mut self, now: Nanos) {
        let mut regions = self.loans.regions.values();
        let is_due = regions.any(|region| region.borrowed.is_unacknowledged());
        if is_due && self.fits_loans(now) {
            for region in self.loans.regions.values_mut() {
                *self.loans.has_news |= region.borrowed.acknowledge();
            }
        }
    }

    /// Returns true if no lease needs more than the portion and the loans that count.
    pub(in crate::leader) fn fits_loans(&self, now: Nanos) -> bool {
        let is_exceeded = |limit: LimitId| {
            let known = self.policies.active.limit(limit);
            known.is_some_and(|known| known.portion.is_some()) && self.ledger.is_leased(limit)
        };
        !self.has_earlier_lease(now) && !self.ledger.over_budget().any(is_exceeded)
            || self.rules.breaks(Mutation::ReturnBeforeShrink)
    }

    /// Records a proposal, whose shares fit the present budgets.
    pub(in crate::leader) fn propose_borrowed(&mut self, now: Nanos) {
        let fits = !self.loans.regions.is_empty() && self.fits_loans(now);
        for region in self.loans.regions.values_mut() {
            region.borrowed.propose(fits);
            if self.rules.breaks(Mutation::ReturnByDeposed) {
                region.borrowed.commit();
            }
        }
        if self.loans.recorded.is_zero() {
            return;
        }
        let kept = lendable(&self.policies.active).filter(|limit| limit.is_kept());
        let parts = kept.map(|limit| {
            let borrowed = self.borrowed_of(limit);
            let of_rate = borrowed_part(borrowed.rate.0, limit.budget.rate.0);
            of_rate.max(borrowed_part(borrowed.burst.0, limit.budget.burst.0))
        });
        self.loans.proposed_part = parts.max().unwrap_or(PartsPerMillion(0));
    }
}

fn part_of(amount: Amount, part: PartsPerMillion) -> Amount {
    Amount {
        rate: UnitsPerSecond(part.of(amount.rate.0)),
        burst: Units(part.of(amount.burst.0)),
    }
}

/// Returns the part of their sum that is borrowed, rounded up.
fn borrowed_part(borrowed: u64, own: u64) -> PartsPerMillion {
    let sum = u128::from(borrowed) + u128::from(own);
    let part = (u128::from(borrowed) * u128::from(MILLION)).div_ceil(sum.max(1));
    PartsPerMillion(u32::try_from(part).unwrap_or(MILLION))
}
