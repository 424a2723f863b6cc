//! The way of the messages about loans of packet limits, between the daemon's loop and the links to other regions.
//!
//! Each message is a whole state, so only the latest one for each region is kept, and none is repeated.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::timeout,
};
use tonic::transport::Channel;
use tracing::debug;
use weir_coord_core::regions::RegionState;
use weir_model::{FleetId, loans::LoanNews};
use weir_proto::regions::{
    loan_news_to_wire,
    v1::{self, link_client::LinkClient},
};

use super::World;

/// Time after which a message that has no response is given up.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of messages on the way to one region. Further ones are dropped.
const MAX_OPEN_CALLS: usize = 16;

/// The facts about loans that the daemon passes on with each tick.
#[derive(Clone, Debug, Default)]
pub(crate) struct PacketLoans {
    /// True if this node leads, and all nodes have a release with loans.
    pub(crate) takes_part: bool,
    /// The limits with the largest loans, largest first.
    pub(crate) borrowed: Vec<v1::BorrowedLimit>,
    /// The fleets that are powered off, and whose loans have ended. A record with any other is not confirmed yet.
    pub(crate) ended_lenders: Vec<FleetId>,
}

/// The latest messages from and for each other region of the record.
#[derive(Debug, Default)]
pub(super) struct Mailboxes {
    incoming: Mutex<BTreeMap<FleetId, LoanNews>>,
    arrival: Notify,
    outgoing: watch::Sender<BTreeMap<FleetId, LoanNews>>,
}

impl World {
    /// Passes the messages that are due to the links.
    pub(crate) fn send_loan_news(&self, news: Vec<(FleetId, LoanNews)>) {
        if !news.is_empty() {
            self.0
                .packet_loans
                .outgoing
                .send_replace(news.into_iter().collect());
        }
    }

    /// Keeps a message for the daemon. Returns false unless its sender is another region of this world.
    pub(crate) fn receive_loan_news(&self, from: FleetId, news: LoanNews) -> bool {
        let stored = self.stored();
        let partners = stored.state.as_ref().map(RegionState::partners);
        let is_partner = partners.is_some_and(|partners| partners.contains_key(&from));
        if is_partner {
            let incoming = self.0.packet_loans.incoming.lock();
            incoming
                .unwrap_or_else(PoisonError::into_inner)
                .insert(from, news);
            self.0.packet_loans.arrival.notify_one();
        }
        is_partner
    }

    /// Waits until a message has arrived.
    pub(crate) async fn loan_news_arrived(&self) {
        self.0.packet_loans.arrival.notified().await;
    }

    /// Returns the messages that have arrived since the last call.
    pub(crate) fn take_loan_news(&self) -> BTreeMap<FleetId, LoanNews> {
        let incoming = self.0.packet_loans.incoming.lock();
        mem::take(&mut incoming.unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the open connection to a fleet, if its leader has stated that all its nodes take part in loans.
    fn channel_for_loans(&self, fleet: FleetId) -> Option<Channel> {
        let links = self.0.links.lock();
        let link = links
            .values()
            .find(|link| link.region.fleet == Some(fleet))?;
        let contact = link.result.as_ref().ok()?;
        link.condition
            .as_ref()?
            .lends_packets
            .then(|| contact.channel.clone())
    }
}

/// Sends the leader's messages, for one record. A slow region delays no other.
pub(super) async fn send(world: World, state: RegionState) {
    let mut outgoing = world.0.packet_loans.outgoing.subscribe();
    let mut calls = BTreeMap::from_iter(
        state
            .partners()
            .into_keys()
            .map(|fleet| (fleet, JoinSet::new())),
    );
    while outgoing.changed().await.is_ok() {
        for (fleet, open) in &mut calls {
            while open.try_join_next().is_some() {}
            let message = outgoing
                .borrow()
                .get(fleet)
                .map(|news| loan_news_to_wire(state.fleet(), news));
            let channel = world
                .channel_for_loans(*fleet)
                .filter(|_| open.len() < MAX_OPEN_CALLS);
            let Some((channel, message)) = channel.zip(message) else {
                continue;
            };
            open.spawn(async move {
                let mut client = LinkClient::new(channel);
                if let Ok(Err(status)) = timeout(SEND_TIMEOUT, client.lend_packets(message)).await {
                    debug!(
                        error = status.message(),
                        "a region has not taken the news about loans"
                    );
                }
            });
        }
    }
}
