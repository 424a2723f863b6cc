//! The adoption of an arm as the policy.

use tonic::{Request, Status};
use weir_coord::zookeeper::PolicyError;
use weir_experiment_host::commands::arm_to_adopt;
use weir_language::{
    Scope,
    experiment::{Comparability, Documents},
    splits,
};
use weir_model::{
    PolicyVersion,
    experiment::{Phase, Record},
};
use weir_proto::admin::v1::{self, admin_server::Admin as _};
use weir_system::in_background;

use super::follow::settled;
use super::records::{find, status};
use crate::{
    requests::{self, LocalCopy},
    serve::admin::AdminService,
};

/// Applies the documents of an arm as `weir apply` would, and records the adoption.
///
/// The two documents have no common transaction. After a failure between them, a repetition applies the other.
pub(super) async fn adopt(
    copy: &LocalCopy,
    admin: &AdminService,
    request: Request<v1::AdoptArmRequest>,
) -> Result<Record, Status> {
    let (
        metadata,
        extensions,
        v1::AdoptArmRequest {
            name,
            arm,
            author,
            force,
        },
    ) = request.into_parts();
    let mut record = find(copy.store(), &name).await?;
    let arm = arm_to_adopt(&record, arm.as_deref())?;
    let in_force = settled(copy.store()).await.map_err(status)?;
    let versions = (in_force.limits_version, in_force.requests.version);
    let edits = record.experiment.arms[arm].edits.clone();
    let has_other = matches!(record.phase, Phase::Adopted { arm: adopted } if adopted != arm);
    let experiment = record.experiment.clone();
    let texts = in_background(move || -> Result<_, String> {
        let documents = Documents::new(&in_force.limits, &in_force.requests.text);
        if has_other && documents.standing(&experiment) != Comparability::Comparable {
            return Err(format!(
                "another arm of {name} has been adopted; `weir rollback` takes it back"
            ));
        }
        // A revision of an earlier release keeps its meaning.
        let base = splits::base(&in_force.limits);
        Ok((
            Scope::Fleet.draft(base).document != base,
            documents.limits_with(&edits)?,
            documents.requests_with(&edits)?,
        ))
    });
    let (is_stored, limits, requests) = texts.await.map_err(Status::failed_precondition)?;
    let apply = |document, expected: PolicyVersion| v1::ApplyRequest {
        document,
        is_stored,
        force,
        expected_version: Some(expected.0),
        author: author.clone(),
        ..v1::ApplyRequest::default()
    };
    let trial = copy
        .store()
        .requests()
        .record()
        .await
        .map_err(status)?
        .trial;
    if let Some(trial) = trial.filter(|_| requests.is_some()) {
        return Err(requests::status(PolicyError::OnTrial(trial.version)));
    }
    // A refusal must come before the first of the two changes.
    if let Some(text) = requests.clone().filter(|_| limits.is_some() && !force) {
        copy.check_losses(versions.1, text).await?;
    }
    if let Some(text) = limits {
        // The caller's certificate comes along, so the version gets the right author.
        admin
            .apply(Request::from_parts(
                metadata,
                extensions,
                apply(text, versions.0),
            ))
            .await?;
    }
    if let Some(text) = requests {
        copy.apply(apply(text, versions.1)).await?;
    }
    record.phase = Phase::Adopted { arm };
    let recorded = copy
        .store()
        .experiments()
        .finish(record.id, |_| true, record.phase);
    recorded.await.map_err(status)?;
    Ok(record)
}
