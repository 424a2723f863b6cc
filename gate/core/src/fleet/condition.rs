//! A gate's own view of its health: the duration of its writes, and the last time that it was sick.
//!
//! The gate remembers that time, and not the leader, so that a change of the leader gives a sick gate nothing back.

use core::time::Duration;

use weir_model::health::GateHealth;

/// The age from which a running write counts as a missing disk. Strict requests have timed out by then.
const MAX_WRITE_TIME: Duration = Duration::from_secs(1);
/// The duration of a slow write. A request may wait for two writes on each of two gates.
const SLOW_WRITE_TIME: Duration = Duration::from_millis(300);
/// The number of slow writes in a row that make a disk slow.
const SLOW_WRITES: u8 = 3;
/// The time without a write after which the disk is tested.
const PROBE_PAUSE: Duration = Duration::from_secs(2);
/// The time for which a gate has to be healthy before it gets partitions back.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Condition {
    /// The start of the running write.
    writes_since: Option<Duration>,
    slow_writes: u8,
    is_hanging: bool,
    has_write_error: bool,
    recovers_until: Duration,
    /// True from the loss of the node until the next lease. A gate that is replaced in that time was not sick.
    pub(super) has_lost_node: bool,
}

impl Condition {
    pub(super) const fn has_disk(&self) -> bool {
        !self.has_write_error && !self.is_hanging
    }

    pub(super) const fn has_write_error(&self) -> bool {
        self.has_write_error
    }

    pub(super) const fn set_write_error(&mut self, has_write_error: bool) {
        self.has_write_error = has_write_error;
    }

    pub(super) const fn begin_write(&mut self, now: Duration) {
        self.writes_since = Some(now);
    }

    pub(super) fn end_write(&mut self, now: Duration) {
        let is_slow = self
            .writes_since
            .take()
            .is_some_and(|since| now >= since + SLOW_WRITE_TIME);
        self.slow_writes = if is_slow {
            self.slow_writes.saturating_add(1)
        } else {
            0
        };
        self.is_hanging = false;
    }

    /// Judges the running write. The last write of a gate that stops may take longer, since no request waits for it.
    pub(super) fn tick(&mut self, is_retired: bool, now: Duration) {
        self.is_hanging |= !is_retired
            && self
                .writes_since
                .is_some_and(|since| now > since + MAX_WRITE_TIME);
        if !self.has_disk() || self.slow_writes >= SLOW_WRITES {
            self.note_sickness(now);
        }
    }

    pub(super) fn note_sickness(&mut self, now: Duration) {
        self.recovers_until = now + RECOVERY_TIME;
    }

    /// Returns the time without a write after which the disk is tested. A slow write is checked at once.
    pub(super) const fn probe_pause(&self) -> Duration {
        match self.slow_writes {
            0 => PROBE_PAUSE,
            _ => Duration::ZERO,
        }
    }

    pub(super) fn health(&self, now: Duration) -> GateHealth {
        GateHealth {
            has_slow_disk: self.slow_writes >= SLOW_WRITES,
            is_recovering: now < self.recovers_until,
            ..GateHealth::default()
        }
    }
}
