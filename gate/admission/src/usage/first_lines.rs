//! The lines that are written at once, so that a killed gate has one in each period in which it has served.
//!
//! A period begins at midnight in any time zone, and so with a quarter of an hour of UTC time.

use std::{
    sync::{
        Once,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use super::backlog::Backlog;

const QUARTER_S: u64 = 900;

/// Maximum time for which the first calls of a process wait for its first line. Then they go on without it.
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns the number of the quarter of an hour in which an interval starts.
pub(super) const fn quarter(interval: u64) -> u64 {
    interval / QUARTER_S
}

/// The last quarter of an hour with an event of some kind.
#[derive(Default)]
pub(super) struct LastQuarter(AtomicU64);

impl LastQuarter {
    /// Notes an event. Returns true for the first one of its quarter.
    pub(super) fn advance(&self, interval: u64) -> bool {
        let present = quarter(interval);
        self.0.load(Relaxed) != present && self.0.swap(present, Relaxed) != present
    }
}

pub(super) struct FirstLines {
    pub(super) records: LastQuarter,
    pub(super) tickets: LastQuarter,
    first_write: Once,
}

impl FirstLines {
    pub(super) fn new() -> Self {
        Self {
            records: LastQuarter::default(),
            tickets: LastQuarter::default(),
            first_write: Once::new(),
        }
    }

    /// Blocks until the kernel has the first line of this process. It does not wait for the sync.
    pub(super) fn wait(&self, backlog: &Backlog) {
        self.first_write
            .call_once(|| backlog.wait_for_first_write(FIRST_WRITE_TIMEOUT));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_quarter_of_an_hour_has_one_first_event() {
        let last = LastQuarter::default();
        let firsts = (1_000..3_000)
            .step_by(10)
            .filter(|&start| last.advance(start));
        assert_eq!(Vec::from_iter(firsts), [1_000, 1_800, 2_700]);
    }
}
