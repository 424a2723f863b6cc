//! The steps of the operators' service that need no store. Each error is the reply to the operator.

#![expect(
    clippy::missing_errors_doc,
    reason = "the module's text describes all errors"
)]

use std::net::IpAddr;

use serde_json::json;
use tonic::Status;
use weir_experiment::Report;
use weir_language::{
    Diagnostic, Severity,
    experiment::{self, Documents, no_such},
};
use weir_model::experiment::{
    End, Experiment, ExperimentId, ListedUsers, Listing, Phase, Record, Seeds, Start, Summary,
    Unit, user_identity,
};
use weir_proto::admin::v1;
use weir_system::{random_number, unix_time};

/// Reads the experiment of a request, with the warnings about its file.
pub fn definition(
    request: &v1::StartExperimentRequest,
    documents: &Documents<'_>,
) -> Result<(Experiment, Vec<String>), Status> {
    let Some(rollout) = &request.rollout else {
        let outcome = experiment::check(&request.document, Some(documents));
        let lines = |severity| {
            let problems = outcome
                .problems
                .iter()
                .filter(|one| one.severity == severity);
            problems.map(ToString::to_string).collect::<Vec<_>>()
        };
        let (errors, warnings) = (lines(Severity::Error), lines(Severity::Warning));
        let experiment = outcome
            .value
            .ok_or_else(|| Status::invalid_argument(errors.join("\n")))?;
        return Ok((experiment, warnings));
    };
    let out_of_range = |error: Diagnostic| Status::out_of_range(error.to_string());
    let slots = experiment::share(&rollout.share).map_err(out_of_range)?;
    let length = experiment::length(&rollout.length).map_err(out_of_range)?;
    let experiment = experiment::rollout(&request.document, documents, slots, length);
    let experiment = experiment.map_err(Status::failed_precondition)?;
    Ok((experiment, Vec::new()))
}

/// Gives the experiment of a request its identity and its seeds.
pub fn prepare(
    experiment: Experiment,
    request: &v1::StartExperimentRequest,
) -> Result<Start, Status> {
    let random = || random_number().map(|number| number as u64);
    let since_1970 = unix_time();
    Ok(Start {
        experiment,
        is_rollout: request.rollout.is_some(),
        // Readers of JSON keep 53 bits of a number.
        id: ExperimentId(random()? >> 11),
        seeds: Seeds {
            layer: random()?,
            arm: random()?,
            group: random()?,
        },
        at_ms: since_1970.as_millis().try_into().unwrap_or(i64::MAX),
        author: request.author.as_ref().map(|author| author.name.clone()),
    })
}

/// Returns the experiment with a name.
pub fn find(records: &[Record], name: &str) -> Result<Record, Status> {
    let names: Vec<&str> = records.iter().map(|one| &*one.experiment.name).collect();
    match names.iter().position(|one| *one == name) {
        Some(position) => Ok(records[position].clone()),
        None => Err(Status::not_found(
            no_such("experiment", name, &names).to_string(),
        )),
    }
}

/// Returns the position of the arm that an operator wants to adopt.
pub fn arm_to_adopt(record: &Record, arm: Option<&str>) -> Result<usize, Status> {
    let name = &record.experiment.name;
    if let Phase::Ended(End::Guard { metric, .. }) = record.phase
        && arm.is_none()
    {
        let metric = record.experiment.name_of(metric);
        return Err(Status::failed_precondition(format!(
            "the guard on {metric} has ended {name}; to give an arm to all users anyway, name it: \
             `weir experiment adopt {name} ARM`"
        )));
    }
    let arm = position(&record.experiment, arm)?;
    if !record.experiment.arms[arm].descriptor_rates.is_empty() {
        return Err(Status::failed_precondition(format!(
            "the limits of the rate limit service are in its own files: write the new rates there, and \
             then run `weir experiment stop {name}`"
        )));
    }
    Ok(arm)
}

fn position(experiment: &Experiment, arm: Option<&str>) -> Result<usize, Status> {
    let names: Vec<&str> = experiment.arms.iter().map(|arm| &*arm.name).collect();
    match arm {
        Some(arm) => {
            let found = names.iter().position(|name| *name == arm);
            found.ok_or_else(|| Status::not_found(no_such("arm", arm, &names).to_string()))
        }
        None if names.len() == 2 => Ok(1),
        None => Err(Status::failed_precondition(format!(
            "name the arm to adopt: {}",
            names.join(", ")
        ))),
    }
}

/// Returns the arm of a unit in the experiment with a name, and its slots.
pub fn find_arm(records: &[Record], name: &str, unit: &str) -> Result<v1::FindArmReply, Status> {
    let record = find(records, name)?;
    let experiment = &record.experiment;
    let assignment = &record.assignment;
    let slots = match experiment.unit {
        Unit::Source => assignment.address_slots(unit.trim().parse::<IpAddr>().map_err(|_| {
            Status::out_of_range(format!(
                "the units of {name} are sources, and {unit:?} is not an IPv4 or IPv6 address"
            ))
        })?),
        _ => assignment.text_slots(&String::from_utf8_lossy(
            &experiment.canonical_user(unit.as_bytes()),
        )),
    };
    let listed = ListedUsers::new(experiment, records);
    let listing = user_identity(experiment, unit).and_then(|user| listed.find(&user));
    let position = match listing {
        Some(Listing::Arm(arm)) => Some(arm),
        Some(Listing::Neighbour) => None,
        None => assignment.arm_at(slots),
    };
    let arm = position.and_then(|arm| experiment.arms.get(arm));
    Ok(v1::FindArmReply {
        arm: arm.map(|arm| arm.name.clone()),
        slot: slots[1].into(),
        layer_slot: experiment.layer.as_ref().map(|_| slots[0].into()),
        is_stopped: position.is_some_and(|arm| record.stopped.contains(&arm)),
        is_listed: listing.is_some(),
    })
}

/// Describes an experiment after a command.
pub fn reply(record: &Record, warnings: impl IntoIterator<Item = String>) -> v1::ExperimentReply {
    v1::ExperimentReply {
        summary: json!(Summary::of(record)).to_string(),
        warnings: warnings.into_iter().collect(),
        ..v1::ExperimentReply::default()
    }
}

/// Describes an experiment with its results.
#[must_use]
pub fn listed(record: &Record, report: Option<Report>) -> v1::ExperimentReply {
    v1::ExperimentReply {
        report: report.map(|report| json!(report).to_string()),
        ..reply(record, None)
    }
}
