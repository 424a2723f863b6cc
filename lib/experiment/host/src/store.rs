//! The place of records and results, and the form in which it has reports and judges.

use tonic::Status;
use tracing::warn;
use weir_experiment::{Judge, Report};
use weir_model::experiment::{ExperimentId, Phase, Record, ResultPart};
use weir_proto::tallies::{decode_counts, encode_counts};

/// Maximum number of finished experiments in the console.
const MAX_FINISHED: usize = 8;

/// ZooKeeper, or the directory of a gate. Only the one process that judges may write, and each retry is safe.
pub trait Store: Sync {
    /// Returns a result; `None` before the first.
    fn result(
        &self,
        id: ExperimentId,
        part: ResultPart,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, Status>> + Send;

    /// Replaces a result.
    fn store_result(
        &self,
        id: ExperimentId,
        part: ResultPart,
        data: Vec<u8>,
    ) -> impl Future<Output = Result<(), Status>> + Send;

    /// Moves an experiment to another phase. Returns false if it is no longer in the phase `from`.
    fn advance(
        &self,
        id: ExperimentId,
        from: Phase,
        to: Phase,
    ) -> impl Future<Output = Result<bool, Status>> + Send;

    /// Sets the stopped arms of an experiment. Returns false if it is no longer live.
    fn stop_arms(
        &self,
        id: ExperimentId,
        arms: Vec<usize>,
    ) -> impl Future<Output = Result<bool, Status>> + Send;

    /// Deletes the counts of finished experiments, and the reports of those without a record.
    fn delete_old_results(&self) -> impl Future<Output = Result<(), Status>> + Send;
}

/// Returns the records that the console shows: the live ones and then the latest finished ones, latest first.
#[must_use]
pub fn for_console(records: &[Record]) -> Vec<Record> {
    let (mut shown, finished): (Vec<_>, Vec<_>) = records
        .iter()
        .rev()
        .cloned()
        .partition(|one| one.phase.is_live());
    shown.extend(finished.into_iter().take(MAX_FINISHED));
    shown
}

/// Returns the latest stored report of an experiment; `None` before the first look.
///
/// # Errors
///
/// If it cannot be read.
pub async fn report(store: &impl Store, id: ExperimentId) -> Result<Option<Report>, Status> {
    let data = store.result(id, ResultPart::Report).await?;
    let parsed = data.map(|data| serde_json::from_slice(&data)).transpose();
    parsed.map_err(|error| {
        Status::unavailable(format!("the report of an experiment is malformed: {error}"))
    })
}

pub(crate) async fn store_report(
    store: &impl Store,
    id: ExperimentId,
    report: &Report,
) -> Result<(), Status> {
    let json = serde_json::to_vec(report).expect("a record of numbers and text is JSON");
    store.store_result(id, ResultPart::Report, json).await
}

/// Returns the judge that was stored last, or else a new one. `is_new` says that the experiment cannot have results yet.
pub(crate) async fn judge(
    store: &impl Store,
    record: &Record,
    is_new: bool,
) -> Result<Judge, Status> {
    let Some(data) = store.result(record.id, ResultPart::Counts).await? else {
        if !is_new || store.result(record.id, ResultPart::Report).await?.is_some() {
            warn!(
                experiment = record.experiment.name,
                "the stored counts are missing; counting from zero"
            );
        }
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

pub(crate) async fn store_judge(
    store: &impl Store,
    id: ExperimentId,
    judge: &Judge,
) -> Result<(), Status> {
    let (progress, tallies) = judge.state();
    let progress = serde_json::to_string(progress).expect("a record of numbers and text is JSON");
    store
        .store_result(id, ResultPart::Counts, encode_counts(progress, tallies))
        .await
}
