//! The gate of a simulated node, as far as the leader sees it: reports, and copies that finish at once.

use std::net::{Ipv4Addr, SocketAddr};

use weir_model::{
    Nanos, NodeId,
    health::GateHealth,
    partition::{
        Gate, GateId, GateLease, GatePhase, GateReport, HostGates, RowEvent, RowEventKind, StoreId,
        Version,
    },
};

const PORT: u16 = 7947;
const REQUESTS_PER_TICK: u64 = 100;
const UNIX_S: u64 = 1_800_000_000;

/// A gate, given by its next report.
pub(crate) struct SimulatedGate(GateReport);

impl SimulatedGate {
    pub(crate) fn new(node: NodeId, random: u64) -> Self {
        Self(GateReport {
            gate: Gate {
                id: GateId(random),
                node,
                store: StoreId(!random),
                address: SocketAddr::from((Ipv4Addr::from(random as u32), PORT)),
            },
            at: Nanos::ZERO,
            unix_s: UNIX_S,
            answered: None,
            table: Version::default(),
            requests: 0,
            phase: GatePhase::Serving,
            has_disk: true,
            health: GateHealth::default(),
            events: Vec::new(),
            last_table: None,
            unreached: Vec::new(),
        })
    }

    pub(crate) fn report(&mut self, now: Nanos) -> HostGates {
        self.0.at = now;
        self.0.requests += REQUESTS_PER_TICK;
        let reports = vec![self.0.clone()];
        HostGates {
            reports,
            ended: Vec::new(),
        }
    }

    pub(crate) fn accept(&mut self, lease: &GateLease) {
        (self.0.answered, self.0.table) = (Some(lease.anchor), lease.version);
        // Each lease has all changes since the last report.
        self.0.events.clear();
        let me = self.0.gate;
        for &(partition, ref row) in lease.changes.iter().flat_map(|table| &table.rows) {
            let kind = if row.is_moving && row.backup.is_some_and(|backup| backup.gate == me) {
                RowEventKind::Taken
            } else if row.owner == me && row.next_backup.is_some() {
                RowEventKind::Copied
            } else {
                continue;
            };
            let version = row.version;
            self.0.events.push(RowEvent {
                partition,
                version,
                kind,
            });
        }
    }
}
