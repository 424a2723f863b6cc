//! The leader's loans of packet limits (rules 28 to 30): their messages, and their state for operators.

use weir_coord::zookeeper::StoredWorld;
use weir_coord_core::regions::RegionState;
use weir_model::{Amount, Limit};
use weir_proto::regions::v1;

use crate::{
    daemon::{Coordination, Daemon},
    regions::world::{PacketLoans, World},
};

/// Maximum number of borrowed limits that a region names to the others. It names those with the largest loans.
const MAX_NAMED_LOANS: usize = 16;

impl Daemon {
    /// Passes the other regions and their messages to the leader.
    pub(in crate::daemon) fn receive_packet_loans(&mut self) {
        let Some((belonging, Coordination::Fleet(fleet))) = self
            .belonging
            .as_ref()
            .map(|one| (one, &mut self.coordination))
        else {
            return;
        };
        let world = belonging.requests.world();
        let partners = world.stored().state.as_ref().map(RegionState::partners);
        fleet.receive_loan_news(
            &partners.unwrap_or_default(),
            world.take_loan_news(),
            self.clock.steady(),
        );
    }

    /// Returns the state of the loans in this tick.
    pub(super) fn follow_packet_loans(&mut self, stored: &StoredWorld) -> PacketLoans {
        self.receive_packet_loans();
        let now = self.clock.steady();
        let (Coordination::Fleet(fleet), Some(state)) = (&mut self.coordination, &stored.state)
        else {
            return PacketLoans::default();
        };
        let ended_lenders = fleet.lenders_that_ended(state.record(), now);
        let leader = fleet.leader();
        let limits = self
            .enforcement
            .policy()
            .into_iter()
            .flat_map(|active| &active.policy.limits);
        let borrowed = limits.filter_map(|limit| {
            let ratio = borrowed_ratio(
                limit,
                leader
                    .filter(|_| limit.portion.is_some())?
                    .borrowed(limit.id),
            )?;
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

    /// Sends the leader's messages that are due to the other regions.
    pub(in crate::daemon) fn send_packet_loans(&mut self) {
        if let (Coordination::Fleet(fleet), Some(belonging)) =
            (&mut self.coordination, &self.belonging)
        {
            belonging
                .requests
                .world()
                .send_loan_news(fleet.take_loan_news(self.clock.steady()));
        }
    }
}

/// Waits until another region has sent a message. A host alone gets none.
pub(in crate::daemon) async fn next_loan_news(world: Option<&World>) {
    match world {
        Some(world) => world.loan_news_arrived().await,
        None => std::future::pending().await,
    }
}

/// Returns the part of a worldwide limit's whole rate that is borrowed; `None` for another limit.
pub(in crate::daemon) fn borrowed_ratio(limit: &Limit, borrowed: Amount) -> Option<f64> {
    Some(borrowed.rate.0 as f64 / limit.portion?.whole.rate.0.max(1) as f64)
}
