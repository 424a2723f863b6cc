//! Loans of packet limits between regions: the leader's messages. The two sides are in `lending` and `borrowing`.
//!
//! In each tick, and after a change of a loan, a leader sends every other region its demands, its latest offer and an acknowledgement. Each message
//! is a whole state, so any may be lost, late or repeated. A region that sends none keeps its fixed portion.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{
    FleetId, Nanos,
    loans::{LeaderId, LoanNews},
};

use super::{
    parts::{
        lent::{LoanAccount, account_of},
        loans::OtherRegion,
    },
    state::{Leader, MAX_MEMBERS_PLANNED_AT_ONCE},
};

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
        if !core::mem::take(&mut self.loans.has_news.0) {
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
            loans.enter(account, &mut self.book, now);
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

    const fn id(&self) -> LeaderId {
        LeaderId {
            term: self.term,
            node: self.node,
            since: self.loans.since.0,
        }
    }
}
