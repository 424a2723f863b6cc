//! The news of a host's gates, between two reports of its node.

use alloc::{collections::VecDeque, vec::Vec};
use core::{mem, time::Duration};

use weir_model::{
    Nanos,
    partition::{GateId, GateReport, HostGates, MAX_GATES_PER_HOST},
};

/// The time for which the end of a gate is repeated, since reports may be lost. If all are, its lease ends.
const END_REPEATED_FOR: Duration = Duration::from_secs(3);

/// Collects the reports of a host's gates. Each is passed on once, so a stopped gate renews no lease.
#[derive(Clone, Debug, Default)]
pub struct GateNews {
    reports: Vec<GateReport>,
    ended: VecDeque<(GateId, Nanos)>,
}

impl GateNews {
    /// Replaces a gate's earlier report. Gates beyond [`MAX_GATES_PER_HOST`] are left out.
    pub fn record(&mut self, report: GateReport) {
        self.reports.retain(|known| known.gate.id != report.gate.id);
        if self.reports.len() < MAX_GATES_PER_HOST {
            self.reports.push(report);
        }
    }

    /// Records that a gate's process has certainly ended.
    pub fn record_end(&mut self, gate: GateId, now: Nanos) {
        self.reports.retain(|known| known.gate.id != gate);
        if self.ended.len() == MAX_GATES_PER_HOST {
            self.ended.pop_front();
        }
        self.ended.push_back((gate, now));
    }

    /// Returns the news for the node's next report.
    pub fn take(&mut self, now: Nanos) -> HostGates {
        self.ended.retain(|&(_, at)| now - at < END_REPEATED_FOR);
        HostGates {
            reports: mem::take(&mut self.reports),
            ended: self.ended.iter().map(|&(gate, _)| gate).collect(),
        }
    }
}
