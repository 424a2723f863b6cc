//! One `weir apply` of a regions file: the choice between joining, changing and leaving, and their common checks.

use std::time::Duration;

use tokio::time::timeout;
use tonic::Status;
use weir_coord::zookeeper::StoredWorld;
use weir_coord_core::regions::RegionState;
use weir_language::regions;
use weir_model::{
    FleetId,
    names::join_names,
    regions::{RegionsFile, WorldNews, WorldRecord},
};
use weir_proto::{WireError, regions::v1};
use weir_system::in_background;

use crate::{
    regions::world::World,
    requests::{LocalCopy, status},
    rpc::versions::lines,
};

/// Time for which a command waits until all regions have confirmed its record. They go on without it.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Applied = Result<v1::ApplyRegionsReply, Status>;

/// A checked request.
pub(super) struct Application<'a> {
    pub(super) copy: &'a LocalCopy,
    pub(super) world: &'a World,
    /// The identity of this fleet.
    pub(super) fleet: FleetId,
    pub(super) file: RegionsFile,
    pub(super) request: v1::ApplyRegionsRequest,
}

impl<'a> Application<'a> {
    pub(super) async fn new(
        copy: &'a LocalCopy,
        request: v1::ApplyRegionsRequest,
    ) -> Result<Self, Status> {
        let world = copy.world();
        let file = parse(request.document.clone()).await?;
        let fleet = world.tick_state().fleet;
        let fleet = fleet.ok_or_else(|| {
            Status::unavailable("this node has not reached its fleet's ZooKeeper")
        })?;
        Ok(Self {
            copy,
            world,
            fleet,
            file,
            request,
        })
    }

    pub(super) async fn run(self) -> Applied {
        let name = self.world.name();
        let stored = self.world.store().latest().await.map_err(status)?;
        if self.request.leave || self.file.region(name).is_none() {
            return self.leave(stored.state.as_ref()).await;
        }
        if !self.world.security().is_authenticated() {
            return Err(Status::failed_precondition(
                "this node is insecure, but links between regions need TLS; give all nodes of the world one secret, and remove `insecure`",
            ));
        }
        let member = stored
            .state
            .as_ref()
            .filter(|state| state.record().region_of(self.fleet).is_some());
        let reply = match member {
            Some(state) if !self.begins_anew(state.record()) => self.change(state).await?,
            _ if self.file.source == name => {
                let outside = stored.state.as_ref().filter(|_| member.is_none());
                self.found(outside.map(RegionState::record)).await?
            }
            _ => self.join().await?,
        };
        if !reply.changes.is_empty() {
            self.wait_for_confirmations(reply.serial).await;
        }
        Ok(reply)
    }

    /// Returns true if the command replaces a first record that no other fleet has joined, and so cannot confirm.
    fn begins_anew(&self, record: &WorldRecord) -> bool {
        let differs = record.source != self.file.source || !record.has_portions_of(&self.file);
        is_unused(record) && (differs || self.is_powered_off(self.world.name()))
    }

    /// Returns true if the operator has declared the fleet of this region gone for good.
    pub(super) fn is_powered_off(&self, name: &str) -> bool {
        self.request.powered_off.iter().any(|gone| gone == name)
    }

    /// Returns a warning if the source of the file will replace data of a region, or an error without `--force`.
    pub(super) fn check_losses(
        &self,
        region: &str,
        replaced: &[String],
    ) -> Result<Option<String>, Status> {
        if replaced.is_empty() {
            return Ok(None);
        }
        let source = &self.file.source;
        let loss = format!(
            "{region} has other data than the source {source}, which replaces them: {}",
            replaced.join(", ")
        );
        self.forced(loss, "Compare them with `weir diff`, `weir key list` and `weir customer list`, and add at the source what should stay and was not revoked there")
            .map(Some)
    }

    /// Does the same for a region that has followed another source. It may lack an API key because it has received the
    /// revocation, which the next source has missed.
    pub(super) fn check_next_source(
        &self,
        region: &str,
        replaced: &[String],
        added: &[String],
    ) -> Result<Option<String>, Status> {
        if added.is_empty() || !replaced.is_empty() {
            return self.check_losses(region, replaced);
        }
        let risk = format!(
            "{} has {} that {region} lacks, so it may have missed a revocation, which would be undone",
            self.file.source,
            added.join(", ")
        );
        self.forced(risk, "Choose a source that is current")
            .map(Some)
    }

    /// Does the same for a region whose data cannot be compared with those of the next source.
    pub(super) fn check_unreached(&self, region: &str) -> Result<String, Status> {
        let risk = format!(
            "{region} is unreachable, and may have later data, which those of {} will replace",
            self.file.source
        );
        self.forced(risk, "Wait for it")
    }

    /// Does the same for the worldwide quotas in force, which get new counters when the fleet enters a world.
    pub(super) async fn check_worldwide_quotas(&self) -> Result<Option<String>, Status> {
        let version = self
            .copy
            .store()
            .requests()
            .record()
            .await
            .map_err(status)?
            .version;
        let document = self.copy.version(version).await?;
        let limits = document.requests.limits.iter();
        let quotas = limits.filter(|limit| limit.is_worldwide && limit.has_long_quota());
        let forced = join_names(quotas.map(|limit| &limit.name)).map(|names| {
            let loss = format!("the counts that this fleet has in {names} are dropped, because a world starts new counters for its worldwide limits");
            self.forced(loss, "Wait for the start of their next window")
        });
        forced.transpose()
    }

    /// Returns a risk as a warning if the operator accepts it, and else as an error.
    fn forced(&self, risk: String, remedy: &str) -> Result<String, Status> {
        match (self.request.force, self.request.dry_run) {
            (true, _) => Ok(risk),
            (false, true) => Ok(format!("{risk}; that needs --force")),
            (false, false) => Err(Status::failed_precondition(format!(
                "{risk}; nothing was changed. {remedy}, or apply with --force"
            ))),
        }
    }

    /// Waits for a while until the fleets of the record with this number have confirmed it.
    pub(super) async fn wait_for_confirmations(&self, serial: u64) {
        let is_confirmed = |news: &WorldNews| {
            let all = news.record.regions.iter().chain(news.former.values());
            let mut fleets = all.filter_map(|region| region.fleet);
            news.record.serial >= serial
                && fleets.all(|fleet| news.confirmations.contains_key(&fleet))
        };
        if !self.request.dry_run {
            let mut copy = self.world.store().copy();
            let confirmed = copy.wait_for(|stored| {
                stored
                    .state
                    .as_ref()
                    .is_none_or(|state| is_confirmed(state.news()))
            });
            let _ = timeout(CONFIRMATION_TIMEOUT, confirmed).await;
        }
    }
}

/// Returns true if no fleet but the source has ever had places. The source may then still replace the world.
pub(super) fn is_unused(record: &WorldRecord) -> bool {
    record.regions.iter().all(|region| {
        region.founding_places == region.places
            && (region.fleet.is_none() || region.name == record.source)
    })
}

/// Checks a regions file in another thread, since a large one would delay the daemon's tick.
pub(super) async fn parse(text: String) -> Result<RegionsFile, Status> {
    let checked = in_background(move || regions::check(&text).into_result()).await;
    checked.map_err(|problems| Status::invalid_argument(lines(&problems)))
}

/// Returns the latest state of a fleet that has to be in a world.
pub(super) async fn latest_state(world: &World) -> Result<RegionState, Status> {
    let stored = world.store().latest().await.map_err(status)?;
    stored.state.clone().ok_or_else(|| {
        Status::failed_precondition(format!(
            "{} belongs to no world; apply the regions file there first",
            world.name()
        ))
    })
}

/// Stores a record in place of the one of which it was made. Returns `None` if another one came first.
pub(super) async fn store_record(
    world: &World,
    before: &WorldRecord,
    after: WorldRecord,
) -> Result<Option<WorldNews>, Status> {
    let news = WorldNews::from(after);
    let replace = |stored: &StoredWorld| {
        let mut state = stored.state.clone()?;
        if state.record() == before {
            state.receive(&news, weir_clock::latest_ms());
        }
        Some(state)
    };
    let stored = world.store().change(replace).await.map_err(status)?;
    let state = stored
        .state
        .as_ref()
        .filter(|state| *state.record() == news.record);
    Ok(state.map(|state| state.news().clone()))
}

/// Returns the error for a message of another region that has failed its check.
pub(super) fn malformed(error: WireError) -> Status {
    Status::invalid_argument(format!("a malformed message between regions: {error}"))
}

/// Returns the error for a record that has changed during a command.
pub(super) fn conflict() -> Status {
    Status::unavailable("another change of the regions came first")
}

/// Returns the error for `--powered-off` with a fleet that runs.
pub(super) fn still_running(name: &str) -> Status {
    Status::failed_precondition(format!(
        "{name} still responds, so it is not powered off; stop its hosts first, or leave out --powered-off"
    ))
}

/// Returns the warning for a region that gets places of other regions.
pub(super) fn late_portion(name: &str) -> String {
    format!(
        "{name} gets its added portion when all regions have confirmed. It has no added tokens of a worldwide quota until \
         the next window begins, and none of a rate until its burst could have refilled twice. Until then, requests that \
         need them wait for another region"
    )
}
