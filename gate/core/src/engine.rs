//! One server's part of the shared counters.

use core::time::Duration;

use crate::{
    Answer, Ask, Block, Charge, Member, Message, Outcome, Phase, Time, Verdict,
    counter::Excess,
    deciding,
    members::Members,
    peer::{Origin, Peer, Pending},
    recent::{Plan, Recent},
    table::Table,
};

/// The number of a charge that waits for its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(u64);

/// The result of [`Engine::charge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The charge is decided.
    Now(Outcome),
    /// The owner was asked. [`Output::Decided`] follows, unless [`Engine::give_up`] comes first.
    Later(Ticket),
}

/// Work for the code around the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message.
    Send(Member, Message),
    /// Pass an outcome to the caller that waits for it.
    Decided(Ticket, Outcome),
}

/// Figures of one engine. All but the first three only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Partitions that this server counts.
    pub partitions: u64,
    /// Other servers with a link to this one.
    pub peers: u64,
    /// Stored counters.
    pub keys: u64,
    /// Charges that the bound of keys refused, and received counters that found no room.
    pub keys_refused: u64,
    /// Requests that an owner answered in time.
    pub answered: u64,
    /// Requests that found no owner.
    pub not_owner: u64,
    /// Requests without an answer in time, or whose link broke.
    pub failed: u64,
    /// Charges that were decided by this server's share of the limit.
    pub without_owner: u64,
}

/// The counters of one server, and its part of the protocol between servers.
#[derive(Debug)]
pub struct Engine {
    members: Members,
    counters: Table,
    /// The use of this server's shares, by decisions without an owner.
    shares: Table,
    recent: Recent,
    last_id: u64,
    statistics: Statistics,
}

impl Engine {
    /// Returns an engine in [`Phase::Joining`]. One limit may have `max_keys` counters, and all limits
    /// together twice as many.
    #[must_use]
    pub fn new(me: Member, max_keys: usize) -> Self {
        Self {
            members: Members::new(me),
            counters: Table::new(max_keys),
            shares: Table::new(max_keys),
            recent: Recent::default(),
            last_id: 0,
            statistics: Statistics::default(),
        }
    }

    /// Decides a charge, or asks its owner.
    pub fn charge(&mut self, mut charge: Charge, now: Time) -> Decision {
        charge.key = charge.key.scoped(charge.limit);
        let mut ask = Ask {
            charge,
            is_admitted: false,
            wanted: 0,
            hops: 0,
        };
        if let Some(answer) = self.answer_as_owner(ask, now) {
            return Decision::Now(self.noted(answer.outcome));
        }
        let advance = match self.recent.plan(charge, self.members.servers(), now) {
            Plan::Decided(outcome) => return Decision::Now(outcome),
            Plan::Advance(outcome) => Some(outcome),
            Plan::Ask { wanted } => {
                ask.wanted = wanted;
                None
            }
        };
        ask.is_admitted = advance.is_some();
        let pending = Pending {
            ask,
            origin: advance.map_or(Origin::Caller, |_| Origin::Advance),
            asked_at: now.monotonic,
        };
        let id = self.next_id();
        if self.members.send_request(id, pending, now) {
            return advance.map_or(Decision::Later(Ticket(id)), Decision::Now);
        }
        self.recent.note(&pending, None, now.monotonic);
        Decision::Now(self.decide_without_owner(charge, now))
    }

    /// Decides a charge whose owner has not answered in time. Returns `None` if it is decided already.
    pub fn give_up(&mut self, Ticket(id): Ticket, now: Time) -> Option<Outcome> {
        let (member, mut pending) = self.members.remove_request(id)?;
        let mut outcome = None;
        if pending.origin == Origin::Caller {
            self.statistics.failed += 1;
            let decided = *outcome.insert(self.decide_without_owner(pending.ask.charge, now));
            let has_debt = decided.verdict == Verdict::Within && pending.ask.charge.hits > 0;
            pending.origin = Origin::Overdue { has_debt };
        }
        self.members.peer_mut(member)?.insert(id, pending);
        outcome
    }

    /// Handles a message from a server with a link.
    pub fn receive(&mut self, from: Member, message: Message, now: Time) {
        let Some(peer) = self.members.peer_mut(from) else {
            return;
        };
        peer.note_message(now.monotonic);
        match message {
            Message::Ask { id, ask } => {
                let pending = Pending {
                    ask,
                    origin: Origin::Relay(from, id),
                    asked_at: now.monotonic,
                };
                let id = self.next_id();
                self.dispatch(id, pending, now);
            }
            Message::Answer { id, answer } => {
                let Some(pending) = peer.remove(id) else {
                    return;
                };
                match (pending.origin, answer) {
                    (Origin::Overdue { .. }, _) => {}
                    (_, Some(_)) => self.statistics.answered += 1,
                    (_, None) => self.statistics.not_owner += 1,
                }
                self.complete(id, pending, answer, now);
            }
            Message::Refund {
                charge,
                block,
                hops,
            } => self.refund(charge, block, hops, now),
            Message::Status { phase, rows } => {
                if self.members.accept_status(from, phase, &rows) {
                    self.members.settle(&mut self.counters, now);
                }
            }
            Message::Counters {
                counters,
                hand_over,
            } => {
                for (key, counter) in counters {
                    self.statistics.keys_refused +=
                        u64::from(!self.counters.merge(key, counter, now));
                }
                if let Some((partition, row)) = hand_over {
                    self.members.accept_hand_over(partition, row);
                    self.members.settle(&mut self.counters, now);
                }
            }
        }
    }

    /// Adds a link to another server. An earlier link to it counts as broken.
    pub fn link(&mut self, member: Member, now: Time) {
        self.unlink(member, now);
        self.members.link(member);
    }

    /// Removes a broken link. The server's partitions and open requests go to the next owners.
    pub fn unlink(&mut self, member: Member, now: Time) {
        let Some(peer) = self.members.unlink(member) else {
            return;
        };
        self.members.settle(&mut self.counters, now);
        for (id, pending) in peer.into_pending() {
            if matches!(pending.origin, Origin::Overdue { .. }) {
                self.complete(id, pending, None, now);
            } else {
                self.statistics.failed += 1;
                self.dispatch(id, pending, now);
            }
        }
    }

    /// Returns true if a server has a link, and its rows have arrived.
    #[must_use]
    pub fn has_rows_of(&self, member: Member) -> bool {
        self.members
            .peer(member)
            .is_some_and(Peer::has_sent_message)
    }

    /// Enters a phase. Become active only with the rows of all reachable servers: a partition without
    /// a row starts empty.
    pub fn enter(&mut self, phase: Phase, now: Time) {
        self.members.enter(phase);
        self.tick(now);
    }

    /// Returns true if a leaving server has nothing more that another one could take.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.members.has_left(&self.counters)
    }

    /// Does the periodic work. Call it with each [`TICK`](crate::TICK).
    pub fn tick(&mut self, now: Time) {
        let blocks_until = match self.members.phase() {
            Phase::Leaving => Duration::MAX,
            Phase::Joining | Phase::Active => now.monotonic,
        };
        for (charge, block) in self.recent.tick(now.monotonic, blocks_until) {
            self.refund(charge, block, 0, now);
        }
        self.counters.sweep(now);
        self.shares.sweep(now);
        self.members.announce(&[]);
        self.members.settle(&mut self.counters, now);
    }

    /// Returns the work that earlier calls have left, in the order in which it has to be done.
    pub fn outputs(&mut self) -> impl Iterator<Item = Output> {
        self.members.outputs().drain(..)
    }

    /// Returns the present figures.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        Statistics {
            partitions: self.members.owned().count() as u64,
            peers: u64::from(self.members.servers().get() - 1),
            keys: self.counters.len() as u64,
            ..self.statistics
        }
    }

    /// Checks the bounds of memory.
    ///
    /// # Panics
    ///
    /// If an invariant is broken.
    pub fn check_invariants(&self) {
        self.counters.check_invariants();
        self.shares.check_invariants();
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Counts the outcome for a caller in the statistics, and returns it.
    fn noted(&mut self, outcome: Outcome) -> Outcome {
        self.statistics.keys_refused += u64::from(outcome.verdict == Verdict::TooManyKeys);
        outcome
    }

    fn answer_as_owner(&mut self, ask: Ask, now: Time) -> Option<Answer> {
        let epoch = self.members.own_epoch(ask.charge.key.partition())?;
        let servers = self.members.servers();
        Some(deciding::answer(
            &mut self.counters,
            ask,
            epoch,
            servers,
            now,
        ))
    }

    /// Answers a request here, sends it on, or ends it without an owner.
    fn dispatch(&mut self, id: u64, pending: Pending, now: Time) {
        let answer = self.answer_as_owner(pending.ask, now);
        if answer.is_some() || !self.members.send_request(id, pending, now) {
            self.complete(id, pending, answer, now);
        }
    }

    /// Passes the owner's answer, or the lack of one, to the origin of a request.
    fn complete(&mut self, id: u64, pending: Pending, answer: Option<Answer>, now: Time) {
        let charge = pending.ask.charge;
        match (pending.origin, answer) {
            (Origin::Relay(to, id), _) => {
                return self
                    .members
                    .outputs()
                    .push(Output::Send(to, Message::Answer { id, answer }));
            }
            (Origin::Caller, _) => {
                let outcome = match answer {
                    Some(answer) => self.noted(answer.outcome),
                    None => self.decide_without_owner(charge, now),
                };
                self.members
                    .outputs()
                    .push(Output::Decided(Ticket(id), outcome));
            }
            (Origin::Advance, None) => {
                self.counters.charge(charge, Excess::Counted, now);
            }
            // The owner has counted the hits after all.
            (Origin::Overdue { has_debt: true }, Some(answer))
                if charge.limit.is_window() || answer.outcome.verdict == Verdict::Within =>
            {
                self.counters
                    .charge(charge.with_hits(-charge.hits), Excess::Counted, now);
            }
            (Origin::Advance | Origin::Overdue { .. }, _) => {}
        }
        if let Some((charge, block)) = self.recent.note(&pending, answer, now.monotonic) {
            self.refund(charge, block, 0, now);
        }
    }

    fn refund(&mut self, charge: Charge, block: Block, hops: u8, now: Time) {
        match self.members.own_epoch(charge.key.partition()) {
            Some(epoch) => deciding::refund(&mut self.counters, charge, block, epoch, now),
            None => self.members.return_block(charge, block, hops),
        }
    }

    /// Decides by this server's share of the limit. Admitted hits become a debt to the next owner.
    fn decide_without_owner(&mut self, charge: Charge, now: Time) -> Outcome {
        self.statistics.without_owner += 1;
        let debt = self
            .counters
            .charge(charge.with_hits(0), Excess::Dropped, now);
        let count = match self.members.own_epoch(charge.key.partition()) {
            // The counters have arrived while the request waited.
            Some(_) => debt.after,
            None => self
                .recent
                .least_count(charge, now.monotonic)
                .saturating_add(debt.after),
        };
        let outcome = Outcome::at(charge, count, debt.reset);
        if outcome.verdict == Verdict::Over || charge.hits <= 0 {
            return outcome;
        }
        let limit = charge.limit.share(self.members.servers());
        let mut result = self
            .shares
            .charge(Charge { limit, ..charge }, Excess::Dropped, now);
        if result.verdict == Verdict::Within {
            result = self.counters.charge(charge, Excess::Counted, now);
        }
        match result.verdict {
            Verdict::Within => outcome,
            verdict => self.noted(Outcome::refusal(verdict, charge, result.reset)),
        }
    }
}
