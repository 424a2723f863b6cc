//! The start of an experiment, from a file or from `weir apply --to`.

use tonic::Status;
use tracing::info;
use weir_coord::zookeeper::{InForce, PolicyError, RECORD_BYTES_MAX};
use weir_experiment_host::commands;
use weir_language::experiment::{self, Documents, with_arms};
use weir_model::{
    PolicyVersion,
    experiment::{ADDRESS_KEY, Experiment, Record, Start, Unit},
};
use weir_proto::{admin::v1, gate::v1::FiguresQuestion};
use weir_system::in_background;

use super::{follow::settled, records::status};
use crate::{
    requests::LocalCopy,
    serve::{admin::AdminService, figures},
    slots::HostSlots,
};

/// Number of attempts while other nodes change the records.
const MAX_ATTEMPTS: usize = 8;

/// Checks an experiment against the fleet and, unless the request is a dry run, stores it. Returns its record
/// and warnings.
pub(super) async fn start(
    copy: &LocalCopy,
    admin: &AdminService,
    request: v1::StartExperimentRequest,
) -> Result<(Record, Vec<String>), Status> {
    let store = copy.store();
    let in_force = settled(store).await.map_err(status)?;
    let (asked, documents) = (request.clone(), in_force.clone());
    let (experiment, warnings) = in_background(move || definition(&asked, &documents)).await?;
    if let Some(version) = in_force
        .limits_on_trial
        .filter(|_| experiment.changes_packets())
    {
        return Err(status(PolicyError::OnTrial(version)));
    }
    if request
        .rollout
        .as_ref()
        .is_some_and(|rollout| !rollout.force)
        && !experiment.changes_packets()
    {
        copy.check_losses(in_force.requests.version, request.document.clone())
            .await?;
    }
    check_descriptors(&experiment, admin).await?;
    let start = commands::prepare(experiment, &request)?;
    let slots = HostSlots::read(store).await.map_err(status)?;
    for _ in 0..MAX_ATTEMPTS {
        let mut all = store.experiments().latest().await.map_err(status)?;
        let of_records = start.warnings(&all.records);
        let (start, documents) = (start.clone(), in_force.clone());
        let slots = slots.clone();
        let admitted =
            in_background(move || Ok((admit(start, &mut all.records, &documents, &slots)?, all)));
        let admitted: Result<_, String> = admitted.await;
        let ((record, need), all) = admitted.map_err(Status::failed_precondition)?;
        let absent = copy.check_readers(need.as_ref()).await?;
        let warnings = [warnings.clone(), Vec::from_iter(absent), of_records].concat();
        if request.dry_run {
            return Ok((record, warnings));
        }
        if store.experiments().start(all).await.map_err(status)? {
            let (experiment, author) = (&record.experiment.name, &record.author);
            info!(experiment, author, "experiment started");
            return Ok((record, warnings));
        }
    }
    Err(Status::unavailable(
        "other changes came first, again and again",
    ))
}

/// Reads the experiment of a request, with the warnings about its file.
fn definition(
    request: &v1::StartExperimentRequest,
    in_force: &InForce,
) -> Result<(Experiment, Vec<String>), Status> {
    let documents = Documents::new(&in_force.limits, &in_force.requests.text);
    let (experiment, warnings) = commands::definition(request, &documents)?;
    let current = match experiment.changes_packets() {
        true => in_force.limits_version,
        false => in_force.requests.version,
    };
    let expected = request
        .rollout
        .as_ref()
        .and_then(|rollout| rollout.expected_version);
    match expected.map_or(current, PolicyVersion) {
        expected if expected == current => Ok((experiment, warnings)),
        expected => Err(status(PolicyError::Conflict { expected, current })),
    }
}

/// Adds an experiment to the records, if the packet path has room for it too. Returns its record, and the
/// newest key that hosts must be able to read in the limits of all arms.
fn admit(
    start: Start,
    records: &mut Vec<Record>,
    in_force: &InForce,
    slots: &HostSlots,
) -> Result<(Record, Option<weir_language::Need>), String> {
    let position = start.admit(records)?;
    let documents = Documents::new(&in_force.limits, &in_force.requests.text);
    let mut need = documents.need_of_requests(&records[position].experiment.arms);
    if records[position].experiment.changes_packets() {
        let stored = with_arms(&in_force.limits, records)?;
        if let bytes @ RECORD_BYTES_MAX.. = stored.len() {
            let error = PolicyError::TooLarge { bytes };
            return Err(format!(
                "each arm needs a copy of the limits file, so {error}"
            ));
        }
        // Gates must take the same prefixes for one source as the packet path.
        let outcome = weir_language::check(&stored);
        need = need
            .into_iter()
            .chain(outcome.need)
            .max_by_key(|need| need.level);
        let policy = outcome.value.unwrap_or_default();
        slots.check("the file and all arms", policy.limits.len())?;
        let record = &mut records[position];
        if let Some(split) = policy.splits().iter().find(|split| split.id == record.id.0) {
            record.assignment.source = split.assignment.source;
        }
    }
    Ok((records[position].clone(), need))
}

/// Checks that the gates' rate limit service has the limits that arms change, and can divide their users.
async fn check_descriptors(experiment: &Experiment, admin: &AdminService) -> Result<(), Status> {
    if !experiment.changes_descriptors() {
        return Ok(());
    }
    let question = FiguresQuestion {
        descriptor_limits: experiment.descriptor_paths().map(str::to_owned).collect(),
        ..FiguresQuestion::default()
    };
    let figures = figures::of_fleet(admin, question).await?;
    for path in experiment.descriptor_paths() {
        let Some(keys) = figures.descriptor_limits.get(path) else {
            let known = Vec::from_iter(figures.descriptor_limits.keys().map(String::as_str));
            let error = experiment::no_such("limit of the rate limit service", path, &known);
            return Err(Status::failed_precondition(error.to_string()));
        };
        check_unit(&experiment.unit, path, keys).map_err(Status::failed_precondition)?;
    }
    Ok(())
}

/// Checks that a limit which counts by these keys has a counter for each unit. Otherwise all its users would be in
/// one arm or in none, and no guard could act.
fn check_unit(unit: &Unit, path: &str, keys: &[String]) -> Result<(), String> {
    let needed = match unit {
        _ if keys.is_empty() => {
            return Err(format!(
                "all users share one counter of the limit {path:?}, so arms cannot differ in it"
            ));
        }
        Unit::Key | Unit::Id => return Ok(()),
        Unit::Source => ADDRESS_KEY,
        Unit::Header(name) | Unit::Cookie(name) => name,
    };
    match keys.iter().any(|key| key.eq_ignore_ascii_case(needed)) {
        true => Ok(()),
        false => Err(format!(
            "the limit {path:?} does not count by {needed:?}, but by {keys:?}; write unit = \"key\""
        )),
    }
}
