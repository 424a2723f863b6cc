//! The clients of limits with minimums. A request asks its holder's bucket first, and then the limit.

use weir_gate_core::{Charge, GateId, Outcome, Receipt, Verdict};

use super::{
    accounts::Request,
    limits::{Customer, USED_PARTITIONS},
};
use crate::world::World;

/// The stage of a request for a limit with minimums.
#[derive(Clone, Copy, Debug)]
pub(super) enum Round {
    /// It asks its holder's bucket, and then this counter.
    Holder(Customer),
    /// It asks the limit, after this holder's bucket has admitted it.
    Within(Customer, Receipt),
}

impl World {
    /// Sends a request to the shared limit of this run. The first holder sends more than the whole rate, and the others
    /// stay below their parts on average.
    pub(super) fn send_shared_request(&mut self, gate: GateId) {
        let name = ["strict shared", "elastic shared"][self.settings.seed as usize % 2];
        let shared = Customer::of(name, 0);
        let rng = &mut self.gates.rng;
        let holder = if rng.one_in(3) {
            rng.index(USED_PARTITIONS)
        } else {
            0
        };
        let hits = 1 + rng.below(shared.limit().max_hits);
        self.ask_as_holder(gate, shared, holder, hits);
    }

    /// Sends a gate a request for a limit with minimums.
    pub fn ask_as_holder(&mut self, gate: GateId, shared: Customer, holder: usize, hits: u64) {
        let holder = Customer {
            limit: shared.limit + 1,
            partition: holder,
        };
        // Its cost is not known yet, since the limit may refuse it.
        let request = self
            .gates
            .oracle
            .open(holder, holder.charge(hits, false), 0, self.now);
        self.submit(
            gate,
            Request {
                round: Some(Round::Holder(shared)),
                ..request
            },
        );
    }

    pub(super) fn end_round(&mut self, gate: GateId, (request, outcome): (Request, Outcome)) {
        let Some(round) = request.round else { return };
        let is_within = outcome.verdict == Verdict::Within;
        let hits = request.hits();
        match round {
            Round::Holder(shared) => {
                let charge = Charge {
                    is_within_minimum: is_within,
                    ..shared.charge(hits, false)
                };
                let round = is_within.then_some(Round::Within(request.customer, outcome.receipt));
                let next = self.gates.oracle.open(shared, charge, hits, self.now);
                self.submit(gate, Request { round, ..next });
            }
            Round::Within(..) if is_within => {}
            Round::Within(holder, receipt) => {
                self.with_engine(gate, |engine, now| {
                    engine.refund(holder.charge(hits, false), receipt, now)
                });
            }
        }
    }
}
