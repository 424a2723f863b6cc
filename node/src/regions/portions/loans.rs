//! The leader's loans of packet limits (rules 28 to 30): their messages, and their state for operators.

use weir_coord::{fleet::Fleet, zookeeper::StoredWorld};
use weir_coord_core::regions::RegionState;
use weir_model::{Amount, Limit, Nanos, Policy};
use weir_proto::regions::v1;

use super::Portions;
use crate::regions::world::PacketLoans;

/// Maximum number of borrowed limits that a region names to the others. It names those with the largest loans.
const MAX_NAMED_LOANS: usize = 16;

impl Portions {
    /// Passes the other regions and their messages to the leader.
    pub(crate) fn receive_loans(&self, fleet: &mut Fleet, now: Nanos) {
        let world = &self.world;
        let partners = world.stored().state.as_ref().map(RegionState::partners);
        fleet.receive_loan_news(&partners.unwrap_or_default(), world.take_loan_news(), now);
    }

    /// Sends the leader's messages that are due to the other regions.
    pub(crate) fn send_loans(&self, fleet: &mut Fleet, now: Nanos) {
        self.world.send_loan_news(fleet.take_loan_news(now));
    }
}

/// Returns the state of the loans in this tick.
pub(super) fn state(
    fleet: &mut Fleet,
    stored: &StoredWorld,
    policy: Option<&Policy>,
    now: Nanos,
) -> PacketLoans {
    let Some(state) = &stored.state else {
        return PacketLoans::default();
    };
    let ended_lenders = fleet.lenders_that_ended(state.record(), now);
    let leader = fleet.leader();
    let limits = policy.into_iter().flat_map(|policy| &policy.limits);
    let worldwide = limits.filter(|limit| limit.portion.is_some());
    let borrowed = worldwide.filter_map(|limit| {
        let ratio = borrowed_ratio(limit, leader?.borrowed(limit.id))?;
        (ratio > 0.0).then(|| v1::BorrowedLimit {
            name: limit.name.clone(),
            ratio,
        })
    });
    let mut borrowed = Vec::from_iter(borrowed);
    borrowed.sort_by(|one, other| other.ratio.total_cmp(&one.ratio));
    borrowed.truncate(MAX_NAMED_LOANS);
    PacketLoans {
        takes_part: leader.is_some(),
        borrowed,
        ended_lenders,
    }
}

/// Returns the part of a worldwide limit's whole rate that is borrowed; `None` for another limit.
pub(crate) fn borrowed_ratio(limit: &Limit, borrowed: Amount) -> Option<f64> {
    Some(borrowed.rate.0 as f64 / limit.portion?.whole.rate.0.max(1) as f64)
}
