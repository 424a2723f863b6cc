//! One region with two gates. Requests and calls enter at the first one, whichever owns the keys.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use weir_gate_core::{Engine, GateId, Mutation, Output, Partition, Time};
use weir_model::{
    Nanos, NodeId, Term,
    message::Shared,
    partition::{Gate, GateLease, Replica, Row, StoreId, Table, Version},
    regions::Portion,
};

/// The number of gates.
pub(super) const GATES: usize = 2;
/// The bound of keys of each.
const MAX_KEYS: usize = 100_000;
/// A lease that no run outlasts.
const LEASE: Duration = Duration::from_hours(24 * 400);

#[derive(Debug)]
pub(super) struct Site {
    pub(super) gates: [Engine; GATES],
    pub(super) portion: Portion,
    epoch: u64,
}

impl Site {
    /// Returns linked gates without a table.
    pub(super) fn new(portion: Portion, broken: Option<Mutation>, now: Time) -> Self {
        let gates = std::array::from_fn(|index| {
            let Gate { id, store, .. } = gate(index);
            let mut engine = Engine::in_fleet(id, MAX_KEYS, store, Vec::new(), now);
            broken.into_iter().for_each(|rule| engine.break_rule(rule));
            engine.link(gate(1 - index).id, now);
            engine
        });
        Self {
            gates,
            portion,
            epoch: 0,
        }
    }

    /// Returns the gate that owns the keys.
    pub(super) const fn owner(&self) -> usize {
        (self.epoch as usize + 1) % GATES
    }

    /// Makes the other gate the owner in a new epoch, and the last one its backup.
    pub(super) fn appoint(&mut self, now: Time) {
        self.epoch += 1;
        let version = Version {
            term: Term(1),
            change: self.epoch,
        };
        let row = Row {
            version,
            epoch: self.epoch,
            owner: gate(self.owner()),
            backup: Some(Replica {
                gate: gate(1 - self.owner()),
                since: version,
            }),
            next_backup: None,
            is_moving: false,
            gaps: Vec::new(),
        };
        let table = Shared::new(Table {
            version,
            gates: GATES as u32,
            rows: vec![(Partition(0), row)],
            portion: Some(Shared::new(self.portion.clone())),
            ..Table::default()
        });
        for (index, engine) in self.gates.iter_mut().enumerate() {
            let lease = GateLease {
                gate: gate(index).id,
                anchor: Nanos::ZERO,
                lease: LEASE,
                version,
                base: Version::default(),
                changes: Some(table.clone()),
                is_cut_off: false,
                boot_unix_ms: None,
                verdict: Default::default(),
            };
            engine.accept_lease(&lease, now);
        }
    }

    /// Carries out all messages between the gates, and all writes. Returns the other outputs, each with its gate.
    pub(super) fn settle(&mut self, now: Time) -> Vec<(usize, Output)> {
        let mut others = Vec::new();
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for from in 0..GATES {
                for output in Vec::from_iter(self.gates[from].outputs()) {
                    is_busy = true;
                    match output {
                        Output::Send(_, message) => {
                            self.gates[1 - from].receive(gate(from).id, message, now);
                        }
                        Output::Store(_) => self.gates[from].stored(now),
                        Output::Report => {}
                        other => others.push((from, other)),
                    }
                }
            }
        }
        others
    }
}

fn gate(index: usize) -> Gate {
    Gate {
        id: GateId(2 * index as u64 + 2),
        node: NodeId::from_u128(index as u128 + 1),
        store: StoreId(index as u64 + 1),
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
    }
}
