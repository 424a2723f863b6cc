//! The ways into a world: the source founds it, and admits each other fleet when that fleet's own operator asks.

use tokio::task::JoinSet;
use tonic::Status;
use weir_coord::zookeeper::{PolicyError, StoredWorld};
use weir_coord_core::{
    regions::{RegionState, records},
    rules::Rules,
};
use weir_model::{
    FleetId,
    names::join_names,
    regions::{MAX_REGIONS, RegionsFile, WorldNews, WorldRecord, WorldSeed},
};
use weir_proto::regions::{
    fleet_from_wire, fleet_to_wire,
    v1::{self, link_client::LinkClient},
};
use weir_system::{random_id, random_number};

use super::{
    application::{
        Application, Applied, conflict, is_unused, late_portion, latest_state, malformed, parse,
        still_running, store_record,
    },
    changing::{Contacts, list_changes},
};
use crate::{
    regions::{
        replication::differences,
        world::{Contact, LinkError, World},
    },
    requests::status,
    rpc::versions::policy_status,
};

impl Application<'_> {
    /// Makes this fleet the source of the world that the other regions have, or else of a new one. `former` is the
    /// record of a world that has removed or replaced this fleet, and goes on without it.
    pub(super) async fn found(&self, former: Option<&WorldRecord>) -> Applied {
        let name = self.world.name();
        let mut warnings = self.check_fleet().await?;
        let contacts = self.find_members().await;
        let records = contacts
            .values()
            .flatten()
            .filter_map(|contact| Some(&contact.world.as_ref()?.1.record));
        if let Some(newest) = records.max_by_key(|record| record.position()) {
            let mut record = admitted(
                self.world,
                newest,
                &self.file,
                name,
                self.fleet,
                self.is_powered_off(name),
            )
            .await?;
            // Even the same fleet has lost the numbers of its editions with its record.
            record.era = newest.era + 1;
            warnings.extend(self.check_as_next_source(&record, &contacts).await?);
            return self.enter(record.into(), warnings).await;
        }
        if !self.request.powered_off.is_empty() {
            return Err(Status::failed_precondition(format!(
                "no region of a world with {name} responds; check their `nodes` and `management`, or leave out --powered-off to \
                 begin a new world"
            )));
        }
        if let Some(WorldRecord { source, .. }) = former {
            return Err(Status::failed_precondition(format!(
                "{name} is no region of the world of {source}, and a new world would admit each worldwide limit a second \
                 time. Add {name} in that world and join with its file, or leave it first with `--force --leave`"
            )));
        }
        let silent = contacts.iter().filter(|(_, contact)| {
            matches!(contact, Err(LinkError::Down(_) | LinkError::Refused(_)))
        });
        warnings.extend(join_names(silent.map(|(region, _)| region)).map(|regions| {
            format!(
                "a new world begins, without a link to {regions}. If this fleet is to replace the source of an existing \
                 one, apply the file again with `--powered-off {name}`"
            )
        }));
        warnings.extend(self.check_worldwide_quotas().await?);
        let seed = random_number()
            .map_err(|error| Status::internal(format!("no random numbers: {error}")))?;
        let seed = WorldSeed([seed as u64, (seed >> u64::BITS) as u64]);
        let record = records::first(&self.file, self.fleet, seed, random_id());
        warnings.extend(self.copy.check_portions(&record).await?);
        self.enter(record.into(), warnings).await
    }

    /// Looks for the other regions of the file in a world that is in use.
    async fn find_members(&self) -> Contacts {
        let mut attempts = JoinSet::new();
        for entry in self
            .file
            .regions
            .iter()
            .filter(|entry| entry.name != self.world.name())
            .cloned()
        {
            let world = self.world.clone();
            attempts.spawn(async move {
                let is_member = |(fleet, news): &(FleetId, WorldNews)| {
                    news.record.region_of(*fleet).is_some() && !is_unused(&news.record)
                };
                let check = |contact: &Contact| {
                    contact
                        .world
                        .as_ref()
                        .is_some_and(is_member)
                        .then_some(())
                        .ok_or(LinkError::NotJoined)
                };
                let contact = world.dial(&entry.name, &entry.nodes, check).await;
                (entry.name, contact)
            });
        }
        attempts.join_all().await.into_iter().collect()
    }

    /// Asks the source to admit this fleet.
    pub(super) async fn join(&self) -> Applied {
        let name = self.world.name();
        let mut warnings = self.check_fleet().await?;
        let source = self
            .file
            .region(&self.file.source)
            .expect("the source of a checked file is a region");
        let contact = self
            .world
            .dial(&source.name, &source.nodes, |_| Ok(()))
            .await;
        let channel = contact.map_err(|error| error.status(&source.name))?.channel;
        let request = |dry_run| v1::JoinRequest {
            region: name.to_owned(),
            fleet: fleet_to_wire(self.fleet),
            document: self.request.document.clone(),
            replaces: self.is_powered_off(name),
            dry_run,
        };
        let mut client = LinkClient::new(channel.clone());
        // The source's refusal comes before the advice to use `--force`.
        client.join(request(true)).await?;
        let found = differences(self.copy, channel).await?;
        warnings.extend(self.check_losses(name, &found.replaced_here)?);
        if self.world.stored().state.is_none() {
            warnings.extend(self.check_worldwide_quotas().await?);
        }
        let news = client
            .join(request(self.request.dry_run))
            .await?
            .into_inner();
        let news = WorldNews::try_from(news).map_err(malformed)?;
        if !list_changes(&news.record, &self.file).is_empty() {
            warnings.push(
                "the world has other `nodes` than this file; apply it again to change them"
                    .to_owned(),
            );
        }
        self.enter(news, warnings).await
    }

    /// Returns an error unless this fleet can enforce a portion at once, and a warning if members do not run.
    async fn check_fleet(&self) -> Result<Vec<String>, Status> {
        if let Some(version) = self
            .copy
            .store()
            .documents()
            .in_force()
            .await
            .map_err(status)?
            .limits_on_trial
        {
            return Err(policy_status(&PolicyError::OnTrial(version)));
        }
        let absent = self.copy.check_readers(None).await?;
        Ok(Vec::from_iter(absent))
    }

    /// Stores the record that has admitted this fleet.
    async fn enter(&self, news: WorldNews, mut warnings: Vec<String>) -> Applied {
        let record = &news.record;
        let own = record.region_of(self.fleet).ok_or_else(conflict)?;
        warnings.extend((own.founding_places != own.places).then(|| late_portion(&own.name)));
        let entered = |stored: &StoredWorld| {
            let known = stored.state.clone();
            let known = known
                .filter(|state| state.fleet() == self.fleet && state.record().seed == record.seed);
            let mut state = known.unwrap_or_else(|| {
                RegionState::join(self.fleet, news.clone(), stored.revision + 1, Rules::ALL)
            });
            state.receive(&news, weir_clock::latest_ms());
            Some(state)
        };
        if !self.request.dry_run {
            self.world.store().change(entered).await.map_err(status)?;
        }
        let role = match own.name == record.source {
            true => "becomes the source of the world".to_owned(),
            false => format!("joins the world of {}", record.source),
        };
        Ok(v1::ApplyRegionsReply {
            serial: record.serial,
            changes: vec![format!(
                "{} {role}, with {} %",
                own.name,
                own.places.percent()
            )],
            warnings,
        })
    }
}

/// Admits a fleet at the source, and returns the news for it.
pub(super) async fn admit(world: &World, request: v1::JoinRequest) -> Result<WorldNews, Status> {
    let fleet = fleet_from_wire("fleet", &request.fleet).map_err(malformed)?;
    let file = parse(request.document).await?;
    // All regions may join at once.
    for _ in 0..MAX_REGIONS {
        let state = latest_state(world).await?;
        if !state.is_source() {
            return Err(Status::failed_precondition(format!(
                "{} is not the source; use the world's present regions file, with `source = {:?}`",
                world.name(),
                state.record().source
            )));
        }
        let record = admitted(
            world,
            state.record(),
            &file,
            &request.region,
            fleet,
            request.replaces,
        )
        .await?;
        if request.dry_run {
            return Ok(record.into());
        }
        if let Some(news) = store_record(world, state.record(), record).await? {
            return Ok(news);
        }
    }
    Err(conflict())
}

/// Returns the record in which a fleet is the region `name`. It takes the place of another fleet only with `replaces`.
async fn admitted(
    world: &World,
    record: &WorldRecord,
    file: &RegionsFile,
    name: &str,
    fleet: FleetId,
    replaces: bool,
) -> Result<WorldRecord, Status> {
    let is_same_file = record.source == file.source && record.has_portions_of(file);
    let region = record.region(name).filter(|_| is_same_file).ok_or_else(|| {
        Status::failed_precondition(format!(
            "this file would change the world of {}: {}. Apply it in a region that has joined first, or join with the present file",
            record.source,
            list_changes(record, file).join("; ")
        ))
    })?;
    match (record.region_of(fleet), region.fleet) {
        (Some(own), _) if own == region => Ok(record.clone()),
        (Some(other), _) => Err(Status::failed_precondition(format!(
            "{name} has the identity of the fleet {}, whose data were copied; begin with an empty ZooKeeper and empty state directories",
            other.name
        ))),
        (None, None) => {
            let mut joined = records::joined(record, name, fleet, random_id());
            // The record may have the addresses of an earlier fleet of this name.
            let own = joined.regions.iter_mut().find(|region| region.name == name);
            if let Some((own, entry)) = own.zip(file.region(name)) {
                own.nodes.clone_from(&entry.nodes);
            }
            Ok(joined)
        }
        (None, Some(other)) if replaces => {
            let is_other = |contact: &Contact| match &contact.world {
                Some((found, _)) if *found == other => Ok(()),
                _ => Err(LinkError::NotJoined),
            };
            if world.dial(name, &region.nodes, is_other).await.is_ok() {
                return Err(still_running(&format!("the other fleet {name}")));
            }
            let vacant = records::revised(record, file, &[region], random_id());
            Ok(records::joined(&vacant, name, fleet, random_id()))
        }
        (None, Some(other)) => Err(Status::failed_precondition(format!(
            "another fleet has joined as {name}: {other}, and this one is {fleet}. Give this one another `fleet`, or apply \
             with `--powered-off {name}` if the other is gone for good"
        ))),
    }
}
