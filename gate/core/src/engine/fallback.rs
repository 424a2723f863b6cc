//! Decisions without the owner: by this server's share of the limit, and by the count in the key's copy.

use super::{charging::Decision, state::Engine};
use crate::{
    GateId,
    counter::Excess,
    deciding,
    limit::{Charge, Outcome, Receipt, Remote, Verdict},
    links::{Output, Ticket},
    message::{Answer, Ask, Message},
    peer::{Origin, Pending},
    slots::RENEWAL_PERIOD,
    time::Time,
};

impl Engine {
    /// Asks the backup for the count of a charge whose owner is late, so that [`Engine::give_up`] has it. Call it
    /// after half of the timeout.
    pub fn consult_backup(&mut self, Ticket(id): Ticket, now: Time) {
        let Some((owner, &mut Pending { ask, asked_at, .. })) = self.links.request(id) else {
            return;
        };
        // An owner that still sends is overloaded, and further messages would add to the load.
        let is_busy = self.links.peers[&owner].has_sent_since(asked_at);
        let debt = self.counts.debts.read(ask.charge, now).before;
        if !ask.reads_copy && (!is_busy || self.needs_count(ask.charge, debt)) {
            self.last_id += 1;
            self.ask_backup(self.last_id, ask, Origin::Lookup(id), now);
        }
    }

    /// Decides a charge whose owner has not answered in time. Returns `None` if it is decided already.
    pub fn give_up(&mut self, Ticket(id): Ticket, now: Time) -> Option<Outcome> {
        self.notice_pause(now);
        if let Some(members) = self.ownership.members_mut()
            && let Some(held) = members.barrier.remove(id)
        {
            self.recent.note(&held, None, now.monotonic);
            return Some(self.decide_without_owner(held.ask, None, now));
        }
        let overdue = |has_debt| Origin::Overdue { has_debt };
        // This gate is the owner, and has no tokens.
        if let Some(waiting) = self.regions.waiting_request(id) {
            let origin = core::mem::replace(&mut waiting.origin, overdue(false));
            let mut refusal = Outcome::unavailable(waiting.ask.charge);
            refusal.remote = Remote::Unreachable;
            return (origin == Origin::Caller).then_some(refusal);
        }
        if let Some(held) = self
            .ownership
            .fleet_mut()
            .and_then(|fleet| fleet.held_request(id))
        {
            let (ask, origin) = (
                held.ask,
                core::mem::replace(&mut held.origin, overdue(false)),
            );
            return (origin == Origin::Caller).then(|| self.decide_without_owner(ask, None, now));
        }
        let (member, mut pending) = self.links.remove_request(id)?;
        let mut outcome = None;
        if pending.origin == Origin::Caller {
            self.statistics.failed += 1;
            let decided =
                *outcome.insert(self.decide_without_owner(pending.ask, pending.copied_count, now));
            pending.origin =
                overdue(decided.verdict == Verdict::Within && pending.ask.charge.hits > 0);
        }
        self.links.peers.get_mut(&member)?.insert(id, pending);
        outcome
    }

    /// Decides a charge that cannot reach its owner, once the backup has reported the count.
    pub(super) fn fall_back(&mut self, id: u64, ask: Ask, now: Time) -> Decision {
        match self.ask_backup(id, ask, Origin::Caller, now) {
            true => Decision::Later(Ticket(id)),
            false => Decision::Now(self.decide_without_owner(ask, None, now)),
        }
    }

    /// Returns false if no other server has a copy to ask for.
    fn ask_backup(&mut self, id: u64, ask: Ask, origin: Origin, now: Time) -> bool {
        let members = self
            .ownership
            .members()
            .filter(|_| !ask.charge.limit.is_slots());
        let backup = members.and_then(|members| members.backup(ask.charge.key.partition()));
        let lookup = Pending::new(
            Ask {
                reads_copy: true,
                ..ask
            },
            origin,
            now.monotonic,
        );
        backup.is_some_and(|to| self.links.ask(to, id, lookup, now.monotonic))
    }

    /// Reports a key's count to another server, with the hits that were admitted here without the owner.
    pub(super) fn read_copy(&mut self, from: GateId, id: u64, ask: Ask, now: Time) {
        let read = ask.charge.with_hits(0);
        let partition = read.key.partition();
        let is_current =
            (self.ownership.members()).is_some_and(|members| members.has_current_counts(partition));
        let answer = is_current.then(|| {
            let copy = self.table_of(partition).read(read, now);
            let count = copy
                .after
                .saturating_add(self.counts.debts.read(read, now).after);
            let mut outcome = Outcome::at(read, count, copy.reset);
            if !self.owns(partition, now) {
                outcome.receipt.epoch = Receipt::WITHOUT_OWNER;
            }
            Answer {
                outcome,
                block: None,
            }
        });
        self.links.send(from, Message::Answer { id, answer });
    }

    /// Handles the backup's answer, or the lack of one.
    pub(super) fn complete_lookup(
        &mut self,
        id: u64,
        lookup: Pending,
        answer: Option<Answer>,
        now: Time,
    ) {
        let count = answer.map(|answer| answer.outcome.after);
        if lookup.origin == Origin::Caller {
            // The backup has taken the partition meanwhile.
            if answer.is_some_and(|answer| answer.outcome.has_owner()) {
                let ask = Ask {
                    reads_copy: false,
                    ..lookup.ask
                };
                return self.dispatch(id, Pending { ask, ..lookup }, now);
            }
            let outcome = self.decide_without_owner(lookup.ask, count, now);
            self.links
                .outputs
                .push(Output::Decided(Ticket(id), outcome));
        } else if let Origin::Lookup(id) = lookup.origin
            && let Some((_, late)) = self.links.request(id)
        {
            late.copied_count = count;
        }
    }

    /// Decides by this server's share of the limit. A strict limit refuses, since its owner may still admit.
    fn decide_without_owner(&mut self, ask: Ask, copied_count: Option<u64>, now: Time) -> Outcome {
        if ask.charge.is_strict {
            return self.noted(Outcome::unavailable(ask.charge));
        }
        self.statistics.without_owner += 1;
        let charge = ask.charge.with_hits(ask.charge.hits).without_headroom();
        let share = Charge {
            limit: (charge.limit).share(self.ownership.servers(&self.links), charge.tokens()),
            // The overdraft of a quota stands for the earlier hits of the same request.
            overdraft: if charge.limit.is_window() {
                ask.charge.overdraft
            } else {
                0
            },
            ..charge
        };
        let epoch = Receipt::WITHOUT_OWNER;
        if charge.limit.is_slots() {
            let position = ask.slot;
            let held = self.held_slots.count(charge.key);
            let outcome = match share.exceeds(held) && !charge.exceeds(held) {
                true => Outcome::unavailable(charge),
                false => Outcome::at(share, held, RENEWAL_PERIOD),
            };
            return Outcome {
                receipt: Receipt::new(epoch, position),
                ..outcome
            };
        }
        let outcome = self.charge_share(charge, share, copied_count, now);
        self.statistics.keys_refused += u64::from(outcome.verdict == Verdict::TooManyKeys);
        // The outcome may have the window of a copy, which an owner whose clock is ahead has begun.
        let reset = self.shares.read(share.with_hits(0), now).reset;
        Outcome {
            receipt: deciding::receipt(charge, Outcome { reset, ..outcome }, epoch, now),
            ..outcome
        }
    }

    /// Charges this server's share, unless the limit is known to be used up. Admitted hits become a debt to the
    /// next owner. A refusal by the share alone does not show that the client is over its limit.
    fn charge_share(
        &mut self,
        charge: Charge,
        share: Charge,
        copied_count: Option<u64>,
        now: Time,
    ) -> Outcome {
        let read = charge.with_hits(0);
        let debt = self.counts.debts.charge(read, Excess::Dropped, now);
        let copy = self.table_of(charge.key.partition()).read(read, now);
        let (least, refill_time) = self.recent.least_count(charge, now.monotonic);
        let known = copy.after.max(copied_count.unwrap_or(0)).max(least);
        let outcome = Outcome::at(
            charge,
            known.saturating_add(debt.after),
            debt.reset.max(copy.reset).max(refill_time),
        );
        if outcome.verdict == Verdict::Over || charge.hits <= 0 {
            return outcome;
        }
        if !self.fits_remainder(charge, known, debt.after, copied_count.is_some()) {
            return Outcome::unavailable(charge);
        }
        let mut result = self.shares.charge(share, Excess::Dropped, now);
        if result.verdict == Verdict::Within {
            result = self.counts.debts.charge(charge, Excess::Counted, now);
        }
        match result.verdict {
            Verdict::Within => outcome,
            Verdict::Over => Outcome::unavailable(charge),
            verdict => Outcome::refusal(verdict, charge, result.reset),
        }
    }

    /// Returns true if a charge fits what is left of its limit, even if all servers admit as much as this one.
    fn fits_remainder(&self, charge: Charge, count: u64, debt: u64, is_from_backup: bool) -> bool {
        let Some(members) = self.ownership.members() else {
            return true;
        };
        let partition = charge.key.partition();
        if is_from_backup || members.has_current_counts(partition) {
            let left = charge.limit.capacity().saturating_sub(count);
            return debt.saturating_add_signed(charge.hits)
                <= left / members.stand_ins(partition, &self.links);
        }
        let has_copy =
            members.barrier.is_closed_for(partition) || members.backup(partition).is_some();
        !(has_copy && self.needs_count(charge, debt))
    }

    /// Returns true if a charge is too much to admit on the guess that its key is not used up.
    fn needs_count(&self, charge: Charge, debt: u64) -> bool {
        let tolerance = charge.limit.tolerance(self.ownership.servers(&self.links));
        charge.is_lasting() && debt.saturating_add_signed(charge.hits) > tolerance
    }
}
