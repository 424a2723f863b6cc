//! A later regions file, of which the source makes the next record.

use std::collections::BTreeMap;

use tonic::Status;
use weir_coord_core::regions::{RegionState, records};
use weir_model::regions::{Places, Region, RegionsFile, WorldRecord};
use weir_proto::regions::v1::{self, regions_client::RegionsClient};
use weir_system::random_id;

use super::application::{
    Application, Applied, conflict, late_portion, latest_state, still_running, store_record,
};
use crate::regions::{
    replication::differences,
    world::{Contact, LinkError},
};

/// The results of reaching the other regions, by name.
pub(super) type Contacts = BTreeMap<String, Result<Contact, LinkError>>;

impl Application<'_> {
    /// Changes the record here, or passes the file to the source.
    pub(super) async fn change(&self, state: &RegionState) -> Applied {
        let record = state.record();
        let declares_loss = state
            .others()
            .any(|region| self.is_powered_off(&region.name));
        if list_changes(record, &self.file).is_empty() && !declares_loss {
            return Ok(v1::ApplyRegionsReply {
                serial: record.serial,
                ..Default::default()
            });
        }
        if state.is_source() || self.is_powered_off(&record.source) {
            return self.revise().await;
        }
        let source = record
            .region(&record.source)
            .expect("the source of a record is a region");
        let contact = self.world.reach(&self.with_new_nodes(source)).await.map_err(|error| {
            Status::new(error.code(), format!(
                "the source {0} is unreachable: {error}. If it is gone for good, name another `source`, and apply the file \
                 there with `--powered-off {0}`",
                source.name
            ))
        })?;
        let request = self.world.request(self.request.clone());
        Ok(RegionsClient::new(contact.channel)
            .change(request)
            .await?
            .into_inner())
    }

    /// Makes the next record, as the source or in place of one that is gone.
    pub(super) async fn revise(&self) -> Applied {
        let others = Vec::from_iter(
            latest_state(self.world)
                .await?
                .others()
                .map(|region| self.with_new_nodes(region)),
        );
        let contacts = self.world.reach_all(others).await;
        // Another region may have had a newer record.
        let state = latest_state(self.world).await?;
        let before = state.record();
        self.check_author(&state)?;
        self.check_contacts(&state, &contacts)?;
        self.check_added_names(&state)?;
        let gone = Vec::from_iter(
            state
                .others()
                .filter(|region| self.is_powered_off(&region.name)),
        );
        let after = records::revised(before, &self.file, &gone, random_id());
        let mut warnings = Vec::new();
        if after.era != before.era {
            warnings = self.check_new_source(&after, &contacts).await?;
        }
        if !before.has_portions_of(&self.file) {
            warnings.extend(self.copy.check_portions(&after).await?);
        }
        let gains = |region: &&Region| {
            !before
                .region(&region.name)
                .is_some_and(|old| old.places.includes(region.places))
        };
        warnings.extend(
            after
                .regions
                .iter()
                .filter(gains)
                .map(|region| late_portion(&region.name)),
        );
        let is_removed =
            |region: &&Region| after.region(&region.name).is_none() && !gone.contains(region);
        warnings.extend(before.regions.iter().filter(is_removed).map(|region| {
            format!(
                "{} gets no further changes, so it accepts API keys that are revoked from now on; send it no traffic",
                region.name
            )
        }));
        let mut changes = list_changes(before, &self.file);
        changes.extend(gone.iter().map(|region| {
            format!(
                "{} is powered off; the rest of its quotas is lost until their windows end",
                region.name
            )
        }));
        let serial = after.serial;
        if !self.request.dry_run {
            store_record(self.world, before, after)
                .await?
                .ok_or_else(conflict)?;
        }
        Ok(v1::ApplyRegionsReply {
            serial,
            changes,
            warnings,
        })
    }

    /// Returns a region with its addresses in the file beside those in the record, of which either may be wrong.
    fn with_new_nodes(&self, region: &Region) -> Region {
        let listed = self
            .file
            .region(&region.name)
            .into_iter()
            .flat_map(|entry| &entry.nodes);
        let mut both = region.clone();
        both.nodes
            .extend(listed.filter(|node| !region.nodes.contains(node)).cloned());
        both
    }

    /// Returns an error unless this fleet may make the record.
    fn check_author(&self, state: &RegionState) -> Result<(), Status> {
        let source = &state.record().source;
        let is_next_source = state.own().is_some_and(|own| own.name == self.file.source);
        match self.is_powered_off(source) {
            false if state.is_source() => Ok(()),
            false => Err(conflict()),
            true if state.is_source() => Err(still_running(source)),
            true if is_next_source => Ok(()),
            true => Err(Status::failed_precondition(format!(
                "{source} is the source; apply a file with another `source` in that new source, or go on alone with \
                 `--force --leave`"
            ))),
        }
    }

    /// Returns an error if a region could not confirm new portions, or is wrongly declared gone.
    fn check_contacts(&self, state: &RegionState, contacts: &Contacts) -> Result<(), Status> {
        if let Some(name) = self
            .request
            .powered_off
            .iter()
            .find(|name| !contacts.contains_key(*name))
        {
            return Err(Status::failed_precondition(format!(
                "--powered-off names {name:?}, which is no other region of this world"
            )));
        }
        let moves_places = !state.record().has_portions_of(&self.file);
        for region in state.others() {
            let name = &region.name;
            let may_have_places = region.fleet.is_some() || region.founding_places != Places::NONE;
            match (
                contacts.get(name).ok_or_else(conflict)?,
                self.is_powered_off(name),
            ) {
                (Ok(_), true) => return Err(still_running(name)),
                (Err(error), false) if moves_places && may_have_places => {
                    return Err(Status::failed_precondition(format!(
                        "portions cannot change while {name} is unreachable: {error}. Wait for it, or apply with \
                         `--powered-off {name}` if it is gone for good"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns an error if the file adds a region whose former fleet is still awaited, since links go by names.
    fn check_added_names(&self, state: &RegionState) -> Result<(), Status> {
        let is_added = |name: &&String| {
            state.record().region(name).is_none()
                && self.file.region(name).is_some()
                && !self.is_powered_off(name)
        };
        match state.others().map(|region| &region.name).find(is_added) {
            Some(name) => Err(Status::failed_precondition(format!(
                "{name} has not yet given up its former portion, and `weir status` shows why; add it again after that"
            ))),
            None => Ok(()),
        }
    }

    /// Compares the data of a new source with those that it would replace, and returns the warnings.
    async fn check_new_source(
        &self,
        record: &WorldRecord,
        contacts: &Contacts,
    ) -> Result<Vec<String>, Status> {
        let source = &record.source;
        if record.source_fleet().is_none() {
            return Err(Status::failed_precondition(format!(
                "{source} has to join before it becomes the source; keep `source = {:?}` until then",
                self.world.name()
            )));
        }
        let Some(contact) = contacts.get(source) else {
            return self.check_as_next_source(record, contacts).await;
        };
        let contact = contact.as_ref().map_err(|error| error.status(source))?;
        let found = differences(self.copy, contact.channel.clone()).await?;
        self.check_next_source(
            self.world.name(),
            &found.replaced_here,
            &found.replaced_there,
        )
        .map(Vec::from_iter)
    }

    /// Compares the data of this fleet, which takes the place of a lost source, with those of each other region.
    pub(super) async fn check_as_next_source(
        &self,
        record: &WorldRecord,
        contacts: &Contacts,
    ) -> Result<Vec<String>, Status> {
        let mut warnings = Vec::new();
        let is_other = |region: &&Region| region.fleet.is_some_and(|fleet| fleet != self.fleet);
        for Region { name, .. } in record.regions.iter().filter(is_other) {
            let Some(Ok(contact)) = contacts.get(name) else {
                warnings.push(self.check_unreached(name)?);
                continue;
            };
            let found = differences(self.copy, contact.channel.clone()).await?;
            warnings.extend(self.check_next_source(
                name,
                &found.replaced_there,
                &found.replaced_here,
            )?);
        }
        Ok(warnings)
    }
}

/// Returns one clause for each difference between a record and a file.
pub(super) fn list_changes(record: &WorldRecord, file: &RegionsFile) -> Vec<String> {
    let mut changes = Vec::new();
    if record.source != file.source {
        changes.push(format!(
            "the source changes from {} to {}",
            record.source, file.source
        ));
    }
    for entry in &file.regions {
        let name = &entry.name;
        let Some(region) = record.region(name) else {
            changes.push(format!("{name} is added with {} %", entry.percent));
            continue;
        };
        if region.places.percent() != entry.percent {
            changes.push(format!(
                "the portion of {name} changes from {} % to {} %",
                region.places.percent(),
                entry.percent
            ));
        }
        if region.nodes != entry.nodes {
            changes.push(format!(
                "the nodes of {name} change to {}",
                entry.nodes.join(", ")
            ));
        }
    }
    let removed = record
        .regions
        .iter()
        .filter(|region| file.region(&region.name).is_none());
    changes.extend(
        removed.map(|region| format!("{} is removed, and its portion falls to 0", region.name)),
    );
    changes
}
