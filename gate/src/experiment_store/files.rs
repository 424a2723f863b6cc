//! The directory with the records and results of a gate alone.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::Path,
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tonic::Status;
use tracing::info;
use weir_experiment_host::Store;
use weir_gate_experiments::{Live, if_present};
use weir_model::experiment::{ExperimentId, Phase, Record, ResultPart};
use weir_system::{
    durable::{self, create_private_directory},
    in_background,
};

const RECORDS: &str = "records.json";

/// The file that a process locks while it changes the records.
const RECORDS_LOCK: &str = "records.lock";

/// The file that a process locks for as long as it judges.
const JUDGE_LOCK: &str = "judge.lock";

/// The directory of reports and counts.
const RESULTS: &str = "results";

/// The format of the records. Format 1 only lacks fields. A gate that finds a later one keeps its arms, and leaves the
/// file alone.
const FORMAT: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    records: Vec<Record>,
}

/// The directory, which is created with the first experiment.
#[derive(Clone)]
pub(crate) struct Files(Arc<Path>);

impl Files {
    pub(crate) fn new(state_dir: &Path) -> Self {
        Self(state_dir.join("experiments").into())
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.0
    }

    /// Returns the records, in the order of their start.
    pub(crate) async fn records(&self) -> Result<Vec<Record>, Status> {
        self.with(read_records).await
    }

    /// Changes the records while no other process does. After an error they stay as they were.
    pub(crate) async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Vec<Record>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.with(|directory| {
            create_private_directory(&directory.join(RESULTS))?;
            let lock = File::create(directory.join(RECORDS_LOCK))?;
            lock.lock()?;
            let mut records = read_records(directory)?;
            let result = change(&mut records);
            if result.is_ok() {
                durable::replace(
                    &directory.join(RECORDS),
                    &serde_json::to_vec(&Content {
                        format: FORMAT,
                        records,
                    })?,
                )?;
            }
            Ok(result)
        })
        .await?
    }

    /// Sets the phase of an experiment. Returns false unless its present phase passes `check`.
    pub(crate) async fn set_phase(
        &self,
        id: ExperimentId,
        check: impl Fn(Phase) -> bool + Send + 'static,
        phase: Phase,
    ) -> Result<bool, Status> {
        let changed = self.change(move |records| {
            let record = records
                .iter_mut()
                .find(|one| one.id == id && check(one.phase));
            Ok(record.map(|record| {
                record.phase = phase;
                record.experiment.name.clone()
            }))
        });
        Ok(changed
            .await?
            .inspect(|experiment| info!(experiment, ?phase, "experiment changed its phase"))
            .is_some())
    }

    /// Returns the lock of the judge, unless another process has it.
    pub(crate) async fn try_judge(&self) -> Result<Option<File>, Status> {
        self.with(|directory| {
            let lock = File::create(directory.join(JUDGE_LOCK))?;
            match lock.try_lock() {
                Ok(()) => {
                    durable::remove_leftovers(directory);
                    Ok(Some(lock))
                }
                Err(TryLockError::WouldBlock) => Ok(None),
                Err(TryLockError::Error(error)) => Err(error),
            }
        })
        .await
    }

    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let directory = self.0.clone();
        let result = in_background(move || work(&directory)).await;
        result.map_err(|error| {
            Status::internal(format!(
                "cannot use the experiments in {}: {error}",
                self.0.display()
            ))
        })
    }
}

impl Store for Files {
    async fn result(&self, id: ExperimentId, part: ResultPart) -> Result<Option<Vec<u8>>, Status> {
        self.with(move |directory| {
            if_present(fs::read(directory.join(RESULTS).join(part.name(id))))
        })
        .await
    }

    async fn store_result(
        &self,
        id: ExperimentId,
        part: ResultPart,
        data: Vec<u8>,
    ) -> Result<(), Status> {
        self.with(move |directory| {
            let results = directory.join(RESULTS);
            create_private_directory(&results)?;
            durable::replace(&results.join(part.name(id)), &data)
        })
        .await
    }

    async fn advance(&self, id: ExperimentId, from: Phase, to: Phase) -> Result<bool, Status> {
        self.set_phase(id, move |phase| phase == from, to).await
    }

    async fn stop_arms(&self, id: ExperimentId, arms: Vec<usize>) -> Result<bool, Status> {
        self.change(move |records| {
            let record = records
                .iter_mut()
                .find(|one| one.id == id && one.phase.is_live());
            Ok(record.map(|record| record.stopped = arms).is_some())
        })
        .await
    }

    async fn delete_old_results(&self) -> Result<(), Status> {
        self.with(|directory| {
            let records = read_records(directory)?;
            for entry in fs::read_dir(directory.join(RESULTS))?.flatten() {
                let name = entry.file_name();
                if !records
                    .iter()
                    .any(|record| record.needs_result(&name.to_string_lossy()))
                {
                    fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        })
        .await
    }
}

fn read_records(directory: &Path) -> io::Result<Vec<Record>> {
    let Some(bytes) = if_present(fs::read(directory.join(RECORDS)))? else {
        return Ok(Vec::new());
    };
    // The parser's message could quote a seed.
    match serde_json::from_slice(&bytes) {
        Ok(Content {
            format: 1..=FORMAT,
            records,
        }) if records.iter().all(Live::can_run) => Ok(records),
        _ => Err(io::Error::other(format!(
            "{RECORDS} is damaged, or from a newer version of Weir; deleting it ends all experiments"
        ))),
    }
}
