//! The commands that are the same for the revisions of both documents of a fleet.

use tonic::Status;
use weir_coord::zookeeper::{DocumentKind, PolicyError, Publication, Revisions};
use weir_coord_core::{
    revision::Rollback,
    trial::{Countdown, Trial},
};
use weir_model::{Nanos, PolicyVersion, experiment::Record, time::millis};
use weir_proto::admin::v1;

use super::{
    author,
    versions::{check_rollback, entry_to_proto, policy_status},
};

/// Chooses the target of a rollback, and returns the publication of its text. `known_trial` counts although ZooKeeper
/// may have lost it. The `records` of experiments are read only if they matter.
pub(crate) async fn plan_rollback<R: Revisions>(
    revisions: &R,
    request: v1::RollbackRequest,
    known_trial: Option<Trial>,
    records: impl Future<Output = Vec<Record>>,
) -> Result<(Rollback, Publication), Status> {
    let status = |error| policy_status(&error);
    let mut state = revisions.state().await.map_err(status)?;
    state.trial = state.trial.or(known_trial);
    let asked = request.version.map(PolicyVersion);
    if asked.is_none() && state.is_settled() {
        check_rollback(&records.await, R::KIND == DocumentKind::Limits)?;
    }
    let rollback = state
        .rollback(asked)
        .map_err(|error| status(error.into()))?;
    let text = revisions.text(rollback.target).await.map_err(status)?;
    let author = author::of_rollback(request.author);
    let publication = Publication::rollback(text, rollback.target, state.version, author);
    Ok((rollback, publication))
}

/// Keeps the revision that is on trial.
pub(crate) async fn confirm(
    revisions: &impl Revisions,
    request: v1::ConfirmRequest,
) -> Result<v1::ConfirmReply, PolicyError> {
    let asked = request.version.map(PolicyVersion);
    let by = request.author.and_then(author::from_proto);
    let PolicyVersion(version) = revisions.confirm(asked, by).await?;
    Ok(v1::ConfirmReply { version })
}

/// Lists the stored revisions, with the time that a trial has left at `now`.
pub(crate) async fn history(
    revisions: &impl Revisions,
    trial: Option<Countdown>,
    now: Nanos,
) -> Result<v1::HistoryReply, Status> {
    let entries = revisions.history().await;
    let entries = entries.map_err(|error| policy_status(&error))?;
    let versions = entries.iter().map(|entry| {
        let trial = trial.filter(|trial| trial.version() == entry.version);
        entry_to_proto(entry, trial.map(|trial| millis(trial.left(now))))
    });
    Ok(v1::HistoryReply {
        versions: versions.collect(),
    })
}
