//! Loans of packet limits between regions: the leader's messages. The two sides are in `lending` and `borrowing`.
//!
//! In each tick, and after a change of a loan, a leader sends every other region its demands, its latest offer and an acknowledgement. Each message
//! is a whole state, so any may be lost, late or repeated. A region that sends none keeps its fixed portion.

pub(super) mod borrowing;
pub(super) mod lending;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Amount, FleetId, Limit, LimitId, Nanos, NodeId, Policy,
    loans::{LeaderId, LentLimit, LoanNews, MAX_LENT_LIMITS, RegionDemand, loan_length},
    policy::PartsPerMillion,
};

use super::state::{Leader, MAX_MEMBERS_PLANNED_AT_ONCE};
use crate::slots::Cached;
use borrowing::Borrowed;
use lending::{LoanAccount, account_of};

/// A region counts as silent after this part of a loan's length without news: one second by default.
const SILENCE_DIVISOR: u32 = 5;
/// A region gets no loans if its offers show no timestamp of this part of a loan's length.
const ECHO_DIVISOR: u32 = 2;

/// The latest news of another region.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Heard {
    pub(crate) leader: LeaderId,
    pub(crate) timestamp: Nanos,
    pub(crate) received_at: Nanos,
    /// The arrival of the first news of this leader, or of the first after a silence.
    since: Nanos,
    /// The length of loans between the two regions.
    pub(crate) length: Duration,
    demands: Vec<RegionDemand>,
}

impl Heard {
    fn is_recent(&self, now: Nanos) -> bool {
        now - self.received_at <= self.length / SILENCE_DIVISOR
    }

    /// Returns the region's rates of a limit, if it counts the same thing there.
    pub(crate) fn demand(&self, limit: LentLimit) -> Option<&RegionDemand> {
        let found = self
            .demands
            .binary_search_by_key(&limit.id, |one| one.limit.id);
        Some(&self.demands[found.ok()?]).filter(|one| one.limit.cost == limit.cost)
    }
}

/// Another region of the record.
#[derive(Clone, Debug, Hash)]
pub(crate) struct OtherRegion {
    /// Its portion in the record.
    pub(crate) percent: u32,
    heard: Option<Heard>,
    pub(crate) borrowed: Borrowed,
    /// The loans that it would get if the hosts here had made room for them.
    pub(crate) wanted: BTreeMap<LimitId, Amount>,
}

impl OtherRegion {
    pub(crate) const fn new(now: Nanos) -> Self {
        Self {
            percent: 0,
            heard: None,
            borrowed: Borrowed::new(now),
            wanted: BTreeMap::new(),
        }
    }

    /// Takes the timestamp and the demands of news, unless it has later ones. `lease` is this leader's.
    pub(crate) fn receive(&mut self, news: LoanNews, lease: Duration, now: Nanos) {
        let is_late = self
            .heard
            .as_ref()
            .is_some_and(|heard| match heard.leader == news.sender {
                true => news.timestamp <= heard.timestamp,
                false => news.sender.term < heard.leader.term && heard.is_recent(now),
            });
        if is_late {
            return;
        }
        let continued = self.recent(now).filter(|heard| heard.leader == news.sender);
        self.heard = Some(Heard {
            leader: news.sender,
            timestamp: news.timestamp,
            received_at: now,
            since: continued.map_or(now, |heard| heard.since),
            length: loan_length(lease.max(news.lease)),
            demands: news.demands,
        });
    }

    /// Returns the latest news, unless the region is silent.
    pub(crate) fn recent(&self, now: Nanos) -> Option<&Heard> {
        self.heard.as_ref().filter(|heard| heard.is_recent(now))
    }

    /// Returns the latest news, unless the link fails in either direction. Loans that do not arrive would be wasted.
    pub(crate) fn linked(&self, now: Nanos) -> Option<&Heard> {
        self.recent(now).filter(|heard| {
            let echoed = self.borrowed.anchor().unwrap_or_default();
            now - echoed.max(heard.since) <= heard.length / ECHO_DIVISOR
        })
    }
}

/// The state of all loans in a term.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Loans {
    /// The start of the term.
    pub(crate) since: Cached<Nanos>,
    /// The longest loan that `term` records. No longer one is offered or used.
    pub(crate) recorded: Duration,
    /// The other regions of the record, of which there are fewer than `MAX_REGIONS`.
    pub(crate) regions: BTreeMap<FleetId, OtherRegion>,
    /// The regions that have had offers, also from earlier leaders. A removed one stays until its loans have ended.
    pub(crate) accounts: BTreeMap<NodeId, LoanAccount>,
    /// The limits of the adopted register whose ledger has not fitted the budget since.
    pub(crate) adopted: BTreeSet<LimitId>,
    /// This region's rates in the latest tick, ordered by limit.
    pub(crate) demands: Vec<RegionDemand>,
    /// False until the first tick of the term has measured them. An offer before that would end all loans.
    pub(crate) has_demands: bool,
    /// True after a tick, and after a change for which another region waits, until the messages are taken.
    pub(crate) has_news: Cached<bool>,
    /// The borrowed part of the shares with `keep`, in the latest proposal.
    pub(crate) proposed_part: PartsPerMillion,
    /// The same in the latest commit.
    pub(crate) committed_part: PartsPerMillion,
}

impl Loans {
    pub(crate) const fn new(recorded: Duration, now: Nanos) -> Self {
        Self {
            since: Cached::new(now),
            recorded,
            regions: BTreeMap::new(),
            accounts: BTreeMap::new(),
            adopted: BTreeSet::new(),
            demands: Vec::new(),
            has_demands: false,
            has_news: Cached::new(false),
            proposed_part: PartsPerMillion(0),
            committed_part: PartsPerMillion(0),
        }
    }

    /// Records the commit of the latest proposal.
    pub(crate) fn commit(&mut self) {
        self.committed_part = self.proposed_part;
        for account in self.accounts.values_mut() {
            *self.has_news |= account.commit();
        }
        for region in self.regions.values_mut() {
            region.borrowed.commit();
        }
    }

    /// Returns the length of the longest loan of this region that may still run; zero if there is none.
    pub(crate) fn longest(&self) -> Duration {
        let lengths = self.accounts.values().map(LoanAccount::longest);
        lengths.max().unwrap_or_default()
    }
}

/// Returns the limits of a policy that regions lend to each other.
pub(crate) fn lendable(policy: &Policy) -> impl Iterator<Item = &Limit> {
    let limits = policy.limits.iter();
    let worldwide = limits.filter(|limit| limit.portion.is_some() && limit.is_leased());
    worldwide.take(MAX_LENT_LIMITS)
}

/// Returns the name of a limit in messages between regions.
pub(crate) const fn lent_limit(limit: &Limit) -> LentLimit {
    LentLimit {
        id: limit.id,
        cost: limit.cost,
        scale: limit.scale,
    }
}

impl Leader {
    /// Sets the other regions of the world, each with the per cent that the record gives it. The loans of a region
    /// that is left out no longer count.
    pub fn set_regions(&mut self, percents: &BTreeMap<FleetId, u32>, now: Nanos) {
        let regions = &mut self.loans.regions;
        regions.retain(|region, _| percents.contains_key(region));
        for (region, percent) in percents {
            regions
                .entry(*region)
                .or_insert_with(|| OtherRegion::new(now))
                .percent = *percent;
        }
    }

    /// Returns the message for each other region, if one is due: after a tick, or a change for which a region waits.
    /// There are none without a worldwide limit or a loan.
    pub fn take_loan_news(&mut self, now: Nanos) -> Vec<(FleetId, LoanNews)> {
        if !core::mem::take(&mut *self.loans.has_news) {
            return Vec::new();
        }
        // A lender moves its loans to the sender, so no earlier leader must be able to commit.
        let is_idle = self.loans.demands.is_empty() && self.loans.longest().is_zero();
        if is_idle || self.is_campaigning() {
            return Vec::new();
        }
        let news = self.loans.regions.iter().map(|(fleet, region)| {
            let account = self.loans.accounts.get(&account_of(*fleet));
            let news = LoanNews {
                sender: self.id(),
                timestamp: now,
                lease: self.timing.lease,
                demands: self.loans.demands.clone(),
                offer: account.and_then(LoanAccount::committed).cloned(),
                acknowledged: region.borrowed.acknowledged(),
            };
            (*fleet, news)
        });
        news.collect()
    }

    /// Handles the message of another region.
    pub fn receive_loan_news(&mut self, from: FleetId, mut news: LoanNews, now: Nanos) {
        let own = self.id();
        let Some(region) = self.loans.regions.get_mut(&from) else {
            return;
        };
        if let Some(mut offer) = news.offer.take().filter(|offer| offer.borrower == own) {
            offer.length = offer.length.min(self.loans.recorded);
            region.borrowed.receive(news.sender, offer, now);
        }
        let account = account_of(from);
        if let Some(offer) = news.acknowledged.filter(|offer| offer.lender == own)
            && let Some(loans) = self.loans.accounts.get_mut(&account)
        {
            loans.acknowledge(offer.generation);
            loans.enter(account, &mut self.ledger, now);
        }
        region.receive(news, self.timing.lease, now);
        // A loan moves in several steps, each of which would otherwise wait for a tick.
        let is_small = self.roster.members.len() <= MAX_MEMBERS_PLANNED_AT_ONCE;
        if is_small && !self.period.is_long() && !self.loans.recorded.is_zero() {
            self.choose_loans(now);
            self.advance(now);
        }
    }

    /// Returns true if a loan to or from another region has changed since the latest proposal.
    pub(super) fn has_unproposed_loans(&self, now: Nanos) -> bool {
        let mut regions = self.loans.regions.values();
        let is_due = |region: &OtherRegion| {
            region.borrowed.has_unproposed_change()
                || region.borrowed.awaits_fitting_register() && self.fits_loans(now)
        };
        regions.any(is_due) || self.has_new_loans(now)
    }

    /// Returns the length of loans that a new term has to record, before this region can lend to or borrow from one
    /// that has sent its demands. Voters abstain for that long after a restart.
    pub fn unrecorded_loan(&self, now: Nanos) -> Option<Duration> {
        let regions = self.loans.regions.values();
        let lengths = regions.filter_map(|region| Some(region.recent(now)?.length));
        let is_due = |length: &Duration| {
            *length > self.loans.recorded
                && !self.loans.demands.is_empty()
                && self.is_committing(now)
                && self.has_recorded_policy()
                // A new term would begin the wait for the gates' leases again.
                && !self.partitions.awaits_earlier_leases(self.timing, now)
        };
        lengths.max().filter(is_due)
    }

    /// Brings the ledger up to date before a plan: loans that have ended, and the budgets with the loans that last.
    pub(super) fn follow_loans(&mut self, now: Nanos) {
        self.release_loans(now);
        if !self.loans.recorded.is_zero() {
            self.count_borrowed(now);
            self.acknowledge_offers(now);
        }
    }

    fn id(&self) -> LeaderId {
        LeaderId {
            term: self.term,
            node: self.node,
            since: *self.loans.since,
        }
    }
}
