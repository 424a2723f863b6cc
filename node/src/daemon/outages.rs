//! Counts late commits and lost leases, which show the effect of a leader's or ZooKeeper's outage on this host.

use std::time::Duration;

use tracing::{info, warn};
use weir_model::{Nanos, message::ProposalId};

/// Number of periods between two commits above which there is a gap: at least one was missed.
const MAX_PERIODS_WITHOUT_COMMIT: u32 = 3;

/// Tracks commits and leases since the daemon started.
#[derive(Debug)]
pub(super) struct OutageTracker {
    /// The time between two commits of an idle fleet.
    renewal_period: Duration,
    last: Option<(ProposalId, Nanos)>,
    is_on_floor: bool,
    counts: OutageCounts,
}

/// Interruptions since the daemon started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OutageCounts {
    /// Number of times that a commit came late.
    pub(super) commit_gaps: u64,
    /// Number of times that this host fell from its grants to its floors.
    pub(super) floor_falls: u64,
}

impl OutageTracker {
    pub(super) fn new(renewal_period: Duration) -> Self {
        Self {
            renewal_period,
            last: None,
            is_on_floor: true,
            counts: OutageCounts::default(),
        }
    }

    /// Records a commit. Repeated commits are ignored: they only show that the leader is alive.
    pub(super) fn record_commit(&mut self, position: ProposalId, period: Duration, now: Nanos) {
        let Some((last, at)) = self.last else {
            self.last = Some((position, now));
            return;
        };
        if position <= last {
            return;
        }
        let gap = now - at;
        if gap > (period * MAX_PERIODS_WITHOUT_COMMIT).max(self.renewal_period + period) {
            self.counts.commit_gaps += 1;
            let gap_ms = gap.as_millis();
            info!(term = %position.term, gap_ms, "commits go on");
        }
        self.last = Some((position, now));
    }

    /// Records whether this host has grants now; `None` if its policy has no shared limits.
    pub(super) fn record_grants(&mut self, has_grants: Option<bool>) {
        let Some(has_grants) = has_grants else {
            self.is_on_floor = true;
            return;
        };
        let is_on_floor = !has_grants;
        if is_on_floor != self.is_on_floor {
            self.is_on_floor = is_on_floor;
            if self.is_on_floor {
                self.counts.floor_falls += 1;
                warn!(
                    "all grants have expired; using kept shares and floors until a leader commits again"
                );
            } else {
                info!("using grants");
            }
        }
    }

    /// Returns the counts.
    pub(super) const fn counts(&self) -> OutageCounts {
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use weir_model::{Generation, Term};

    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    fn at(term: u64, generation: u64) -> ProposalId {
        ProposalId {
            term: Term(term),
            generation: Generation(generation),
        }
    }

    fn ms(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }

    #[test]
    fn a_gap_is_more_than_three_periods_between_two_commits() {
        let mut tracker = OutageTracker::new(2 * TICK);
        tracker.record_commit(at(1, 1), TICK, ms(9_000));
        tracker.record_commit(at(1, 2), TICK, ms(9_300));
        assert_eq!(
            tracker.counts().commit_gaps,
            0,
            "the first commit, and a timely one"
        );
        tracker.record_commit(at(1, 2), TICK, ms(9_500));
        tracker.record_commit(at(1, 1), TICK, ms(9_550));
        tracker.record_commit(at(2, 1), TICK, ms(9_601));
        tracker.record_commit(at(2, 2), 2 * TICK, ms(10_200));
        assert_eq!(
            tracker.counts().commit_gaps,
            1,
            "repeated commits do not count"
        );
    }

    #[test]
    fn the_renewals_of_a_long_lease_are_no_gaps() {
        let mut tracker = OutageTracker::new(10 * TICK);
        tracker.record_commit(at(1, 1), TICK, ms(1_000));
        tracker.record_commit(at(1, 2), TICK, ms(2_100));
        assert_eq!(tracker.counts().commit_gaps, 0);
        tracker.record_commit(at(1, 3), TICK, ms(3_201));
        assert_eq!(tracker.counts().commit_gaps, 1);
    }

    #[test]
    fn a_lost_lease_is_counted_once_and_a_start_is_not() {
        let mut tracker = OutageTracker::new(2 * TICK);
        for has_grants in [None, Some(false), Some(true), Some(true)] {
            tracker.record_grants(has_grants);
        }
        assert_eq!(tracker.counts().floor_falls, 0);
        for has_grants in [Some(false), Some(false), Some(true), Some(false)] {
            tracker.record_grants(has_grants);
        }
        assert_eq!(tracker.counts().floor_falls, 2);
        tracker.record_grants(None);
        tracker.record_grants(Some(false));
        assert_eq!(
            tracker.counts().floor_falls,
            2,
            "nothing was lost: there was no shared limit"
        );
    }
}
