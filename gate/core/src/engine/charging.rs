//! The path of a charge: to this server's counters, or to their owner.

use core::time::Duration;

use weir_bucket::mix;
use weir_model::partition::GateId;

use super::state::Engine;
use crate::{
    counter::Excess,
    crowding::Room,
    deciding,
    fleet::{EngineState, Fleet},
    limit::{Charge, Clearing, Outcome, Receipt, Remote, Verdict},
    links::{MAX_HOPS, Output, Ticket},
    loan_role::LoanRole,
    message::{Answer, Ask, Block, Message},
    peer::{Origin, Pending},
    recent::Plan,
    resets,
    rules::Mutation,
    slots::Slot,
    time::Time,
};

/// The result of [`Engine::charge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The charge is decided.
    Now(Outcome),
    /// The charge waits for another server or for a disk. [`Output::Decided`] follows, unless
    /// [`Engine::give_up`] comes first.
    Later(Ticket),
}

/// The result of a request at a server that may own its key.
pub(super) enum Local {
    Answered(Answer),
    /// The answer waits for its mark, its copy, the counts of other servers, or another region.
    Held,
    NotOwner,
}

impl Local {
    pub(super) const fn answered(outcome: Outcome) -> Self {
        let block = None;
        Self::Answered(Answer { outcome, block })
    }

    /// Adds the part of other regions to an answer. A held one gets it when it is released.
    pub(super) fn completed(mut self, pending: &Pending) -> Self {
        if let Self::Answered(answer) = &mut self {
            answer.outcome = pending.completed(answer.outcome);
        }
        self
    }

    pub(super) fn unavailable(charge: Charge) -> Self {
        Self::answered(Outcome::unavailable(charge))
    }
}

impl Engine {
    /// Decides a charge, or asks its owner. An admitted charge of slots needs [`Engine::hold`].
    pub fn charge(&mut self, charge: Charge, now: Time) -> Decision {
        self.statistics.charges += 1;
        let (id, mut pending) = self.request(charge, now);
        let charge = pending.ask.charge;
        if charge.is_strict
            && charge.hits > 0
            && (self.ownership.fleet()).is_some_and(|fleet| fleet.refuses_strict(now.monotonic))
        {
            return Decision::Now(self.noted(Outcome::unavailable(charge)));
        }
        match self.decide_as_owner(id, pending, now) {
            Local::Answered(answer) => return Decision::Now(self.noted(answer.outcome)),
            Local::Held => return Decision::Later(Ticket(id)),
            Local::NotOwner => {}
        }
        let mut advance = None;
        let is_lent = !charge.is_strict || self.breaks(Mutation::StrictBlocks);
        if is_lent && charge.is_in_world() {
            // Only the owner can borrow. Its last count is kept for the time when it does not respond.
            let servers = self.ownership.servers(&self.links);
            self.recent.plan(charge.with_hits(0), servers, now);
        } else if is_lent && !charge.limit.is_slots() && self.uses_recent {
            let epoch = self.ownership.epoch(charge.key.partition());
            let with_receipt = |outcome| Outcome {
                receipt: deciding::receipt(charge, outcome, epoch, now),
                ..outcome
            };
            match self
                .recent
                .plan(charge, self.ownership.servers(&self.links), now)
            {
                Plan::Decided(outcome) => return Decision::Now(with_receipt(outcome)),
                Plan::Advance(mut outcome) => {
                    outcome.receipt.generation = resets::generation_at(now);
                    (pending.ask.is_admitted, pending.origin) = (true, Origin::Advance);
                    advance = Some(with_receipt(outcome));
                }
                Plan::Ask { wanted } => pending.ask.wanted = wanted,
            }
        }
        if self.ask_owner(id, pending, now) {
            return advance.map_or(Decision::Later(Ticket(id)), Decision::Now);
        }
        self.recent.note(&pending, None, now.monotonic);
        self.fall_back(id, pending.ask, now)
    }

    /// Counts hits of a request that was admitted before, also beyond the limit. For an elastic limit this cannot
    /// fail, and `None` is returned. A strict one has counted them unless the outcome is [`Verdict::Unavailable`].
    pub fn charge_afterwards(&mut self, charge: Charge, now: Time) -> Option<Ticket> {
        let (id, mut pending) = self.request(charge, now);
        pending.ask.is_admitted = true;
        if !charge.is_strict {
            pending.origin = Origin::Advance;
        }
        self.dispatch(id, pending, now);
        charge.is_strict.then_some(Ticket(id))
    }

    /// Returns this server's room for further keys of a charge's limit. Keys are spread evenly, so other owners have
    /// about as much. It leaves out the few keys that detached partitions have added.
    #[must_use]
    pub fn room(&self, charge: &Charge) -> Room {
        match charge.is_strict {
            true => self.counts.strict.room(charge.key),
            false => self.counts.elastic.room_for_clients(charge.key),
        }
    }

    /// Returns true if no limit has used half of its [room](Self::room).
    #[must_use]
    pub fn has_ample_room(&self) -> bool {
        self.counts.elastic.is_less_than_half_full() && self.counts.strict.is_less_than_half_full()
    }

    /// Renews the slot of an admitted charge until it is refunded. Other charges need nothing. It uses no partition.
    pub fn hold(&mut self, charge: Charge, receipt: Receipt) {
        if charge.limit.is_slots() {
            let (key, number) = (charge.scoped().key, receipt.position);
            self.held_slots.all.insert(Slot { key, number });
        }
    }

    /// Ends the renewals of a slot that another server holds from now on. It uses no partition.
    pub fn stop_holding(&mut self, charge: Charge, receipt: Receipt) {
        self.held_slots.all.remove(&Slot {
            key: charge.scoped().key,
            number: receipt.position,
        });
    }

    /// Gives hits of an admitted charge back, or releases its slot. Call it at most once for each hit.
    pub fn refund(&mut self, charge: Charge, receipt: Receipt, now: Time) {
        let tokens = u32::try_from(charge.hits).unwrap_or(0);
        let charge = charge.with_hits(0).scoped();
        if charge.limit.is_slots() {
            let (key, number) = (charge.key, receipt.position);
            self.held_slots.all.remove(&Slot { key, number });
        } else if receipt.epoch == Receipt::WITHOUT_OWNER {
            let block = Block { tokens, receipt };
            let limit = (charge.limit).share(self.ownership.servers(&self.links), tokens);
            deciding::refund(
                &mut self.shares,
                Charge { limit, ..charge },
                block,
                receipt.epoch,
                now,
            );
            deciding::refund(&mut self.counts.debts, charge, block, receipt.epoch, now);
            return;
        }
        self.recent.forget_refusal(charge.key, now.monotonic);
        self.give_back(charge, Block { tokens, receipt }, 0, now);
    }

    fn request(&mut self, charge: Charge, now: Time) -> (u64, Pending) {
        self.notice_pause(now);
        self.last_id += 1;
        let mut ask = Ask::new(charge.scoped());
        if charge.is_in_world() {
            ask.loan_role = LoanRole::MayWait;
        }
        if charge.limit.is_slots() {
            ask.charge = ask.charge.with_hits(charge.hits.clamp(0, 1));
            ask.slot = mix(self.links.me.0.wrapping_add(mix(self.last_id)));
        }
        (
            self.last_id,
            Pending::new(ask, Origin::Caller, now.monotonic),
        )
    }

    /// Handles another server's request.
    pub(super) fn relay(&mut self, from: GateId, id: u64, ask: Ask, now: Time) {
        self.last_id += 1;
        let mut pending = Pending::new(ask, Origin::Relay(from, id), now.monotonic);
        if let LoanRole::HasWaited(waited_ms) = ask.loan_role {
            let waited = Duration::from_millis(waited_ms.into());
            pending.asked_at = now.monotonic.saturating_sub(waited);
        }
        self.dispatch(self.last_id, pending, now);
    }

    /// Counts the outcome for a caller in the statistics, and returns it.
    pub(super) fn noted(&mut self, outcome: Outcome) -> Outcome {
        self.statistics.keys_refused += u64::from(outcome.verdict == Verdict::TooManyKeys);
        self.statistics.unavailable += u64::from(
            outcome.verdict == Verdict::Unavailable && outcome.remote != Remote::Unreachable,
        );
        outcome
    }

    fn decide_as_owner(&mut self, id: u64, pending: Pending, now: Time) -> Local {
        let partition = pending.ask.charge.key.partition();
        debug_assert!(!self.is_detached(partition));
        if let Some(members) = self.ownership.members_mut()
            && members.barrier.is_closed_for(partition)
        {
            return match members.barrier.hold(id, pending) {
                true => Local::Held,
                false => Local::NotOwner,
            };
        }
        self.follow_promise(&pending.ask.charge, now);
        if !self.owns(partition, now) {
            return self.decide_without_lease(id, pending, now);
        }
        match pending.ask.charge.is_in_world() {
            true => self.decide_worldwide(id, pending, now),
            false => self.decide_locally(id, pending, now),
        }
    }

    /// Rule 13: decides a request for an elastic limit that this gate counts, although it has no lease.
    fn decide_without_lease(&mut self, id: u64, pending: Pending, now: Time) -> Local {
        let ask @ Ask { charge, .. } = pending.ask;
        // Loans between regions need a lease.
        if charge.is_strict
            || matches!(ask.loan_role, LoanRole::Foreign(..))
            || !(self.ownership).counts_elastic(charge.key.partition(), self.links.me)
        {
            return Local::NotOwner;
        }
        let mut answer = match self.decide_locally(id, pending, now) {
            Local::Answered(answer) if !charge.limit.is_slots() => answer,
            other => return other,
        };
        let Outcome {
            verdict, before, ..
        } = answer.outcome;
        let counts_excess = ask.is_admitted || charge.limit.counts_refusals();
        if verdict == Verdict::Within || (verdict == Verdict::Over && counts_excess) {
            let lent = answer.block.map_or(0, |block| block.tokens);
            let counted = charge.with_hits(charge.hits.saturating_add(lent.into()));
            self.counts.uncopied.charge(counted, Excess::Counted, now);
        } else if verdict == Verdict::Over && !charge.whole().exceeds(before) {
            // Other regions may have the tokens.
            if charge.limit.is_window() {
                answer.outcome = Outcome::unavailable(charge);
            }
            answer.outcome.remote = Remote::Unreachable;
        }
        Local::Answered(answer)
    }

    /// Decides a request for a key of this server by its counter.
    #[inline]
    pub(super) fn decide_locally(&mut self, id: u64, pending: Pending, now: Time) -> Local {
        let ask @ Ask { charge, .. } = pending.ask;
        let epoch = self.ownership.epoch(charge.key.partition());
        let outcome = if charge.limit.is_slots() {
            let position = ask.slot;
            // Without a fleet no limit can be made strict.
            let is_hard = charge.is_strict || self.ownership.members().is_some();
            Some(Outcome {
                receipt: Receipt::new(epoch, position),
                ..self
                    .counts
                    .slots
                    .grant(charge, ask.slot, is_hard, now.monotonic)
            })
        } else if !charge.is_strict {
            return Local::Answered(self.decide_elastic(ask, epoch, now));
        } else if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.decide_strict(
                id,
                pending,
                EngineState::new(&mut self.counts, &mut self.links, now),
            )
        } else {
            Some(Outcome::unavailable(charge))
        };
        outcome.map_or(Local::Held, Local::answered)
    }

    /// Lowers a worldwide charge to the fleet's portion. An elastic limit counts the key of another world too.
    fn confine_elastic(&self, charge: &mut Charge, now: Time) {
        if let Some(fleet) = self.ownership.fleet() {
            fleet.confine(charge, &self.counts, now);
        }
    }

    fn decide_elastic(&mut self, mut ask: Ask, epoch: u64, now: Time) -> Answer {
        self.confine_elastic(&mut ask.charge, now);
        let charge = &ask.charge;
        if charge.clearing == Some(Clearing::AllPeriods) {
            return self.refill_all_periods(*charge, now);
        }
        self.counts.shadows.note(charge);
        let table = if charge.is_shadow {
            &mut self.counts.elastic
        } else {
            self.counts.elastic_with_room()
        };
        let servers = self.ownership.servers(&self.links);
        let rules = self.ownership.fleet().map(Fleet::rules).unwrap_or_default();
        let answer = deciding::answer(table, ask, epoch, servers, rules, now);
        if answer.outcome.verdict != Verdict::TooManyKeys {
            self.note_change(charge.key, now);
        }
        if charge.clearing.is_some() && answer.outcome.receipt.generation != 0 {
            self.note_change(charge.key.stamp(), now);
        }
        answer
    }

    fn refill_all_periods(&mut self, charge: Charge, now: Time) -> Answer {
        let refilled = resets::refill_all_periods(&mut self.counts.elastic, charge.key, now);
        refilled.iter().for_each(|&key| self.note_change(key, now));
        Answer {
            outcome: Outcome::at(charge, refilled.len() as u64, Duration::ZERO),
            block: None,
        }
    }

    fn ask_owner(&mut self, id: u64, pending: Pending, now: Time) -> bool {
        let to = self
            .ownership
            .route(pending.ask.charge.key.partition(), &self.links);
        to.is_some_and(|to| self.links.ask(to, id, pending, now.monotonic))
    }

    /// Answers a request here, sends it on, or ends it without an owner.
    pub(super) fn dispatch(&mut self, id: u64, pending: Pending, now: Time) {
        match self.decide_as_owner(id, pending, now) {
            Local::Answered(answer) => self.complete(id, pending, Some(answer), now),
            Local::NotOwner if !self.ask_owner(id, pending, now) => {
                self.complete(id, pending, None, now)
            }
            Local::NotOwner | Local::Held => {}
        }
    }

    /// Passes the owner's answer, or the lack of one, to the origin of a request.
    pub(super) fn complete(
        &mut self,
        id: u64,
        pending: Pending,
        answer: Option<Answer>,
        now: Time,
    ) {
        let charge = pending.ask.charge;
        let counted = answer
            .map(|answer| answer.outcome)
            .filter(|outcome| outcome.verdict == Verdict::Within || charge.limit.counts_refusals());
        match (pending.origin, answer) {
            (Origin::Relay(to, id), _) => {
                return self.links.send(to, Message::Answer { id, answer });
            }
            (Origin::Region(caller, id), _) => {
                return self.reply((caller, id), pending.ask, answer);
            }
            _ if pending.ask.reads_copy => return self.complete_lookup(id, pending, answer, now),
            (Origin::Caller, _) => {
                let decision = match answer {
                    Some(answer) => Decision::Now(self.noted(answer.outcome)),
                    None => self.fall_back(id, pending.ask, now),
                };
                if let Decision::Now(outcome) = decision {
                    self.links
                        .outputs
                        .push(Output::Decided(Ticket(id), outcome));
                }
            }
            (Origin::Advance, None) => {
                self.counts.debts.charge(charge, Excess::Counted, now);
            }
            // The owner has counted the hits after all.
            (Origin::Overdue { has_debt: true }, Some(_)) if !charge.limit.is_slots() => {
                if counted.is_some() {
                    (self.counts.debts).charge(
                        charge.with_hits(-charge.hits),
                        Excess::Counted,
                        now,
                    );
                }
            }
            // The owner has counted a request that this server has refused without it.
            (Origin::Overdue { has_debt: false }, _) if !pending.ask.is_admitted => {
                if let (Some(outcome), Ok(tokens)) = (counted, u32::try_from(charge.hits)) {
                    let receipt = outcome.receipt;
                    self.give_back(charge.with_hits(0), Block { tokens, receipt }, 0, now);
                }
            }
            (Origin::Advance | Origin::Overdue { .. } | Origin::Lookup(_), _) => {}
        }
        if let Some((charge, block)) = self.recent.note(&pending, answer, now.monotonic) {
            self.give_back(charge, block, 0, now);
        }
    }

    /// Returns tokens or a slot to the owner, after `hops` other servers have passed them on.
    pub(super) fn give_back(&mut self, charge: Charge, block: Block, hops: u8, now: Time) {
        let (key, partition) = (charge.key, charge.key.partition());
        if let Some(to) = self.ownership.route(partition, &self.links) {
            if hops < MAX_HOPS {
                let hops = hops + 1;
                self.links.send(
                    to,
                    Message::Refund {
                        charge,
                        block,
                        hops,
                    },
                );
            }
        } else if charge.limit.is_slots() {
            let number = block.receipt.position;
            self.counts.slots.release(Slot { key, number });
        } else if block.receipt.region.is_some() {
            self.refund_elsewhere(charge, block, now);
        } else if self.owns(partition, now) {
            self.refund_as_owner(charge, block, now);
        } else if !charge.is_strict && self.ownership.counts_elastic(partition, self.links.me) {
            let epoch = self.ownership.epoch(partition);
            deciding::refund(&mut self.counts.uncopied, charge, block, epoch, now);
            self.refund_as_owner(charge, block, now);
        }
    }

    fn refund_as_owner(&mut self, charge: Charge, block: Block, now: Time) {
        self.follow_promise(&charge, now);
        let mut surplus = 0;
        if !charge.is_strict {
            let mut own = charge;
            self.confine_elastic(&mut own, now);
            let epoch = self.ownership.epoch(charge.key.partition());
            surplus = deciding::refund(&mut self.counts.elastic, own, block, epoch, now);
            self.note_change(charge.key, now);
        } else if let Some(fleet) = self.ownership.fleet_mut() {
            surplus = fleet.refund_strict(
                charge,
                block,
                EngineState::new(&mut self.counts, &mut self.links, now),
            );
        }
        if charge.is_in_world() && surplus > 0 {
            self.repay(charge, surplus, now);
        }
    }
}
