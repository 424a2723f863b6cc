//! The facts about the rest of the fleet that a host acts on: the median clock, and signs that it is cut off.

use core::time::Duration;

use weir_model::{
    Nanos,
    health::{FleetClock, MIN_COMPARED_CLOCKS},
    message::ToNode,
};

use super::state::{Member, Membership};

/// The time for which a median counts. All clocks may have been set since.
const MAX_MEDIAN_AGE: Duration = Duration::from_secs(3_600);
/// The leases for which a term lasts only if its leader works. The first candidate replaces a silent one after two.
const LEASES_OF_A_WORKING_TERM: u32 = 3;

impl Member {
    /// Returns the clock by which this host may drop data of the fleet.
    #[must_use]
    pub fn fleet_clock(&self, now: Nanos) -> FleetClock {
        if self.data_loss.has_roster && self.roster.members.len() < MIN_COMPARED_CLOCKS {
            return FleetClock::Own;
        }
        match self.median {
            Some((boot_unix_ms, at)) if now - at < MAX_MEDIAN_AGE => {
                FleetClock::Median(boot_unix_ms)
            }
            _ => FleetClock::Unknown,
        }
    }

    /// Stores the median clock of a commit, once the leader has a timestamp of this incarnation.
    pub(super) fn record_median(&mut self, message: &ToNode, now: Nanos) {
        let since = self.medians_since;
        match message {
            ToNode::Propose(propose) if Some(propose.anchor.incarnation) == self.reported => {
                let of_same_term = since.filter(|since| since.term == propose.position.term);
                self.medians_since = of_same_term.or(Some(propose.position));
            }
            ToNode::Commit(commit) if since.is_some_and(|since| since <= commit.position) => {
                let median = commit.boot_unix_ms.map(|median| (median, now));
                self.median = median.or(self.median);
            }
            _ => {}
        }
    }

    /// Returns true if this host receives nothing from a leader that seems to work: it is registered, and no other
    /// node has tried to replace it.
    #[must_use]
    pub fn is_cut_off(&self, now: Nanos) -> bool {
        let leader = self.term.as_ref().and_then(|record| record.leader);
        let works = |leader| {
            leader != self.config.node && self.live.iter().any(|live| live.record.node == leader)
        };
        self.is_connected
            && self.membership != Membership::Removed
            && self.candidacy.silence(now) >= self.config.timing.lease * LEASES_OF_A_WORKING_TERM
            && (self.membership == Membership::Member || self.last_commit.is_none())
            && leader.is_some_and(works)
    }
}
