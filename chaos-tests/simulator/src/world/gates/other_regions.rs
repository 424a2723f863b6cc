//! The gates of a fleet in a world: their worldwide charges, their streams to other regions, and the events that the
//! oracle over all regions needs.

use std::collections::BTreeSet;

use weir_gate_core::{Charge, Clearing, Engine, Family, GateId, Time};
use weir_model::Nanos;

use super::{accounts::Request, limits::Customer, oracle::Answer, state::Process};
use crate::world::World;

/// The gates that have decided a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Counted {
    /// The owners of all regions.
    Owners,
    /// The owner of this epoch, after the leader has replaced it.
    ReplacedOwner(u64),
    /// A gate without an owner, as one of this many.
    Share(GateId, u32),
}

/// An event of a fleet that matters to worldwide limits.
#[derive(Debug)]
pub(crate) enum RequestEvent {
    Admission(Box<Answer>, Counted),
    /// The owner of this partition has failed.
    Failure(usize),
    /// An exception of strict limits has cost this partition its counts.
    Exception(usize),
    Reset(Customer),
}

impl World {
    /// Returns the gates whose processes run now, oldest first.
    pub(crate) fn running_gates(&self) -> Vec<GateId> {
        self.gates
            .matching(|process| process.stopped_until <= self.now)
    }

    /// Passes an input to a gate, unless its process has ended or is stopped.
    pub(crate) fn pass_to_gate(&mut self, gate: GateId, input: impl FnOnce(&mut Engine, Time)) {
        let process = self.gates.processes.get(&gate);
        if process.is_some_and(|process| process.stopped_until <= self.now) {
            self.with_engine(gate, input);
        }
    }

    /// Returns the charge that a host of a region makes, with the numbers and the portion that it has.
    pub(super) fn worldwide_charge(&self, host: usize, customer: Customer, hits: u64) -> Charge {
        let region = self.region();
        let is_lowered = region.are_lowered[host];
        let mut charge = customer.charge(hits, is_lowered);
        // The first token is the reserve, and the others are the estimate of a prompt.
        charge.overdraft = (customer.limit().max_overdraft).min(hits.saturating_sub(1) as u32);
        // A plan lowers the quota to the smallest of the file, an override below that, and a new file lowers the smallest.
        let is_member = match customer.partition {
            0 => is_lowered,
            1 => !is_lowered,
            2 => true,
            _ => false,
        };
        (charge.apportioned(Some(&region.copies[host]), self.gate_time(host).unix))
            .in_family(Family::of(customer.limit().name).with_member(is_member))
    }

    /// Resets this region's part of a key.
    pub(crate) fn reset_key(&mut self, customer: Customer) {
        let serves = |one: &Process| one.is_serving() && one.stopped_until <= self.now;
        let serving = self.gates.matching(serves);
        let Some(&gate) = serving.get(self.gates.rng.index(serving.len())) else {
            return;
        };
        let read = self.worldwide_charge(self.gates.processes[&gate].host, customer, 0);
        let request = Request {
            charge: read.cleared(Some(Clearing::Reset)),
            is_afterwards: true,
            ..self.gates.oracle.open(customer, read, 0, self.now)
        };
        self.note(|| format!("{gate:?} resets {customer:?}"));
        self.note_request_event(RequestEvent::Reset(customer));
        self.submit(gate, request);
    }

    /// Records an event for the oracle over all regions, if the fleet is one.
    pub(super) fn note_request_event(&mut self, event: RequestEvent) {
        if let Some(region) = &mut self.region {
            region.request_events.push(event);
        }
    }

    /// Records an admitted request for that oracle.
    pub(super) fn note_admission(&mut self, answer: Answer) {
        let Some(region) = &mut self.region else {
            return;
        };
        region.admissions += 1;
        let customer = answer.request.customer;
        let receipt = answer.outcome.receipt;
        let is_replaced =
            (self.row(customer.partition)).is_some_and(|row| row.epoch != receipt.epoch);
        let counted = match customer.limit().is_strict || receipt.region.is_some() {
            false if !answer.outcome.has_owner() => Counted::Share(answer.gate, answer.gates),
            false if is_replaced => Counted::ReplacedOwner(receipt.epoch),
            _ => Counted::Owners,
        };
        self.note_request_event(RequestEvent::Admission(Box::new(answer), counted));
    }

    /// Returns the time since which all gates have what they need to decide the requests of a partition.
    pub(crate) const fn healthy_since(&self, partition: usize) -> Option<Nanos> {
        self.gates.oracle.histories[partition].healthy_since
    }

    /// Returns the seeds and origins of the tables that gates follow, once a host has begun a second fleet (exception 7).
    pub(crate) fn rival_fleets(&self) -> Option<BTreeSet<([u64; 2], u64)>> {
        let gates = self.gates.processes.values();
        let tables = gates.filter_map(|one| one.engine.newest_table());
        (!self.gates.oracle.lineage.second_fleets.is_empty())
            .then(|| (tables.map(|table| (table.seed, table.origin.since_s))).collect())
    }
}
