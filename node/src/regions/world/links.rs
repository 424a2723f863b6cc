//! This node's links to the other regions. The leader keeps them open; other nodes open them for commands.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};
use tonic::{Status, transport::Channel};
use tracing::{debug, info, warn};
use weir_coord_core::regions::RegionState;
use weir_model::{
    regions::{Places, Region, WorldNews, WorldSeed},
    time::millis,
};
use weir_proto::regions::v1;

use super::{Contact, LinkError, World};

/// Time after an exchange for which a connection is used without another one.
const CONNECTION_TRUST: Duration = Duration::from_secs(1);
/// Time for which an exchange waits until ZooKeeper has the news. A slower write goes on by itself.
const STORE_TIMEOUT: Duration = Duration::from_millis(500);

/// The links, by the name of the region.
#[derive(Debug, Default)]
pub(super) struct Links(Mutex<BTreeMap<String, Link>>);

impl Links {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The results of the attempts to reach one region.
#[derive(Clone, Debug)]
pub(super) struct Link {
    /// The region as it was at the last attempt.
    pub(super) region: Region,
    /// The world to which this fleet belonged then.
    seed: Option<WorldSeed>,
    pub(super) result: Result<Contact, LinkError>,
    /// The time of the last attempt.
    pub(super) tried_at: Instant,
    /// The time of the last success, or else of the first failure in a row.
    pub(super) since: Instant,
    /// False if the next attempt is to look for another node.
    is_reusable: bool,
    /// The number of the region's last known record.
    pub(super) serial: u64,
    /// The last statement of its leader.
    pub(super) condition: Option<v1::Condition>,
}

impl World {
    /// Returns a connection to some node of another region. It has no timeout for calls, but ends them a few seconds
    /// after the node has become unreachable.
    pub(crate) async fn channel(&self, name: &str) -> Result<Channel, Status> {
        let stored = self.stored();
        let state = stored.state.as_ref().ok_or_else(|| {
            Status::failed_precondition(format!(
                "the fleet {} belongs to no world; apply a regions file first",
                self.name()
            ))
        })?;
        let region = state
            .others()
            .find(|region| region.name == name)
            .ok_or_else(|| {
                let names = Vec::from_iter(
                    state
                        .record()
                        .regions
                        .iter()
                        .map(|region| region.name.as_str()),
                );
                Status::not_found(format!(
                    "there is no region {name:?}, expected one of {}",
                    names.join(", ")
                ))
            })?;
        let contact = match self.open_contact(region) {
            Some((contact, at)) if at.elapsed() < CONNECTION_TRUST => contact,
            _ => self
                .reach(region)
                .await
                .map_err(|error| error.status(name))?,
        };
        Ok(contact.channel)
    }

    /// Lets the next [`Self::channel`] choose a node anew, since the present one cannot serve.
    pub(crate) fn distrust_channel(&self, name: &str) {
        if let Some(link) = self.0.links.lock().get_mut(name) {
            link.is_reusable = false;
        }
    }

    /// Exchanges news with these regions at once, and returns the results by name.
    pub(crate) async fn reach_all(
        &self,
        regions: Vec<Region>,
    ) -> BTreeMap<String, Result<Contact, LinkError>> {
        let mut attempts = JoinSet::new();
        for region in regions {
            let world = self.clone();
            attempts.spawn(async move { (region.name.clone(), world.reach(&region).await) });
        }
        attempts.join_all().await.into_iter().collect()
    }

    /// Exchanges news with a region.
    pub(crate) async fn reach(&self, region: &Region) -> Result<Contact, LinkError> {
        let stored = self.stored();
        let state = stored.state.as_ref().ok_or(LinkError::NotJoined)?;
        let check = |contact: &Contact| check_identity(state, region, contact);
        let reused = match self.open_contact(region) {
            Some((open, _)) => self
                .exchange(&region.name, open.channel, open.address)
                .await
                .ok(),
            None => None,
        };
        let reused = reused.filter(|contact| check(contact).is_ok());
        let is_new = reused.is_none();
        let result = match reused {
            Some(contact) => Ok(contact),
            None => self.dial(&region.name, &region.nodes, check).await,
        };
        let result = match result {
            Err(LinkError::Down(_)) if region.fleet.is_none() => Err(LinkError::NotJoined),
            result => result,
        };
        self.note(region, &result, is_new);
        if let Ok(Contact {
            world: Some((_, news)),
            ..
        }) = &result
            && has_had_places(state)
        {
            self.receive(news).await;
        }
        result
    }

    /// Stores the news of another region.
    pub(crate) async fn receive(&self, news: &WorldNews) {
        let world = self.clone();
        let news = news.clone();
        let stored = tokio::spawn(async move {
            if let Err(error) = world
                .advance(|state, time| state.receive(&news, millis(time.latest())))
                .await
            {
                debug!(%error, "could not store the news of another region");
            }
        });
        let _ = timeout(STORE_TIMEOUT, stored).await;
    }

    fn open_contact(&self, region: &Region) -> Option<(Contact, Instant)> {
        let links = self.0.links.lock();
        let link = links.get(&region.name)?;
        let is_same = link.region.fleet == region.fleet && link.region.nodes == region.nodes;
        let contact = link
            .result
            .as_ref()
            .ok()
            .filter(|_| link.is_reusable && is_same)?;
        Some((contact.clone(), link.tried_at))
    }

    fn note(&self, region: &Region, result: &Result<Contact, LinkError>, is_new_connection: bool) {
        let stored = self.stored();
        let mut links = self.0.links.lock();
        links.retain(|name, _| {
            stored
                .state
                .iter()
                .flat_map(RegionState::others)
                .any(|other| other.name == *name)
        });
        let before = links.remove(&region.name);
        let seed = stored.portion().map(|portion| portion.seed);
        let before = before
            .as_ref()
            .filter(|link| link.seed == seed && link.region.fleet == region.fleet);
        let was_up = before.map(|link| link.result.is_ok());
        match result {
            _ if was_up == Some(result.is_ok()) => {}
            Ok(contact) => {
                info!(region = region.name, address = %contact.address, "the link to a region is up")
            }
            Err(error) => warn!(region = region.name, %error, "there is no link to a region"),
        }
        let now = Instant::now();
        let contact = result.as_ref().ok();
        let condition = contact.and_then(|contact| contact.condition.clone());
        let serial = contact.and_then(|contact| Some(contact.world.as_ref()?.1.record.serial));
        let failing = before.filter(|link| link.result.is_err() && result.is_err());
        let link = Link {
            region: region.clone(),
            seed,
            result: result.clone(),
            tried_at: now,
            since: failing.map_or(now, |link| link.since),
            // A node without a leader may be cut off from the rest of its region.
            is_reusable: condition.is_some()
                && (is_new_connection || before.is_none_or(|link| link.is_reusable)),
            serial: serial
                .or(before.map(|link| link.serial))
                .unwrap_or_default(),
            condition: condition.or_else(|| before?.condition.clone()),
        };
        links.insert(region.name.clone(), link);
    }
}

/// Returns an error unless the responding fleet is the one that has joined this world as the region.
fn check_identity(
    state: &RegionState,
    region: &Region,
    contact: &Contact,
) -> Result<(), LinkError> {
    let address = contact.address;
    let name = &region.name;
    if let Some((fleet, news)) = &contact.world {
        if news.record.seed != state.record().seed {
            return Err(LinkError::Refused(format!(
                "{address} belongs to {name} of another world, whose source is {}, expected the world of {}",
                news.record.source,
                state.record().source
            )));
        }
        let has_joined_since = news.record.position() > state.record().position()
            && news.record.region_of(*fleet).is_some();
        if region.fleet == Some(*fleet) || has_joined_since {
            return Ok(());
        }
    }
    Err(match region.fleet {
        None => LinkError::NotJoined,
        Some(fleet) => LinkError::Refused(format!(
            "the fleet {name} at {address} is still joining, has left this world, or is not the expected \
             {fleet}; if this lasts and the region is gone for good, apply a regions file with `--powered-off {name}`, \
             which may also leave it out"
        )),
    })
}

/// Returns false for a fleet that has joined late, or has its record from a backup. It takes news only from the regions
/// that call it. So a second fleet from the same backup, to which no `nodes` lead, never gets the portion.
pub(super) fn has_had_places(state: &RegionState) -> bool {
    state
        .portion()
        .spans
        .iter()
        .any(|span| span.places != Places::NONE)
}
