//! The way out of a world: with `--force`, a fleet that the regions file does not name drops its record.

use tonic::Status;
use weir_coord_core::regions::RegionState;
use weir_model::regions::WorldNews;
use weir_proto::regions::v1;

use super::application::{Application, Applied};
use crate::requests::status;

impl Application<'_> {
    /// Drops the record. Without `--leave`, a region first has to be removed, so that it lowers its portion by rule 25.
    pub(super) async fn leave(&self, state: Option<&RegionState>) -> Applied {
        let name = self.world.name();
        let mut reply = v1::ApplyRegionsReply::default();
        let state = match state {
            None if self.request.leave => return Ok(reply),
            Some(state) if self.request.leave || self.request.force && state.own().is_none() => {
                state
            }
            Some(state) if self.request.force && self.adds_no_region(state) => {
                reply = self.change(state).await?;
                state
            }
            _ => return Err(self.unnamed(state)),
        };
        if !self.request.dry_run {
            self.wait_for_confirmations(reply.serial).await;
            if !self.is_released(state).await {
                reply.warnings.push(format!(
                    "the other regions may still count on {name}; unless this fleet is only a copy of that region, or their world ends too, \
                     apply a regions file there with `--powered-off {name}`"
                ));
            }
            self.world.store().change(|_| None).await.map_err(status)?;
        }
        reply
            .changes
            .push(format!("{name} leaves the world, and keeps its documents"));
        reply.warnings.push(format!(
            "limits with `scope = \"world\"` now act like \"fleet\" in {name}: it admits the whole of each, beside what the \
             other regions admit"
        ));
        Ok(v1::ApplyRegionsReply { serial: 0, ..reply })
    }

    /// Returns false for the file of another world, and for one in which this fleet's name is misspelt.
    fn adds_no_region(&self, state: &RegionState) -> bool {
        self.file
            .regions
            .iter()
            .all(|entry| state.record().region(&entry.name).is_some())
    }

    /// Returns true if another region has a record without this fleet, and does not wait for its confirmation.
    async fn is_released(&self, state: &RegionState) -> bool {
        let releases = |news: &WorldNews| {
            news.record.region_of(self.fleet).is_none()
                && (!news.former.contains_key(&self.fleet)
                    || news.confirmations.contains_key(&self.fleet))
        };
        let others = Vec::from_iter(state.others().cloned());
        let contacts = self.world.reach_all(others).await;
        contacts
            .into_values()
            .filter_map(|contact| contact.ok()?.world)
            .any(|(_, news)| releases(&news))
    }

    fn unnamed(&self, state: Option<&RegionState>) -> Status {
        let advice = match state.map(RegionState::own) {
            None => "the `name` of a region is the `fleet` of its node files",
            Some(Some(_)) => {
                "to remove this region, apply the file in another one, or use `--force --leave` if none can be reached any more"
            }
            Some(None) => {
                "it has no portion now. To bring it back, add it to this file, and apply that in another region and then here. \
                 With --force it leaves for good, and admits the whole of each worldwide limit"
            }
        };
        Status::failed_precondition(format!(
            "the file does not name this fleet, {}; {advice}",
            self.world.name()
        ))
    }
}
