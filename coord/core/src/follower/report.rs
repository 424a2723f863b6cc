//! The node's reports, and the time between them, which a busy leader lengthens.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    Amount, Nanos,
    health::HostHealth,
    message::{LimitReport, Report, Timestamp},
    partition::HostGates,
};

use super::Follower;

/// The part of a period by which a report may be early, since ticks are not exact.
const EARLY_DIVISOR: u32 = 8;

impl Follower {
    /// Creates the report of this tick.
    #[must_use]
    pub fn report(&self, now: Nanos, counters: &[LimitReport]) -> Report {
        let limits = counters
            .iter()
            .map(|counted| {
                let held = self.held.get(&counted.limit);
                LimitReport {
                    held: held.map_or(Amount::ZERO, |grant| grant.effective(now)),
                    expires: held.map_or(Nanos::ZERO, |grant| grant.expires),
                    ..*counted
                }
            })
            .collect();
        Report {
            node: self.node,
            timestamp: Timestamp {
                incarnation: self.incarnation,
                at: now,
            },
            promised: self.promised,
            seen: self.seen,
            policy: self.policy,
            prepared: self.prepared,
            abstains: self.abstains(now),
            is_stopping: false,
            period: self.report_period,
            limits,
            heavy: Vec::new(),
            lists: Vec::new(),
            has_open_interface: false,
            health: HostHealth::default(),
            gates: HostGates::default(),
        }
    }

    /// Returns the time between two reports if the leader has lengthened it.
    #[must_use]
    pub const fn report_period(&self) -> Option<Duration> {
        self.report_period
    }

    /// Returns true if a report is due in this tick.
    pub fn begin_report(&mut self, now: Nanos) -> bool {
        let elapsed = now - self.reported_at;
        let is_due = self
            .report_period
            .is_none_or(|period| elapsed + period / EARLY_DIVISOR >= period);
        if is_due {
            self.reported_at = now;
        }
        is_due
    }
}
