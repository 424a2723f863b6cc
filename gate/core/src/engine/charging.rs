//! The path of a charge: to this server's counters, to their owner, or to this server's share.

use weir_bucket::mix;
use weir_model::partition::GateId;

use super::state::Engine;
use crate::{
    counter::Excess,
    crowding::Room,
    deciding,
    fleet::EngineState,
    limit::{Charge, Outcome, Receipt, Verdict},
    links::{MAX_HOPS, Output, Ticket},
    message::{Answer, Ask, Block, Message},
    peer::{Origin, Pending},
    recent::Plan,
    rules::Mutation,
    slots::{RENEWAL_PERIOD, Slot},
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
enum Local {
    Answered(Answer),
    /// The answer waits for its mark or its copy.
    Held,
    NotOwner,
}

impl Engine {
    /// Decides a charge, or asks its owner. An admitted charge of slots needs [`Engine::hold`].
    pub fn charge(&mut self, charge: Charge, now: Time) -> Decision {
        self.statistics.charges += 1;
        let (id, mut pending) = self.request(charge, now);
        let charge = pending.ask.charge;
        match self.decide_as_owner(id, pending, now) {
            Local::Answered(answer) => return Decision::Now(self.noted(answer.outcome)),
            Local::Held => return Decision::Later(Ticket(id)),
            Local::NotOwner => {}
        }
        let mut advance = None;
        let is_lent = !charge.is_strict
            || (self.ownership.fleet()).is_some_and(|fleet| fleet.breaks(Mutation::StrictBlocks));
        // The processes of a gate alone ask each other for every hit: a block in a file would stay spent.
        if is_lent && !charge.limit.is_slots() && !self.changes.is_tracked() {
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
                Plan::Advance(outcome) => {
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
        Decision::Now(self.decide_without_owner(pending.ask, now))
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

    /// Decides a charge whose owner has not answered in time. Returns `None` if it is decided already.
    pub fn give_up(&mut self, Ticket(id): Ticket, now: Time) -> Option<Outcome> {
        let overdue = |has_debt| Origin::Overdue { has_debt };
        if let Some(held) = self
            .ownership
            .fleet_mut()
            .and_then(|fleet| fleet.held_request(id))
        {
            let (ask, origin) = (
                held.ask,
                core::mem::replace(&mut held.origin, overdue(false)),
            );
            return (origin == Origin::Caller).then(|| self.decide_without_owner(ask, now));
        }
        let (member, mut pending) = self.links.remove_request(id)?;
        let mut outcome = None;
        if pending.origin == Origin::Caller {
            self.statistics.failed += 1;
            let decided = *outcome.insert(self.decide_without_owner(pending.ask, now));
            pending.origin =
                overdue(decided.verdict == Verdict::Within && pending.ask.charge.hits > 0);
        }
        self.links.peers.get_mut(&member)?.insert(id, pending);
        outcome
    }

    /// Returns this server's room for further keys of a charge's limit. Keys are spread evenly, so other owners have
    /// about as much.
    #[must_use]
    pub fn room(&self, charge: &Charge) -> Room {
        match charge.is_strict {
            true => self.counts.strict.room(charge.key),
            false => self.counts.elastic.room_for_clients(charge.key),
        }
    }

    /// Renews the slot of an admitted charge until it is refunded. Other charges need nothing.
    pub fn hold(&mut self, charge: Charge, receipt: Receipt) {
        if charge.limit.is_slots() {
            let (key, number) = (charge.scoped().key, receipt.position);
            self.held_slots.all.insert(Slot { key, number });
        }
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
            let limit = charge.limit.share(self.ownership.servers(&self.links));
            deciding::refund(
                &mut self.shares,
                Charge { limit, ..charge },
                block,
                receipt.epoch,
                now,
            );
            return deciding::refund(&mut self.counts.debts, charge, block, receipt.epoch, now);
        }
        self.give_back(charge, Block { tokens, receipt }, 0, now);
    }

    fn request(&mut self, charge: Charge, now: Time) -> (u64, Pending) {
        self.last_id += 1;
        let mut ask = Ask {
            charge: charge.scoped(),
            is_admitted: false,
            wanted: 0,
            slot: 0,
            hops: 0,
        };
        if charge.limit.is_slots() {
            ask.charge = ask.charge.with_hits(charge.hits.clamp(0, 1));
            ask.slot = mix(self.links.me.0.wrapping_add(mix(self.last_id)));
        }
        let (origin, asked_at) = (Origin::Caller, now.monotonic);
        (
            self.last_id,
            Pending {
                ask,
                origin,
                asked_at,
            },
        )
    }

    /// Handles another server's request.
    pub(super) fn relay(&mut self, from: GateId, id: u64, ask: Ask, now: Time) {
        self.last_id += 1;
        let (origin, asked_at) = (Origin::Relay(from, id), now.monotonic);
        self.dispatch(
            self.last_id,
            Pending {
                ask,
                origin,
                asked_at,
            },
            now,
        );
    }

    /// Counts the outcome for a caller in the statistics, and returns it.
    fn noted(&mut self, outcome: Outcome) -> Outcome {
        self.statistics.keys_refused += u64::from(outcome.verdict == Verdict::TooManyKeys);
        self.statistics.unavailable += u64::from(outcome.verdict == Verdict::Unavailable);
        outcome
    }

    fn decide_as_owner(&mut self, id: u64, pending: Pending, now: Time) -> Local {
        let ask @ Ask { charge, .. } = pending.ask;
        let partition = charge.key.partition();
        if !self.owns(partition, now) {
            return Local::NotOwner;
        }
        let epoch = self.ownership.epoch(partition);
        let outcome = if charge.limit.is_slots() {
            let position = ask.slot;
            Some(Outcome {
                receipt: Receipt { epoch, position },
                ..self.counts.slots.grant(charge, ask.slot, now.monotonic)
            })
        } else if !charge.is_strict {
            self.note_change(charge.key);
            let servers = self.ownership.servers(&self.links);
            return Local::Answered(deciding::answer(
                &mut self.counts.elastic,
                ask,
                epoch,
                servers,
                now,
            ));
        } else if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.decide_strict(
                id,
                pending,
                EngineState::new(&mut self.counts, &mut self.links, now),
            )
        } else {
            Some(Outcome::unavailable(charge))
        };
        let block = None;
        outcome.map_or(Local::Held, |outcome| {
            Local::Answered(Answer { outcome, block })
        })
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
        let admitted = answer
            .map(|answer| answer.outcome)
            .filter(|outcome| outcome.verdict == Verdict::Within);
        match (pending.origin, answer) {
            (Origin::Relay(to, id), _) => {
                return self.links.send(to, Message::Answer { id, answer });
            }
            (Origin::Caller, _) => {
                let outcome = match answer {
                    Some(answer) => self.noted(answer.outcome),
                    None => self.decide_without_owner(pending.ask, now),
                };
                self.links
                    .outputs
                    .push(Output::Decided(Ticket(id), outcome));
            }
            (Origin::Advance, None) => {
                self.counts.debts.charge(charge, Excess::Counted, now);
            }
            // The owner has counted the hits after all.
            (Origin::Overdue { has_debt: true }, Some(_)) if !charge.limit.is_slots() => {
                if admitted.is_some() || charge.limit.counts_refusals() {
                    (self.counts.debts).charge(
                        charge.with_hits(-charge.hits),
                        Excess::Counted,
                        now,
                    );
                }
            }
            // The owner has admitted a request that this server has refused.
            (Origin::Overdue { has_debt: false }, _)
                if !charge.limit.counts_refusals() && !pending.ask.is_admitted =>
            {
                if let (Some(outcome), Ok(tokens)) = (admitted, u32::try_from(charge.hits)) {
                    let receipt = outcome.receipt;
                    self.give_back(charge.with_hits(0), Block { tokens, receipt }, 0, now);
                }
            }
            (Origin::Advance | Origin::Overdue { .. }, _) => {}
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
        } else if self.owns(partition, now) {
            self.refund_as_owner(charge, block, now);
        }
    }

    fn refund_as_owner(&mut self, charge: Charge, block: Block, now: Time) {
        if !charge.is_strict {
            let epoch = self.ownership.epoch(charge.key.partition());
            deciding::refund(&mut self.counts.elastic, charge, block, epoch, now);
            self.note_change(charge.key);
        } else if let Some(fleet) = self.ownership.fleet_mut() {
            fleet.refund_strict(
                charge,
                block,
                EngineState::new(&mut self.counts, &mut self.links, now),
            );
        }
    }

    /// Decides by this server's share of the limit. A strict limit refuses, since its owner may still admit.
    fn decide_without_owner(&mut self, ask: Ask, now: Time) -> Outcome {
        if ask.charge.is_strict {
            return self.noted(Outcome::unavailable(ask.charge));
        }
        self.statistics.without_owner += 1;
        let charge = ask.charge.with_hits(ask.charge.hits);
        let share = Charge {
            limit: charge.limit.share(self.ownership.servers(&self.links)),
            ..charge
        };
        let epoch = Receipt::WITHOUT_OWNER;
        if charge.limit.is_slots() {
            let position = ask.slot;
            let outcome = Outcome::at(share, self.held_slots.count(charge.key), RENEWAL_PERIOD);
            return Outcome {
                receipt: Receipt { epoch, position },
                ..outcome
            };
        }
        let outcome = self.charge_share(charge, share, now);
        Outcome {
            receipt: deciding::receipt(charge, outcome, epoch, now),
            ..self.noted(outcome)
        }
    }

    /// Charges this server's share, unless the limit is known to be used up. Admitted hits become a debt to the
    /// next owner.
    fn charge_share(&mut self, charge: Charge, share: Charge, now: Time) -> Outcome {
        let read = charge.with_hits(0);
        let debt = self.counts.debts.charge(read, Excess::Dropped, now);
        let copy = self.counts.elastic.read(read, now);
        let known = copy
            .after
            .max(self.recent.least_count(charge, now.monotonic));
        let outcome = Outcome::at(
            charge,
            known.saturating_add(debt.after),
            debt.reset.max(copy.reset),
        );
        if outcome.verdict == Verdict::Over || charge.hits <= 0 {
            return outcome;
        }
        let mut result = self.shares.charge(share, Excess::Dropped, now);
        if result.verdict == Verdict::Within {
            result = self.counts.debts.charge(charge, Excess::Counted, now);
        }
        match result.verdict {
            Verdict::Within => outcome,
            verdict => Outcome::refusal(verdict, charge, result.reset),
        }
    }
}
