//! The record of a world in a backup.
//!
//! A backup has no portion, since its places may have moved to other regions. A fleet without a record gets that of the
//! backup before any document, so it never enforces a whole worldwide limit.

use tonic::Status;
use weir_coord::zookeeper::StoredWorld;
use weir_coord_core::regions::RegionState;
use weir_model::regions::WorldRecord;
use weir_proto::{admin::v1, backup::WORLD_RECORD, regions::v1::Record};
use weir_system::unix_ms;

use crate::requests::{LocalCopy, status};

/// Returns the entry for a backup; `None` outside a world.
pub(crate) async fn entry(copy: &LocalCopy) -> Result<Option<v1::Znode>, Status> {
    let stored = copy.world().store().latest().await.map_err(status)?;
    Ok(stored.state.as_ref().map(|state| v1::Znode {
        path: WORLD_RECORD.to_owned(),
        data: serde_json::to_vec(state.record()).expect("a record of numbers and text is JSON"),
        ..v1::Znode::default()
    }))
}

/// Removes the entry from a backup. Returns its record, which is checked like that of another region.
pub(crate) fn take_record(backup: &mut v1::Backup) -> Result<Option<WorldRecord>, Status> {
    let Some(at) = backup
        .znodes
        .iter()
        .position(|znode| znode.path == WORLD_RECORD)
    else {
        return Ok(None);
    };
    let record = serde_json::from_slice::<WorldRecord>(&backup.znodes.remove(at).data).ok();
    let checked = record.and_then(|record| WorldRecord::try_from(Record::from(&record)).ok());
    checked.map(Some).ok_or_else(|| {
        Status::invalid_argument(format!(
            "{WORLD_RECORD:?} is malformed, or from a newer version of Weir"
        ))
    })
}

/// Returns true if a fleet has never had a record. One that has left its world stays outside.
pub(crate) const fn lacks_record(stored: &StoredWorld) -> bool {
    stored.revision == 0
}

/// Returns the region from which this fleet copies documents, API keys and overrides.
pub(crate) fn followed_source(stored: &StoredWorld) -> Option<&str> {
    let state = stored.as_member()?;
    (!state.is_source()).then_some(&state.record().source)
}

/// Returns the step that adds a record.
pub(crate) fn step() -> v1::RestoreStep {
    v1::RestoreStep {
        subject: "world".to_owned(),
        action: "add".to_owned(),
        count: 1,
        description: "the record of the world, without a portion".to_owned(),
        changes: Vec::new(),
    }
}

/// Stores a record under the fleet's present identity, unless the fleet has got one meanwhile.
pub(crate) async fn store(copy: &LocalCopy, record: &WorldRecord) -> Result<(), Status> {
    let fleet = copy.store().identity().await.map_err(status)?;
    let fleet = fleet.ok_or_else(|| {
        Status::unavailable("ZooKeeper has no identity of this fleet yet; try again")
    })?;
    let restored = |stored: &StoredWorld| match lacks_record(stored) {
        // Gates may have kept portions of the earlier fleet, whose revisions are lower than the time.
        true => Some(RegionState::restored(fleet, record.clone(), unix_ms())),
        false => stored.state.clone(),
    };
    copy.world()
        .store()
        .change(restored)
        .await
        .map(drop)
        .map_err(status)
}

/// Returns the warning for a fleet that has just got a record.
pub(crate) fn advice(copy: &LocalCopy) -> String {
    let name = copy.fleet();
    let until = match copy
        .world()
        .stored()
        .state
        .as_ref()
        .and_then(RegionState::own)
    {
        Some(_) => "until the other regions have confirmed its portion, which `weir status` shows"
            .to_owned(),
        None => format!(
            "since the world does not know its identity; if it replaces the region, run \
             `weir apply regions.toml --powered-off {name}`"
        ),
    };
    format!(
        "worldwide limits admit nothing in this fleet {until}. Worldwide quotas then have no tokens until their next \
         window. In a copy for tests, run `weir apply regions.toml --force --leave`"
    )
}
