//! A region's part in loans of packet limits: the work of its daemons, and the offers that its own oracle allows for.

use weir_coord_core::regions::RegionState;
use weir_model::{Amount, FleetId, Nanos, loans::LoanNews};

use super::World;
use crate::{limit::FINEST, settings::TIMING};

/// An offer that has reached the region.
#[derive(Debug)]
struct Arrived {
    lender: FleetId,
    /// The true time by which it has ended.
    end: Nanos,
    /// The loan of each limit, in the finest units.
    amounts: Vec<Amount>,
}

/// The loans of one region.
#[derive(Debug)]
pub(crate) struct PacketLoans {
    /// Each host's copy of the region's state.
    copies: Vec<RegionState>,
    /// The messages that leaders have sent since the last step, each with its receiver.
    pub(crate) outbox: Vec<(FleetId, LoanNews)>,
    arrived: Vec<Arrived>,
    /// For each limit, the sum of the largest running offer of each lender. Empty before the first loan.
    offered: Vec<Amount>,
}

impl PacketLoans {
    pub(super) fn new(state: &RegionState, hosts: usize) -> Self {
        Self {
            copies: vec![state.clone(); hosts],
            outbox: Vec::new(),
            arrived: Vec::new(),
            offered: Vec::new(),
        }
    }
}

impl World {
    /// Passes a host's copy of the record to its member. Returns true if the loans of all fleets that `stored` declares
    /// powered off have ended.
    pub(super) fn follow_partners(
        &mut self,
        host: usize,
        loans: &mut PacketLoans,
        stored: &RegionState,
        is_current: bool,
    ) -> bool {
        let copy = &mut loans.copies[host];
        if is_current && copy.record().position() != stored.record().position() {
            copy.clone_from(stored);
        }
        let now = self.steady(host);
        self.daemon(host).is_some_and(|daemon| {
            daemon.member.set_regions(&copy.partners(), now);
            let ended = daemon.member.lenders_that_ended(copy.record(), now);
            stored
                .record()
                .powered_off
                .iter()
                .all(|fleet| ended.contains(fleet))
        })
    }

    /// Sends the messages of a leader that are due. Deposed leaders do it too.
    pub(super) fn send_loan_news(&mut self, host: usize) {
        let now = self.steady(host);
        if let Some((region, daemon)) = self.region.as_mut().zip(self.hosts[host].daemon.as_mut()) {
            region
                .loans
                .outbox
                .extend(daemon.member.take_loan_news(now));
        }
    }

    /// Passes the message of another region to each running daemon that leads.
    pub(crate) fn receive_loan_news(&mut self, from: FleetId, news: &LoanNews) {
        if let Some(offer) = news.offer.as_ref().filter(|offer| !offer.loans.is_empty()) {
            let amounts = self.policy.limits.iter().map(|limit| {
                let loan = offer.loans.iter().find(|loan| loan.limit.id == limit.id);
                loan.map_or(Amount::ZERO, |loan| {
                    loan.amount.rescaled_up(loan.limit.scale, FINEST)
                })
            });
            let arrived = Arrived {
                lender: from,
                end: self.now + offer.length,
                amounts: amounts.collect(),
            };
            let known = &mut self.region_mut().loans.arrived;
            known.retain(|one| one.lender != from || one.amounts != arrived.amounts);
            known.push(arrived);
            self.sum_offers();
        }
        for host in 0..self.hosts.len() {
            if self.leads(host) && !self.is_paused(host) {
                self.drive(host, |daemon, now| {
                    daemon.member.receive_loan_news(from, news.clone(), now)
                });
            }
        }
    }

    /// Drops the offers that have ended.
    pub(super) fn end_offers(&mut self) {
        let now = self.now;
        let region = self.region.as_mut();
        let has_ended = region.is_some_and(|region| {
            region
                .loans
                .arrived
                .extract_if(.., |one| one.end <= now)
                .count()
                > 0
        });
        if has_ended {
            self.sum_offers();
        }
    }

    fn sum_offers(&mut self) {
        let Some(region) = &mut self.region else {
            return;
        };
        let loans = &mut region.loans;
        loans.arrived.sort_by_key(|one| one.lender);
        loans.offered.resize(self.policy.limits.len(), Amount::ZERO);
        for (number, offered) in loans.offered.iter_mut().enumerate() {
            let of_lenders = loans
                .arrived
                .chunk_by(|one, other| one.lender == other.lender);
            let largest = |offers: &[Arrived]| {
                offers
                    .iter()
                    .map(|one| one.amounts[number])
                    .fold(Amount::ZERO, Amount::max)
            };
            let after: Amount = of_lenders.map(largest).sum();
            // The receiver behind this region alone has a smaller bucket from now on. That behind all regions has not.
            let returned = FINEST.tokens(offered.saturating_sub(after).burst);
            let bucket = &mut self.oracle.receivers[number].bucket;
            bucket.level = (bucket.level - returned).max(0.0);
            *offered = after;
        }
    }

    /// Returns the amount by which running offers let the fleet exceed its portion of a limit, in the finest units.
    pub(crate) fn offered(&self, number: usize) -> Amount {
        let offered = self
            .region
            .as_ref()
            .and_then(|region| region.loans.offered.get(number));
        offered.copied().unwrap_or_default()
    }

    /// Returns true if the ledger of the term that has `begun` may still have shares of loans that have ended. An adopted
    /// register counts for W, and a leader frees ended leases only when it plans. It also `lists_ended_lease` of a host
    /// that reports, but acknowledges nothing.
    pub(super) fn may_list_ended_loans(
        &self,
        begun: Option<Nanos>,
        lists_ended_lease: bool,
    ) -> bool {
        let has_borrowed = self
            .region
            .as_ref()
            .is_some_and(|region| !region.loans.offered.is_empty());
        let last_commit = self.oracle.figures.last_commit;
        let is_adopted = begun
            .is_some_and(|begun| last_commit - begun <= TIMING.lease_expiry_wait() + TIMING.tick);
        let has_no_plan = self.now - last_commit > TIMING.renewal_period() + TIMING.tick;
        has_borrowed && (is_adopted || has_no_plan || lists_ended_lease)
    }
}
