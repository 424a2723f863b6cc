//! The other regions of a world: their nodes are never banned, and `weir unban` asks them to remove bans.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error as _,
    net::SocketAddr,
    time::Duration,
};

use tokio::{runtime::Handle, task::JoinSet, time::timeout};
use weir_coord::zookeeper::table::ChangeError;
use weir_model::{ban::client_prefix, prefix::Prefix};
use weir_proto::{
    admin::{
        MAX_REPLY_BYTES,
        v1::{self, bans_client::BansClient},
    },
    regions::v1::{LinkState, RegionView},
};

use crate::{regions::world::World, rpc::permission::forwarded_request};

/// Time limit for a region that has one of the bans. The removal then fails.
const WRITER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that each entry adds to that. It is less than what `weir` adds to its own timeout.
const TIME_PER_ENTRY: Duration = Duration::from_micros(150);
/// Time limit for any other region, whose ban may be on its way here. The reply then only names the region.
///
/// The call does not go on after the reply, since it would remove a ban that the operator makes next.
const BYSTANDER_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The part of a request that goes to the other regions.
#[derive(Default)]
pub(crate) struct Elsewhere {
    /// The selectors, with their origins as listed.
    pub(crate) selectors: Vec<v1::BanSelector>,
    /// The other regions, each with the selected prefixes that it is known or said to have banned.
    pub(crate) regions: BTreeMap<String, BTreeSet<Prefix>>,
}

impl Elsewhere {
    /// Adds a selector, unless there are no other regions.
    pub(crate) fn add<'r>(
        &mut self,
        prefix: Prefix,
        origin: Option<&str>,
        banned_by: impl IntoIterator<Item = &'r str>,
    ) {
        if self.regions.is_empty() {
            return;
        }
        self.selectors.push(v1::BanSelector {
            prefix: prefix.to_string(),
            origin: origin.map(str::to_owned),
        });
        for region in banned_by {
            if let Some(prefixes) = self.regions.get_mut(region) {
                prefixes.insert(prefix);
            }
        }
    }
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) struct Regions {
    pub(crate) world: World,
    /// The daemon's event loop. That of the operators' service cannot open connections.
    runtime: Handle,
}

impl Regions {
    pub(crate) fn new(world: World) -> Self {
        Self {
            world,
            runtime: Handle::current(),
        }
    }

    /// Returns the name of this region; `None` outside a world.
    pub(crate) fn own_name(&self) -> Option<&str> {
        self.world
            .stored()
            .state
            .is_some()
            .then(|| self.world.name())
    }

    /// Returns the names of the other regions that have joined, if this fleet is a member.
    pub(crate) fn others(&self) -> Vec<String> {
        let stored = self.world.stored();
        let member = stored.as_member().into_iter();
        let regions = member.flat_map(|state| &state.record().regions);
        let others =
            regions.filter(|region| region.fleet.is_some() && region.name != self.world.name());
        others.map(|region| region.name.clone()).collect()
    }

    /// Returns the `nodes` that are written as addresses. A ban of one could cut the link that has to lift it.
    pub(crate) fn nodes(&self) -> Vec<Prefix> {
        let stored = self.world.stored();
        let regions = stored
            .state
            .iter()
            .flat_map(|state| &state.record().regions);
        let nodes = regions.flat_map(|region| &region.nodes);
        nodes.filter_map(|node| prefix_of_node(node)).collect()
    }

    /// Asks all other regions at once to remove bans, and sums up their replies.
    pub(crate) async fn unban(
        &self,
        elsewhere: Elsewhere,
        author: Option<v1::Author>,
    ) -> v1::UnbanReply {
        let request = v1::UnbanRequest {
            bans: elsewhere.selectors,
            author,
            reach: v1::UnbanReach::AsListed.into(),
        };
        let mut calls = JoinSet::new();
        for (region, banned) in elsewhere.regions {
            let call = self
                .clone()
                .unban_in(region.clone(), request.clone(), !banned.is_empty());
            calls.spawn(async move { (region, banned, call.await) });
        }
        let mut results = calls.join_all().await;
        results.sort_by(|one, other| one.0.cmp(&other.0));
        sum_up(results)
    }

    async fn unban_in(self, region: String, request: v1::UnbanRequest, is_writer: bool) -> Removal {
        let no_response = format!("the region {region} does not respond");
        let limit = match is_writer {
            true => WRITER_TIMEOUT + TIME_PER_ENTRY * request.bans.len() as u32,
            false if self.is_known_down(&region) => {
                return Err(ChangeError::Unchanged(no_response.into()));
            }
            false => BYSTANDER_TIMEOUT,
        };
        let result = timeout(limit, self.call(&region, request)).await;
        result.unwrap_or_else(|_| Err(ChangeError::Unknown(no_response.into())))
    }

    /// Returns true if the last attempt to reach a region has failed. Only the leader's attempts are recent.
    fn is_known_down(&self, region: &str) -> bool {
        let is_down = |view: &RegionView| view.name == region && view.link() != LinkState::Up;
        self.world.is_leader() && self.world.views().iter().any(is_down)
    }

    async fn call(&self, region: &str, request: v1::UnbanRequest) -> Removal {
        let world = self.world.clone();
        let name = region.to_owned();
        let opened = self
            .runtime
            .spawn(async move { world.channel(&name).await });
        let channel = opened
            .await
            .map_err(|error| ChangeError::Unchanged(error.to_string().into()))?
            .map_err(|status| ChangeError::Unchanged(status.message().into()))?;
        let mut client = BansClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES);
        let reply = client
            .unban(forwarded_request(request))
            .await
            .map_err(|status| {
                // Only an error of the transport has a source.
                let cause = status
                    .source()
                    .map_or(status.message(), |_| "the connection broke");
                ChangeError::Unknown(format!("the region {region} is unreachable: {cause}").into())
            })?;
        let v1::UnbanReply {
            removed, failure, ..
        } = reply.into_inner();
        // A stored change counts, even if the responding host is slow to enforce it.
        let Some(failure) = failure.filter(|failure| failure.unknown > 0 || failure.unchanged > 0)
        else {
            return Ok(removed);
        };
        self.world.distrust_channel(region);
        Err(ChangeError::Unknown(
            format!("in the region {region}, {}", failure.message).into(),
        ))
    }
}

/// Returns `None` for a name, and for a loopback address, whose packets no ban drops.
fn prefix_of_node(node: &str) -> Option<Prefix> {
    let address = node.parse::<SocketAddr>().ok()?.ip();
    (!address.is_loopback()).then(|| client_prefix(address))
}

/// The bans that one region has removed.
type Removal = Result<Vec<v1::Ban>, ChangeError>;

/// Makes one reply of the results of regions, each with its name and the prefixes that it has banned.
fn sum_up(results: Vec<(String, BTreeSet<Prefix>, Removal)>) -> v1::UnbanReply {
    let mut reply = v1::UnbanReply::default();
    let mut causes = Vec::new();
    let mut unchanged = BTreeSet::new();
    let mut unknown = BTreeSet::new();
    for (region, banned, result) in results {
        reply
            .unreached_regions
            .extend(result.is_err().then(|| region.clone()));
        match result {
            Ok(removed) => reply.removed.extend(removed),
            Err(_) if banned.is_empty() => {}
            Err(ChangeError::Unchanged(cause)) => {
                causes.push(format!(
                    "{cause}; its ban is lifted here, but will return when {region} does"
                ));
                unchanged.extend(banned);
            }
            Err(ChangeError::Unknown(cause)) => {
                causes.push(format!("{cause}; its ban is lifted here, but will return unless {region} has removed it"));
                unknown.extend(banned);
            }
        }
    }
    reply.failure = (!causes.is_empty()).then(|| v1::BanFailure {
        message: causes.join("; "),
        unknown: unknown.difference(&unchanged).count() as u64,
        unchanged: unchanged.len() as u64,
    });
    reply
}

/// Adds the other regions' reply to this one's. Several regions may have removed their copies of one ban.
pub(crate) fn merge(reply: &mut v1::UnbanReply, of_others: v1::UnbanReply) {
    let identity = |ban: &v1::Ban| (ban.prefix.clone(), ban.origin.clone());
    let mut named = BTreeSet::from_iter(reply.removed.iter().map(identity));
    let further = of_others
        .removed
        .into_iter()
        .filter(|ban| named.insert(identity(ban)));
    reply.removed.extend(further);
    reply.failure = reply.failure.take().or(of_others.failure);
    reply.unreached_regions = of_others.unreached_regions;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bans::Protection;

    #[test]
    fn nodes_are_protected_by_their_addresses() {
        let nodes = [
            "192.0.2.1:7946",
            "[2001:db8::1]:7946",
            "127.0.0.1:7946",
            "eu.example.net:7946",
        ];
        let protection =
            Protection::default().with_nodes(nodes.into_iter().filter_map(prefix_of_node));
        let bans = ["192.0.0.0/16", "2001:db8::/64", "127.0.0.1", "192.0.2.2"];
        assert_eq!(
            bans.map(|ban| protection.of(ban.parse().unwrap()).is_some()),
            [true, true, false, false]
        );
    }
}
