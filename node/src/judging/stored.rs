//! Reports and judges in the form that ZooKeeper stores.

use tracing::warn;
use weir_coord::zookeeper::{PolicyError, RequestsStore, ResultPart};
use weir_experiment::{Judge, Report};
use weir_model::experiment::{ExperimentId, Record};
use weir_proto::tallies::{decode_counts, encode_counts};

/// Returns the latest report of an experiment, on any node; `None` before the first look.
///
/// # Errors
///
/// If it cannot be read.
pub async fn report(
    store: &RequestsStore,
    id: ExperimentId,
) -> Result<Option<Report>, PolicyError> {
    let data = store.result(id, ResultPart::Report).await?;
    let parsed = data.map(|data| serde_json::from_slice(&data)).transpose();
    parsed.map_err(|error| {
        PolicyError::Refused(format!("the report of an experiment is malformed: {error}"))
    })
}

pub(super) async fn store_report(
    store: &RequestsStore,
    id: ExperimentId,
    report: &Report,
) -> Result<(), PolicyError> {
    let json = serde_json::to_vec(report).expect("a record of numbers and text is JSON");
    store.store_result(id, ResultPart::Report, &json).await
}

/// Returns the judge that the last leader stored, or else a new one.
pub(super) async fn judge(store: &RequestsStore, record: &Record) -> Result<Judge, PolicyError> {
    let Some(data) = store.result(record.id, ResultPart::Counts).await? else {
        return Ok(Judge::new(record));
    };
    let resumed = decode_counts(&data).and_then(|(progress, tallies)| {
        Judge::resume(record, serde_json::from_str(&progress).ok()?, tallies)
    });
    Ok(resumed.unwrap_or_else(|| {
        let experiment = &record.experiment.name;
        warn!(
            experiment,
            "the stored counts are malformed; counting from zero"
        );
        Judge::new(record)
    }))
}

pub(super) async fn store_judge(
    store: &RequestsStore,
    id: ExperimentId,
    judge: &Judge,
) -> Result<(), PolicyError> {
    let (progress, tallies) = judge.state();
    let progress = serde_json::to_string(progress).expect("a record of numbers and text is JSON");
    store
        .store_result(id, ResultPart::Counts, &encode_counts(progress, tallies))
        .await
}
