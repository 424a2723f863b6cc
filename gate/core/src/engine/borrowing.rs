//! The owner of a worldwide key as a borrower: it passes charges on, takes loans, and returns what it cannot hold.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use super::{charging::Local, detached::Scope, state::Engine};
use crate::{
    calls::{Grant, Purpose, Reply},
    counter::Excess,
    fleet::EngineState,
    limit::{Charge, Outcome, Remote, Verdict},
    loan_role::{Demand, LoanRole, RegionId},
    message::{Answer, Block},
    peer::Pending,
    regions::{
        Failure, Holding, Loan, OpenCall, OtherRegion, REGION_TIMEOUT, Request, Step, Subject,
        Survey, THOUSANDTHS, Take,
    },
    rules::Mutation,
    time::{TICK, Time, nanos},
};

/// The time for which a request waits at its owner. The next tick ends the wait within [`REGION_TIMEOUT`].
const MAX_WAIT: Duration = REGION_TIMEOUT.saturating_sub(TICK);

/// Maximum number of requests that wait for the check of one key. Further ones are refused as undecided.
const MAX_AWAITING_CHECK: usize = 1_024;

/// Returns true if a request may go on waiting for other regions.
pub(super) fn has_time(pending: &Pending, now: Time) -> bool {
    now.monotonic < pending.asked_at + MAX_WAIT
}

/// The inputs from the links to other regions.
impl Engine {
    /// Sets the other regions that can lend. A new one counts as unreachable until it has replied to a ping.
    pub fn set_regions(&mut self, regions: &[OtherRegion], now: Time) {
        let calls = self.regions.neighbours.set(regions, now.monotonic);
        self.regions.notices.set_regions(regions);
        self.fail_calls(calls, Failure::Interrupted, now);
    }

    /// Records that a new stream to a region has replaced the last one. The requests that waited on that ask again.
    pub fn reconnect_region(&mut self, region: RegionId, now: Time) {
        let calls = self.regions.neighbours.take_calls(region);
        self.fail_calls(calls, Failure::Interrupted, now);
    }

    /// Records that there is no stream to a region. It counts as unreachable until its next reply.
    pub fn disconnect_region(&mut self, region: RegionId, now: Time) {
        self.regions.neighbours.forget_replies(region);
        self.reconnect_region(region, now);
    }

    /// Returns the most tokens of a worldwide charge's limit that the counter of any one region can hold.
    #[must_use]
    pub fn largest_part(&self, charge: Charge) -> u32 {
        let others = self.regions.neighbours.iter();
        let parts = others.map(|other| charge.whole().part_of(other.region.places));
        parts.fold(charge.limit.size(), u32::max)
    }

    /// Returns the scope of [`Self::receive_reply`].
    #[must_use]
    pub fn scope_of_reply(&self, from: RegionId, reply: &Reply) -> Scope {
        let key = self.regions.neighbours.key_of(from, reply.id);
        key.map_or(Scope::None, |key| Scope::One(key.partition()))
    }

    /// Handles a reply of another region. A late or repeated one adds no token (rule 26).
    pub fn receive_reply(&mut self, from: RegionId, Reply { id, grant }: Reply, now: Time) {
        if let Some(call) = self.regions.neighbours.close(from, id, now.monotonic) {
            self.end_call((from, id, call), grant.ok_or(Failure::Undecided), now);
        } else if let Some(call) = self.regions.neighbours.close_expired(from, id)
            && let Some(grant) = grant.and_then(|grant| grant.checked(from, call.asked))
        {
            self.return_unused(call.charge, grant.block, call.sent_at, now);
        }
    }
}

impl Engine {
    /// Ends the calls and the waits that have lasted too long, and tests the links.
    pub(super) fn tick_regions(&mut self, now: Time) {
        let is_due = |pending: &Pending| !has_time(pending, now);
        let parked = (self.regions.parked).extract_if(.., |_, pending| is_due(pending));
        let mut due = Vec::from_iter(parked.map(|((_, id), pending)| (id, pending)));
        let passed = self.regions.neighbours.requests();
        due.extend(passed.filter_map(|request| request.take_if(|(_, pending)| is_due(pending))));
        for (id, pending) in due {
            self.dispatch(id, pending, now);
        }
        let expired = self.regions.neighbours.take_expired(now.monotonic);
        self.fail_calls(expired, Failure::Undecided, now);
        self.regions.neighbours.ping(&mut self.links, now.monotonic);
        self.regions.notices.sweep(now);
        self.send_notices(now);
    }

    /// Lets a request wait for the next reply in the check of its key. Returns false if its time is up, or too many wait.
    pub(super) fn park(&mut self, id: u64, pending: Pending, now: Time) -> bool {
        let key = pending.ask.charge.key;
        let may_wait =
            has_time(&pending, now) && self.regions.parked_for(key).count() < MAX_AWAITING_CHECK;
        if may_wait {
            self.regions.parked.insert((key, id), pending);
        }
        may_wait
    }

    /// Returns the state of a worldwide counter, if this gate owns it and is in the world of the charge.
    pub(super) fn holding(&self, charge: Charge, now: Time) -> Option<Holding> {
        let fleet = self.ownership.fleet()?;
        let mut own = charge;
        let is_owner = fleet.owns(charge.key.partition(), now.monotonic) && fleet.is_in_world();
        (is_owner && fleet.confine(&mut own, &self.counts, now))
            .then(|| Holding::read(charge, own.limit, self.counts.of(&charge), now))
    }

    pub(super) fn survey(&mut self, holding: Holding, now: Time) -> Survey {
        let account = self.regions.accounts.find(&holding);
        Survey::new(
            holding,
            account.as_deref(),
            &self.regions.neighbours,
            now.monotonic,
        )
    }

    /// Decides a request for a worldwide key that this gate owns.
    #[cold]
    pub(super) fn decide_worldwide(&mut self, id: u64, mut pending: Pending, now: Time) -> Local {
        let ask = pending.ask;
        let Some(holding) = self.holding(ask.charge, now) else {
            return match ask.loan_role {
                LoanRole::Foreign(..) => Local::unavailable(ask.charge),
                _ => self.decide_locally(id, pending, now),
            };
        };
        self.keep_room(&holding);
        if let Some(decided) = self.guard_quota(id, pending, &holding, now) {
            return decided;
        }
        if let LoanRole::Foreign(region, demand) = ask.loan_role {
            return self.lend((id, pending), (region, demand), holding, now);
        }
        if ask.charge.clearing.is_some() {
            self.regions.accounts.remove(ask.charge.key);
        }
        let survey = self.survey(holding, now);
        pending.elsewhere = survey.elsewhere();
        let mut decided = self.decide_locally(id, pending, now).completed(&pending);
        if let Local::Answered(mut answer) = decided {
            match answer.outcome.verdict {
                Verdict::Within | Verdict::Over
                    if ask.charge.hits == 0
                        && matches!(ask.loan_role, LoanRole::MayWait)
                        && survey.is_incomplete() =>
                {
                    answer.outcome.remote = Remote::Unreachable;
                    return Local::Answered(answer);
                }
                Verdict::Over if pending.may_wait() => {
                    decided = self.seek_tokens((id, pending), answer.outcome, holding, now);
                }
                Verdict::Unavailable | Verdict::TooManyKeys => return decided,
                _ => {}
            }
        }
        if ask.charge.hits > 0 && !matches!(ask.loan_role, LoanRole::HasWaited(_)) {
            self.top_up(ask.charge, now);
        }
        decided
    }

    /// Rule 27, *room*: lets the open loans of a key add no more than its counter lacks now.
    fn keep_room(&mut self, holding: &Holding) {
        if !self.breaks(Mutation::RoomIgnored)
            && let Some(account) = self.regions.accounts.find(holding)
        {
            account.shrink_rooms(holding.lack);
        }
    }

    /// Looks for tokens in other regions for a request that this one has refused.
    fn seek_tokens(
        &mut self,
        (id, mut pending): (u64, Pending),
        mut refusal: Outcome,
        holding: Holding,
        now: Time,
    ) -> Local {
        let charge = pending.ask.charge;
        let parked = self.regions.parked_for(charge.key);
        let request = Request {
            need: pending.need(),
            time_left: (pending.asked_at + MAX_WAIT).saturating_sub(now.monotonic),
            parked: parked.fold((0, 0), |(count, sum), (_, one)| {
                (count + 1, sum + one.need())
            }),
        };
        if self.regions.neighbours.iter().next().is_none() {
            return Local::answered(refusal);
        }
        let survey = self.survey(holding, now);
        let account = self.regions.accounts.open(&holding);
        account.note_shortage(&holding, now.monotonic);
        let step = match charge.is_shadow {
            true => survey.shadow_step(request),
            false => survey.next_step(request, account),
        };
        pending.begin_wait();
        let (decided, loans) = match step {
            Step::Owe => {
                let probes = survey.probes(account);
                (self.admit_on_credit(id, pending, now), probes)
            }
            Step::Pass(region) => {
                let probes = survey.probes(account);
                let others = probes.into_iter().filter(|(other, _)| *other != region);
                let take = Take {
                    charge,
                    refusal,
                    request: Some((id, pending)),
                };
                self.pass(take, (region, survey.demand(0, 0)), &holding, now);
                (Local::Held, others.collect())
            }
            Step::Park(loans) => {
                self.regions.parked.insert((charge.key, id), pending);
                (Local::Held, loans)
            }
            // A refusal until the end of the window would be wrong if the tokens exist.
            Step::Refuse(Some(region)) if charge.limit.is_window() => {
                let mut refusal = Outcome::unavailable(charge);
                refusal.remote = Remote::Unreachable;
                refusal.missed_region = Some(region);
                (Local::answered(refusal), survey.probes(account))
            }
            Step::Refuse(missed) => {
                if missed.is_some() {
                    refusal.remote = Remote::Unreachable;
                }
                refusal.reset = survey.time_to_retry(request.need, refusal.reset, account);
                (Local::answered(refusal), survey.probes(account))
            }
        };
        self.borrow(loans, &holding, now);
        decided
    }

    /// Passes the charge of a request to another region.
    fn pass(
        &mut self,
        take: Take,
        (region, demand): (OtherRegion, Demand),
        holding: &Holding,
        now: Time,
    ) {
        let account = self.regions.accounts.open(holding);
        account.note_call(region, take.charge.tokens(), holding, now.monotonic);
        let purpose = Purpose::Ask(take.charge.whole(), demand);
        let open = OpenCall {
            sent_at: now.monotonic,
            subject: Subject::Take(Box::new(take)),
        };
        (self.regions.neighbours).call(region.id, purpose, Some(open), &mut self.links);
    }

    /// Admits a request of a shadow limit, which must delay none. Later loans pay the debt.
    fn admit_on_credit(&mut self, id: u64, mut pending: Pending, now: Time) -> Local {
        pending.ask.charge.overdraft = u32::MAX;
        self.decide_locally(id, pending, now).completed(&pending)
    }

    /// Counts a request of a key, and borrows in the background if its tokens run low.
    fn top_up(&mut self, charge: Charge, now: Time) {
        let Some(holding) = self.holding(charge, now) else {
            return;
        };
        let survey = self.survey(holding, now);
        let is_low = survey.is_low() && survey.elsewhere() > 0;
        let account = match is_low {
            true => Some(self.regions.accounts.open(&holding)),
            false => self.regions.accounts.find(&holding),
        };
        if let Some(account) = account {
            account.note_hits(charge.hits, now.monotonic);
            if is_low {
                let loans = survey.top_up(account);
                self.borrow(loans, &holding, now);
            }
        }
    }

    pub(super) fn borrow(
        &mut self,
        loans: Vec<(OtherRegion, Demand)>,
        holding: &Holding,
        now: Time,
    ) {
        for (region, demand @ Demand { wanted, .. }) in loans {
            let open = OpenCall {
                sent_at: now.monotonic,
                subject: Subject::Loan(Loan {
                    charge: holding.whole,
                    wanted,
                    tenure: self.tenure(holding),
                }),
            };
            let purpose = Purpose::Ask(holding.whole, demand);
            let id =
                (self.regions.neighbours).call(region.id, purpose, Some(open), &mut self.links);
            let is_added_first = self.breaks(Mutation::LoanBeforeCharge);
            let account = self.regions.accounts.open(holding);
            account.note_call(region, wanted, holding, now.monotonic);
            account.open_room(id, if is_added_first { 0 } else { wanted });
            if is_added_first {
                self.add_tokens(holding, wanted, now);
            }
        }
    }

    pub(super) fn tenure(&self, holding: &Holding) -> u64 {
        let partition = holding.own.key.partition();
        (self.ownership.fleet()).map_or(0, |fleet| fleet.tenure(partition))
    }

    fn fail_calls(&mut self, calls: Vec<(RegionId, u64, OpenCall)>, failure: Failure, now: Time) {
        for call in calls {
            self.end_call(call, Err(failure), now);
        }
    }

    fn end_call(
        &mut self,
        (from, id, call): (RegionId, u64, OpenCall),
        result: Result<Grant, Failure>,
        now: Time,
    ) {
        let Some((charge, asked)) = call.subject.asked() else {
            return;
        };
        let mut result =
            result.and_then(|grant| grant.checked(from, asked).ok_or(Failure::Undecided));
        if let Subject::Notice(charge, demand) = call.subject {
            if result.is_err() && !self.breaks(Mutation::NoticeNotRepeated) {
                self.regions.notices.retry(from, (charge, demand), now);
            }
            return;
        }
        if let (Subject::Take(_), Ok(grant)) = (&call.subject, &mut result)
            && grant.block.tokens < asked
        {
            // The request must not return to a region that has refused it.
            let need = i64::from(asked) - i64::from(charge.overdraft);
            grant.left = grant.left.min(need - 1);
        }
        let holding = self.holding(charge, now);
        match holding.zip(self.regions.neighbours.places_of(from)) {
            Some((holding, places)) => {
                if let Some(account) = self.regions.accounts.find(&holding) {
                    let region = OtherRegion { id: from, places };
                    account.note_reply(
                        (region, asked, call.sent_at),
                        result,
                        &holding,
                        now.monotonic,
                    );
                    let tokens = result.ok().map(|grant| grant.left);
                    account.check.note_reply((from, id), tokens, now.monotonic);
                }
            }
            // The account would expect this call for ever.
            None => self.regions.accounts.remove(charge.key),
        }
        let block = result.ok().map(|grant| grant.block);
        let unused = match call.subject {
            Subject::Take(take) => self.end_take(*take, block, holding, now),
            Subject::Loan(loan) => {
                holding.map_or(block, |own| self.end_loan((id, loan), block, &own, now))
            }
            Subject::Ping | Subject::Notice(..) | Subject::Check(_) => None,
        };
        if let Some(unused) = unused {
            self.return_unused(charge, unused, call.sent_at, now);
        }
        if charge.limit.is_window()
            && let Some(holding) = self.holding(charge, now)
        {
            self.continue_check(&holding, now);
        }
        let key = charge.key;
        let parked = (self.regions.parked).extract_if((key, 0)..=(key, u64::MAX), |_, _| true);
        for ((_, id), pending) in Vec::from_iter(parked) {
            self.dispatch(id, pending, now);
        }
    }

    /// Admits the request of a charge that another region has counted, or else decides it again. Returns the tokens that
    /// no request waits for.
    fn end_take(
        &mut self,
        take: Take,
        block: Option<Block>,
        holding: Option<Holding>,
        now: Time,
    ) -> Option<Block> {
        let hits = take.charge.tokens();
        let Some((id, pending)) = take.request else {
            return block;
        };
        let Some(Block { receipt, .. }) = block.filter(|block| block.tokens == hits) else {
            self.dispatch(id, pending, now);
            return block;
        };
        let left = holding.map_or(0, |holding| self.survey(holding, now).elsewhere());
        let outcome = Outcome {
            verdict: Verdict::Within,
            receipt,
            remote: Remote::Admitted,
            elsewhere: left.saturating_add(hits),
            ..take.refusal
        };
        let block = None;
        self.complete(id, pending, Some(Answer { outcome, block }), now);
        None
    }

    /// Rule 26, *charge first*: adds the tokens that another region has counted, if this gate has owned the key ever
    /// since it asked, and both are in the window in which it did. Returns the rest.
    fn end_loan(
        &mut self,
        (id, loan): (u64, Loan),
        block: Option<Block>,
        holding: &Holding,
        now: Time,
    ) -> Option<Block> {
        self.keep_room(holding);
        let is_same_owner =
            self.tenure(holding) == loan.tenure || self.breaks(Mutation::LoanOfEarlierOwner);
        let ignores_windows = self.breaks(Mutation::LoanOfEarlierWindow);
        let mut account = self.regions.accounts.find(holding);
        let room = account.as_mut().map_or(0, |account| account.close_room(id));
        let block = block?;
        let tokens = match holding.shares_window(block.receipt.position, now.unix) {
            true if is_same_owner => room.min(block.tokens),
            false if ignores_windows => block.tokens,
            _ => 0,
        };
        if let Some(account) = account.filter(|_| tokens > 0) {
            account.note_loan(Block { tokens, ..block });
        }
        self.add_tokens(holding, tokens, now);
        let tokens = block.tokens - tokens;
        Some(Block { tokens, ..block })
    }

    /// Returns tokens that a call has asked for at `sent_at`, less what the whole rate has refilled since.
    fn return_unused(&mut self, charge: Charge, mut block: Block, sent_at: Duration, now: Time) {
        // The lender ages the refund of a strict bucket itself.
        if let Some(interval) = charge.whole().limit.refill_time(1)
            && !charge.is_strict
        {
            let refilled = nanos(now.monotonic.saturating_sub(sent_at)) / nanos(interval);
            block.tokens = (block.tokens).saturating_sub(refilled.try_into().unwrap_or(u32::MAX));
        }
        self.refund_elsewhere(charge, block, now);
    }

    fn add_tokens(&mut self, holding: &Holding, tokens: u32, now: Time) {
        if tokens == 0 {
            return;
        }
        let charge = holding.own.with_hits(-i64::from(tokens));
        if !charge.is_strict {
            self.counts.elastic.charge(charge, Excess::Counted, now);
            self.note_change(charge.key, now);
        } else if let Some(fleet) = self.ownership.fleet_mut() {
            self.counts.strict.charge(charge, Excess::Counted, now);
            let parts = EngineState::new(&mut self.counts, &mut self.links, now);
            fleet.copy_lower_count(charge.key, parts);
        }
    }

    /// Returns tokens to the region that their receipt names.
    pub(super) fn refund_elsewhere(&mut self, charge: Charge, mut block: Block, now: Time) {
        let Some(region) = block.receipt.region.take().filter(|_| block.tokens > 0) else {
            return;
        };
        if let Some(holding) = self.holding(charge, now)
            && holding.shares_window(block.receipt.position, now.unix)
            && let Some(account) = self.regions.accounts.find(&holding)
        {
            account.note_refund(region, block.tokens);
        }
        let purpose = Purpose::Refund(charge.with_hits(0).whole(), block);
        (self.regions.neighbours).call(region, purpose, None, &mut self.links);
    }

    /// Returns the thousandths of tokens of a refund to the lenders whose loans have taken their room.
    #[cold]
    pub(super) fn repay(&mut self, charge: Charge, surplus: u64, now: Time) {
        let Some(holding) = self.holding(charge, now) else {
            return;
        };
        let unit = THOUSANDTHS.unsigned_abs();
        let mut left = u32::try_from(surplus.div_ceil(unit)).unwrap_or(u32::MAX);
        // A strict bucket's surplus may end in a part of a token. An older receipt takes the rest off again.
        let interval = holding.whole.limit.refill_time(1).unwrap_or_default();
        let missing = (unit - surplus % unit) % unit;
        let mut age_ns = nanos(interval).div_ceil(unit).saturating_mul(missing);
        while let Some(account) = self.regions.accounts.find(&holding)
            && let Some(mut block) = account.take_lent(left)
        {
            left -= block.tokens;
            let position = block.receipt.position;
            if let Some(earlier) = position.checked_sub(core::mem::take(&mut age_ns)) {
                block.receipt.position = earlier;
                self.refund_elsewhere(charge, block, now);
            }
        }
    }
}
