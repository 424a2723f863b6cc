//! An owner's reports that its backup is silent.
//!
//! A sick owner reports its healthy backups too. If the leader dropped them at once, the owner would have the only
//! copy when its lease ends. So a report against a running gate waits until the owner has shown that it is healthy.

use alloc::collections::BTreeMap;

use weir_model::{
    Nanos,
    partition::{GateId, GateReport, RowEventKind},
};

use super::gates::{GateState, Gates};
use crate::timing::Timing;

/// The leases for which a report waits if the responses of the owner's host have been late now and then.
const LEASES_FOR_A_SUSPECT: u32 = 3;

/// The gates that one gate reports as silent, each with the gate's time of the first such report.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Accusations(BTreeMap<GateId, Nanos>);

impl Accusations {
    /// Follows a report. A gate that it does not name any more has responded.
    pub(super) fn record(&mut self, report: &GateReport) {
        let accused = report.events.iter().filter_map(|event| match event.kind {
            RowEventKind::Silent(gate) => {
                Some((gate, self.0.get(&gate).copied().unwrap_or(report.at)))
            }
            _ => None,
        });
        self.0 = accused.collect();
    }
}

/// Returns true if a row may lose the backup `accused` on this report of its owner.
pub(super) fn is_upheld(
    gates: &Gates,
    report: &GateReport,
    accused: GateId,
    timing: Timing,
    now: Nanos,
) -> bool {
    let live = gates.live(accused, timing, now);
    let has_stopped = gates.all.get(&accused).is_some_and(GateState::has_stopped);
    if has_stopped || live.is_some_and(GateState::is_sick) {
        return true;
    }
    let Some(owner) = gates.all.get(&report.gate.id) else {
        return false;
    };
    let has_lasted = |leases: u32| {
        let since = owner.accusations.0.get(&accused);
        since.is_some_and(|since| report.answered >= Some(*since + timing.lease * leases))
    };
    let is_lossy = owner.host.verdict.is_lossy;
    match (live, owner.host.is_suspect) {
        // A deaf leader misses the reports of healthy gates, but commits nothing, so its own gate gets no answer.
        (None, false) => has_lasted(0),
        (None, true) => has_lasted(0) && gates.is_gone(accused, timing, now),
        (Some(_), false) => !is_lossy && has_lasted(1),
        (Some(_), true) => !is_lossy && has_lasted(LEASES_FOR_A_SUSPECT),
    }
}
