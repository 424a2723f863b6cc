//! The check of a key whose quota was lowered (rule 32).
//!
//! A region that has used more than its new part is in debt, and the tokens of the others are too many by that amount. So
//! an owner asks all regions for their tokens, and has the debtors borrow what they lack. Without debts the key is an
//! ordinary one again.

use alloc::vec::Vec;
use core::time::Duration;

use super::{
    holding::Holding,
    neighbours::{Neighbour, Neighbours},
    planning::MAX_ESTIMATE_AGE,
};
use crate::loan_role::{Notice, RegionId};

/// Maximum number of rounds that the requests of one [`ROUND_PERIOD`] start. Without a further one, a request is undecided.
const MAX_ROUNDS: u8 = 4;
/// The period of [`MAX_ROUNDS`], and the pause before a new check of debts that no region can pay.
const ROUND_PERIOD: Duration = Duration::from_secs(1);

/// The reply of one region.
#[derive(Clone, Copy, Debug)]
struct Statement {
    region: RegionId,
    /// Its tokens, and the time of the reply. A debt is negative.
    tokens: i64,
    at: Duration,
}

/// The result of a check for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// No debt stands in its way.
    Clear,
    /// All regions together have only these tokens, which are too few.
    Short(i64),
    /// The running round may decide it.
    Pending,
    /// A region has not stated its tokens, or a debt is not paid.
    Undecided,
    /// The regions that have stated their tokens have too few, and another may have some.
    Doubtful,
}

/// The tokens of all regions under one quota. Only replies count, since an estimate may lack a debt.
#[derive(Debug, Default)]
pub(crate) struct Check {
    /// The quota, and the tenure of the owner that asks.
    subject: Option<(u32, u64)>,
    statements: Vec<Statement>,
    /// The numbers of the open calls.
    calls: Vec<u64>,
    is_running: bool,
    /// The tokens of all regions at the end of the last round, and that time.
    total: Option<(i64, Duration)>,
    rounds_left: u8,
    refill_at: Duration,
}

impl Check {
    /// Prepares the check for a request. The replies for another quota, or to an earlier owner, no longer count.
    pub(crate) fn begin(&mut self, quota: u32, tenure: u64, now: Duration) {
        if !self.is_for(quota, tenure) {
            self.restart(Some((quota, tenure)));
        }
        if now >= self.refill_at {
            (self.rounds_left, self.refill_at) = (MAX_ROUNDS, now + ROUND_PERIOD);
        }
    }

    pub(crate) fn is_for(&self, quota: u32, tenure: u64) -> bool {
        self.subject == Some((quota, tenure))
    }

    /// Records that some region counts the key under this quota, which may make new debts under a smaller one.
    pub(crate) fn note_use(&mut self, quota: u32) {
        if self.subject.is_some_and(|(own, _)| own < quota) {
            self.restart(None);
        }
    }

    fn restart(&mut self, subject: Option<(u32, u64)>) {
        *self = Self {
            subject,
            rounds_left: self.rounds_left,
            refill_at: self.refill_at,
            ..Self::default()
        };
    }

    pub(crate) fn note_call(&mut self, call: u64) {
        self.calls.push(call);
    }

    /// Records the end of a call, and the tokens that its reply has stated.
    pub(crate) fn note_reply(
        &mut self,
        (region, call): (RegionId, u64),
        tokens: Option<i64>,
        at: Duration,
    ) {
        let Some(index) = self.calls.iter().position(|&open| open == call) else {
            return;
        };
        self.calls.swap_remove(index);
        if let Some(tokens) = tokens {
            // A malformed number must not overflow the sums.
            let tokens = tokens.clamp(-i64::from(u32::MAX), u32::MAX.into());
            self.statements.retain(|old| old.region != region);
            self.statements.push(Statement { region, tokens, at });
        }
    }

    fn statement(&self, neighbour: &Neighbour) -> Option<&Statement> {
        (self.statements.iter()).find(|one| one.region == neighbour.region.id)
    }

    /// Returns the tokens that a region has stated, or 0.
    fn tokens_of(&self, neighbour: &Neighbour) -> i64 {
        self.statement(neighbour).map_or(0, |one| one.tokens)
    }

    /// Returns true unless a region has replied since its link last began to work. Its notices may have been lost before.
    fn lacks(&self, neighbour: &Neighbour) -> bool {
        (self.statement(neighbour)).is_none_or(|one| one.at < neighbour.reachable_since)
    }

    /// Returns the sum of the debts of other regions.
    fn debts(&self, neighbours: &Neighbours) -> i64 {
        let debts = neighbours.iter().map(|one| -self.tokens_of(one).min(0));
        debts.sum()
    }

    /// Ends the running round, once all have replied and this region no longer waits for loans that pay its debt.
    pub(crate) fn end_round(
        &mut self,
        (own, incoming): (i64, i64),
        neighbours: &Neighbours,
        now: Duration,
    ) {
        if self.is_running && self.calls.is_empty() && (own >= 0 || incoming == 0) {
            let others = neighbours.iter().map(|one| self.tokens_of(one));
            self.total = Some((
                others.fold(own.saturating_add(incoming), i64::saturating_add),
                now,
            ));
            self.is_running = false;
        }
    }

    /// Begins a round if one is due, and returns its notices for those of the regions that are `available`.
    pub(crate) fn next_round(
        &mut self,
        own: i64,
        (neighbours, available): (&Neighbours, &[&Neighbour]),
        now: Duration,
    ) -> Option<Vec<(RegionId, Notice)>> {
        if self.is_running || self.rounds_left == 0 || available.is_empty() {
            return None;
        }
        let tokens = || available.iter().map(|one| self.tokens_of(one)).chain([own]);
        let can_pay = tokens().any(i64::is_negative) && tokens().any(i64::is_positive);
        let is_old = self.total.is_none_or(|(_, at)| at + ROUND_PERIOD <= now);
        let has_debts = own < 0 || self.debts(neighbours) > 0;
        if !(can_pay || has_debts && is_old || available.iter().any(|one| self.lacks(one))) {
            return None;
        }
        let notices = available
            .iter()
            .map(|one| match can_pay && self.tokens_of(one) < 0 {
                true => (one.region.id, Notice::Collection),
                false => (one.region.id, Notice::Check),
            });
        let notices = notices.collect();
        self.rounds_left -= 1;
        self.is_running = true;
        Some(notices)
    }

    /// Returns a region for which an undecided request has waited in vain: one without a statement, or else a debtor.
    pub(crate) fn missed_region(&self, neighbours: &Neighbours) -> Option<RegionId> {
        let silent = neighbours.iter().find(|one| self.lacks(one));
        let missed = silent.or_else(|| neighbours.iter().find(|one| self.tokens_of(one) < 0));
        missed.map(|one| one.region.id)
    }

    /// Judges a request that needs some tokens. A region that is cut off delays none.
    pub(crate) fn judge(
        &self,
        need: i64,
        holding: &Holding,
        neighbours: &Neighbours,
        now: Duration,
    ) -> Finding {
        let lacking = || neighbours.iter().filter(|one| self.lacks(one));
        let is_complete = lacking().all(|one| one.is_cut_off(now));
        let debts = self.debts(neighbours);
        let has_debts = debts > 0 || holding.tokens < 0;
        if is_complete && (!has_debts || holding.tokens.saturating_sub(debts) >= need) {
            return Finding::Clear;
        }
        let recent = self.total.filter(|&(_, at)| now <= at + MAX_ESTIMATE_AGE);
        match recent.filter(|&(total, _)| has_debts && total < need) {
            Some((total, _)) if lacking().next().is_none() => Finding::Short(total),
            _ if self.is_running => Finding::Pending,
            Some(_) => Finding::Doubtful,
            None => Finding::Undecided,
        }
    }
}
