//! Processor time of leaders, which is none by default.

use std::time::Duration;

use weir_model::message::FromNode;

use super::World;

impl World {
    /// Counts the work for a message to a leader. Later messages have to wait for its end; ticks do not.
    pub(crate) fn add_work(&mut self, host: usize, message: &FromNode) {
        let cost = self.settings.work_per_report;
        if matches!(message, FromNode::Report(_)) && !cost.is_zero() {
            let work = &mut self.work[host];
            work.since_tick += cost;
            work.busy_until = work.busy_until.max(self.now) + cost;
            self.network.hold(host, work.busy_until);
        }
    }

    /// Returns the work since the last tick.
    pub(crate) fn take_work(&mut self, host: usize) -> Duration {
        std::mem::take(&mut self.work[host].since_tick)
    }
}
