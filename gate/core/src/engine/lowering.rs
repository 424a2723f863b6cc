//! The owner of a worldwide quota that may be lowered within its window: it tells other regions the largest quota under
//! which it counts a key (rule 31), and checks their tokens before it admits the key under a smaller one (rule 32).

use alloc::vec::Vec;

use super::{borrowing::has_time, charging::Local, state::Engine};
use crate::{
    calls::Purpose,
    deciding,
    fleet::EngineState,
    limit::{Charge, Limit, Outcome, Remote, Verdict},
    loan_role::Notice,
    peer::Pending,
    regions::{Ceilings, Finding, Holding, OpenCall, Raised, Subject, ceilings},
    rules::Mutation,
    time::Time,
};

impl Engine {
    /// Prepares the decision about a request. Returns a decision if a lowered quota refuses it, or makes it wait.
    pub(super) fn guard_quota(
        &mut self,
        id: u64,
        pending: Pending,
        holding: &Holding,
        now: Time,
    ) -> Option<Local> {
        let charge = &pending.ask.charge;
        // The keys of a shadow limit must take no room from others, and its requests never wait.
        if !matches!(charge.limit, Limit::Quota { .. }) || charge.is_shadow {
            return None;
        }
        let ceilings = Ceilings::read(holding, &self.counts);
        if ceilings.exceed(holding)
            && charge.hits >= 0
            && !pending.is_foreign()
            && let Some(decided) = self.check_lowered(id, pending, holding, now)
        {
            return Some(decided);
        }
        if charge.hits > 0 {
            self.announce(ceilings.subject(holding), holding, now);
        }
        None
    }

    /// Rule 31, *ceilings*: lets all regions know that a key is counted under the quota of this charge.
    fn announce(&mut self, subject: Charge, holding: &Holding, now: Time) {
        self.note_use(holding);
        let tenure = self.tenure(holding);
        if self.regions.notices.add(subject, holding, tenure, now) {
            self.raise_ceiling(subject, holding, None, now);
            self.send_notices(now);
        }
    }

    fn note_use(&mut self, holding: &Holding) {
        if !self.breaks(Mutation::CheckOutlastsRaise)
            && let Some(account) = self.regions.accounts.find(holding)
        {
            account.check.note_use(holding.whole.limit.size());
        }
    }

    /// Sends the queued notices to the regions that can take them.
    pub(super) fn send_notices(&mut self, now: Time) {
        if self.breaks(Mutation::CeilingUnannounced) {
            return;
        }
        let regions = &mut self.regions;
        for region in Vec::from_iter(regions.neighbours.iter().map(|one| one.region.id)) {
            while regions.neighbours.takes_notices(region, now.monotonic)
                && let Some((charge, demand)) = regions.notices.next(region, now)
            {
                let open = OpenCall {
                    sent_at: now.monotonic,
                    subject: Subject::Notice(charge, demand),
                };
                let purpose = Purpose::Ask(charge, demand);
                (regions.neighbours).call(region, purpose, Some(open), &mut self.links);
            }
        }
    }

    /// Raises the ceiling of a charge. For a strict limit, `reply` is held until the disks have that; it is returned
    /// otherwise.
    fn raise_ceiling(
        &mut self,
        subject: Charge,
        holding: &Holding,
        reply: Option<(u64, Pending, Outcome)>,
        now: Time,
    ) -> Option<Outcome> {
        let key = ceilings::key_of(subject);
        let (table, _) = self.counts.with_twins(&subject);
        match (
            ceilings::raise(table, key, holding, now),
            self.ownership.fleet_mut(),
        ) {
            (Raised::NoRoom, _) => return Some(Outcome::unavailable(subject)),
            (Raised::Now, Some(fleet)) if subject.is_strict => {
                let parts = EngineState::new(&mut self.counts, &mut self.links, now);
                return fleet.store_strict(key, reply, parts);
            }
            (Raised::Now, _) => self.note_change(key, now),
            (Raised::Already, _) => {}
        }
        reply.map(|(.., outcome)| outcome)
    }

    /// Handles the notice of another region, and replies with this region's tokens.
    pub(super) fn receive_notice(
        &mut self,
        (id, pending): (u64, Pending),
        notice: Notice,
        holding: &Holding,
        now: Time,
    ) -> Local {
        let mut subject = holding.whole;
        if pending.ask.charge.hits != 0 || !matches!(subject.limit, Limit::Quota { .. }) {
            return Local::unavailable(pending.ask.charge);
        }
        if notice == Notice::Ceiling {
            self.note_use(holding);
        } else {
            // The ceiling of its own makes this region announce each later use of the key under a larger quota.
            subject = subject.apart_from_family();
            self.regions.notices.uncover(subject);
        }
        if notice == Notice::Collection
            && self.collect_debt(holding, now)
            && self.park(id, pending, now)
        {
            return Local::Held;
        }
        match self.decide_locally(id, pending, now) {
            Local::Answered(answer) => {
                let reply = Some((id, pending, answer.outcome));
                let outcome = self.raise_ceiling(subject, holding, reply, now);
                outcome.map_or(Local::Held, Local::answered)
            }
            other => {
                self.raise_ceiling(subject, holding, None, now);
                other
            }
        }
    }

    /// Borrows what this region's counter lacks of zero. Returns true while such loans are open.
    fn collect_debt(&mut self, holding: &Holding, now: Time) -> bool {
        if holding.tokens >= 0 {
            return false;
        }
        let survey = self.survey(*holding, now);
        let loans = survey.loans_for_debt(self.regions.accounts.open(holding));
        self.borrow(loans, holding, now);
        self.regions.accounts.open(holding).has_open_loans()
    }

    /// Rule 32, *debts first*: lets a request wait for the tokens of all regions, or refuses it by them.
    fn check_lowered(
        &mut self,
        id: u64,
        mut pending: Pending,
        holding: &Holding,
        now: Time,
    ) -> Option<Local> {
        if self.breaks(Mutation::DebtsIgnored) {
            return None;
        }
        let tenure = self.tenure(holding);
        let check = &mut self.regions.accounts.open(holding).check;
        check.begin(holding.whole.limit.size(), tenure, now.monotonic);
        self.continue_check(holding, now);
        if !pending.may_wait() {
            return None;
        }
        let regions = &mut self.regions;
        let check = &regions.accounts.open(holding).check;
        let charge = pending.ask.charge;
        let missed_region = check.missed_region(&regions.neighbours);
        match check.judge(pending.need(), holding, &regions.neighbours, now.monotonic) {
            Finding::Clear => return None,
            Finding::Short(total) => {
                let refusal = self.refusal(charge, total, holding, now);
                return Some(Local::answered(refusal).completed(&pending));
            }
            Finding::Pending if self.park(id, *pending.begin_wait(), now) => {
                return Some(Local::Held);
            }
            // Too many wait. No region has failed, so a client must not get past the check with a burst.
            Finding::Pending if has_time(&pending, now) => return Some(Local::unavailable(charge)),
            // An elastic limit goes on serving during a failure.
            Finding::Pending | Finding::Undecided if !charge.is_strict => return None,
            Finding::Pending | Finding::Undecided | Finding::Doubtful => {}
        }
        let mut refusal = Outcome::unavailable(charge);
        refusal.remote = Remote::Unreachable;
        refusal.missed_region = missed_region;
        Some(Local::answered(refusal))
    }

    /// Returns the refusal of a charge for which all regions together have only `total` tokens.
    fn refusal(&self, charge: Charge, total: i64, holding: &Holding, now: Time) -> Outcome {
        let reset = self.counts.of(&charge).read(holding.own, now).reset;
        let count = (charge.limit.capacity()).saturating_sub(total.max(0).unsigned_abs());
        let mut outcome = Outcome::at(charge, count, reset);
        outcome.verdict = Verdict::Over;
        let epoch = self.ownership.epoch(charge.key.partition());
        outcome.receipt = deciding::receipt(charge, outcome, epoch, now);
        outcome
    }

    /// Ends the round of a key's check if it is complete, and begins the next one if that is due.
    pub(super) fn continue_check(&mut self, holding: &Holding, now: Time) {
        let tenure = self.tenure(holding);
        let regions = &mut self.regions;
        let account = regions.accounts.find(holding);
        let Some(account) =
            account.filter(|one| one.check.is_for(holding.whole.limit.size(), tenure))
        else {
            return;
        };
        let Some(notices) = account.continue_check(holding, &regions.neighbours, now.monotonic)
        else {
            return;
        };
        self.collect_debt(holding, now);
        for (region, notice) in notices {
            let open = OpenCall {
                sent_at: now.monotonic,
                subject: Subject::Check(holding.whole),
            };
            let purpose = Purpose::Ask(holding.whole, holding.notice(notice));
            let call = (self.regions.neighbours).call(region, purpose, Some(open), &mut self.links);
            self.regions.accounts.open(holding).check.note_call(call);
        }
    }
}
