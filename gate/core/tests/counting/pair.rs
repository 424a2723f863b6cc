//! Two linked engines.

use std::collections::BTreeMap;

use weir_gate_core::{
    Charge, Decision, Detached, Engine, GateId, Outcome, Output, Partition, Phase, Scope, Time,
};

use super::at_ms;

pub(super) const MAX_KEYS: usize = 30_000;

/// An engine, which detaches partitions as a gate does, or never.
pub(super) struct Server {
    pub engine: Engine,
    pub detached: BTreeMap<Partition, Detached>,
    detaches: bool,
}

impl Server {
    pub(super) fn new(engine: Engine, detaches: bool) -> Self {
        Self {
            engine,
            detached: BTreeMap::new(),
            detaches,
        }
    }

    pub(super) fn engine(&mut self, scope: Scope) -> &mut Engine {
        let needs_all = scope == Scope::All || !self.engine.allows_detached();
        for (_, detached) in self
            .detached
            .extract_if(.., |&one, _| needs_all || scope == Scope::One(one))
        {
            self.engine.attach(detached);
        }
        &mut self.engine
    }

    pub(super) fn charge(&mut self, charge: Charge, now: Time) -> Option<Outcome> {
        let partition = charge.key.partition();
        if let Some(outcome) = self
            .detached
            .get_mut(&partition)
            .and_then(|one| one.charge(charge, now))
        {
            return Some(outcome);
        }
        let decision = self.engine(Scope::One(partition)).charge(charge, now);
        if self.detaches {
            self.detached.extend(
                self.engine
                    .detach(partition, now)
                    .map(|one| (partition, one)),
            );
        }
        match decision {
            Decision::Now(outcome) => Some(outcome),
            Decision::Later(_) => None,
        }
    }

    pub(super) fn refund(&mut self, charge: Charge, outcome: Outcome, now: Time) {
        let partition = charge.key.partition();
        if !self
            .detached
            .get_mut(&partition)
            .is_some_and(|one| one.refund(charge, outcome.receipt, now))
        {
            self.engine(Scope::One(partition))
                .refund(charge, outcome.receipt, now);
        }
    }
}

/// Two servers with a link that delivers at once.
pub(super) struct Pair(pub [Server; 2]);

impl Pair {
    pub(super) fn new(detaches: bool) -> Self {
        let mut pair = Self([0, 1].map(|number| {
            let mut engine = Engine::new(GateId(number), MAX_KEYS);
            engine.link(GateId(1 - number), at_ms(0));
            Server::new(engine, detaches)
        }));
        for number in 0..2 {
            pair.deliver(at_ms(0));
            pair.0[number].engine.enter(Phase::Active, at_ms(0));
        }
        pair.tick(at_ms(0));
        pair
    }

    /// Delivers all messages, and returns the outcome that they have brought.
    pub(super) fn deliver(&mut self, now: Time) -> Option<Outcome> {
        let mut decided = None;
        loop {
            let outputs =
                Vec::from_iter(self.0.iter_mut().flat_map(|server| server.engine.outputs()));
            if outputs.is_empty() {
                return decided;
            }
            for output in outputs {
                match output {
                    Output::Send(GateId(to), message) => {
                        let server = &mut self.0[to as usize];
                        let scope = server.engine.scope_of(GateId(1 - to), &message);
                        server.engine(scope).receive(GateId(1 - to), message, now);
                    }
                    Output::Decided(_, outcome) => decided = Some(outcome),
                    Output::Store(_) | Output::Report | Output::Call(..) | Output::Reply(..) => {}
                }
            }
        }
    }

    pub(super) fn tick(&mut self, now: Time) {
        self.0
            .iter_mut()
            .for_each(|server| server.engine(Scope::All).tick(now));
        self.deliver(now);
    }

    pub(super) fn charge(
        &mut self,
        server: usize,
        charge: Charge,
        is_refunded: bool,
        now: Time,
    ) -> Outcome {
        let outcome = self.0[server]
            .charge(charge, now)
            .or(self.deliver(now))
            .expect("the owner answers");
        if is_refunded && !outcome.verdict.is_over() {
            self.0[server].refund(charge, outcome, now);
            self.deliver(now);
        }
        outcome
    }
}
