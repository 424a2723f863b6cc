//! Loans between regions: passes their messages to the leader, and records their length in `term`.

use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::{FleetId, Nanos, loans::LoanNews, regions::WorldRecord};

use super::{interface::Event, state::Member};
use crate::{record::TermRecord, rules::Mutation, timing::lease_expiry_wait_for};

/// The facts about loans that outlast a term.
#[derive(Debug, Default)]
pub(super) struct LoanFacts {
    /// The length of loans that the next term of this node has to record.
    pub(super) wanted_length: Duration,
    /// The fleets that the record declares powered off, each with the time at which this node first had such a record.
    powered_off: BTreeMap<FleetId, Nanos>,
}

impl Member {
    /// Calls [`Leader::set_regions`](crate::leader::Leader::set_regions) if this node leads. Repeat it before each tick.
    pub fn set_regions(&mut self, percents: &BTreeMap<FleetId, u32>, now: Nanos) {
        if let Some(leader) = &mut self.leader {
            leader.set_regions(percents, now);
        }
    }

    /// Handles the message of another region's leader. It is dropped unless this node leads.
    pub fn receive_loan_news(&mut self, from: FleetId, news: LoanNews, now: Nanos) {
        if let Some(leader) = &mut self.leader {
            leader.receive_loan_news(from, news, now);
        }
        self.perform_commands(now);
    }

    /// Returns the messages that are due for other regions. Call it after each input.
    pub fn take_loan_news(&mut self, now: Nanos) -> Vec<(FleetId, LoanNews)> {
        self.leader
            .as_mut()
            .map_or_else(Vec::new, |leader| leader.take_loan_news(now))
    }

    /// Returns the fleets that the record declares powered off, and whose loans have ended. Call it in each tick.
    ///
    /// No region waits for the confirmation of such a fleet. So its borrowers confirm a record only once its loans have
    /// ended. Otherwise another region takes its places while their hosts still spend them.
    pub fn lenders_that_ended(&mut self, record: &WorldRecord, now: Nanos) -> Vec<FleetId> {
        let loan = self.term.as_ref().map_or(Duration::ZERO, |term| term.loan);
        let has_no_loans = loan.is_zero() || self.config.rules.breaks(Mutation::LostLenderIgnored);
        let seen = &mut self.loans.powered_off;
        seen.retain(|fleet, _| record.powered_off.contains(fleet));
        let has_ended = |fleet: &FleetId| {
            let since = *seen.entry(*fleet).or_insert(now);
            has_no_loans || now - since >= lease_expiry_wait_for(loan)
        };
        record
            .powered_off
            .iter()
            .copied()
            .filter(has_ended)
            .collect()
    }

    /// Returns the longest time for which an entry of a lost register may hold (rule 7).
    pub(super) fn lease_or_loan(&self, record: &TermRecord) -> Duration {
        match self.config.rules.breaks(Mutation::LoanOutlastsAbstention) {
            true => record.lease,
            false => record.lease_or_loan(),
        }
    }

    /// Starts a new term if the leader needs longer loans than its term records (rule 28).
    pub(super) fn record_loan_length(&mut self, now: Nanos) {
        let is_free = !self.election.is_taking_over
            && now >= self.election.retry.until
            && self.connection.is_up
            && !self.data_loss.is_seen();
        let leader = self.leader.as_ref().filter(|_| is_free);
        if let Some(length) = leader.and_then(|leader| leader.unrecorded_loan(now)) {
            self.loans.wanted_length = length;
            self.log(Event::RecordingLoans(length));
            self.request_term(None, None, None);
        }
    }
}
