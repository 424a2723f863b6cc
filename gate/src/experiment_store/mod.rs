//! The stored experiments of a gate without a node. Files in its state directory take the place of znodes.

mod files;

use std::{
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
};

use tonic::Status;
use weir_experiment::Report;
use weir_experiment_host::{Reports, report};
use weir_model::experiment::Record;

pub(crate) use self::files::Files;

/// The records and results of a gate alone.
pub(crate) struct Alone {
    /// The error says why this gate has no experiments of its own.
    files: Result<Files, &'static str>,
    /// True if the gate has the port on which applications report outcomes.
    pub(crate) has_api: bool,
    /// Orders the reads of the records with their effects.
    pub(crate) refreshing: tokio::sync::Mutex<()>,
    latest: Mutex<Latest>,
}

#[derive(Default)]
pub(crate) struct Latest {
    pub(crate) records: Vec<Record>,
    /// Empty unless this process judges.
    pub(crate) reports: Reports,
}

impl Latest {
    /// Adds the arms that a guard has stopped to their records, so that a full disk cannot keep a harmful arm in force.
    pub(crate) fn with_stopped_arms(&self, records: &[Record]) -> impl Iterator<Item = Record> {
        records.iter().cloned().map(|mut record| {
            let arms = self
                .reports
                .get(&record.id)
                .into_iter()
                .flat_map(|report| &report.arms);
            for (position, arm) in (1..).zip(arms) {
                if arm.stopped_after_s.is_some() && !record.stopped.contains(&position) {
                    record.stopped.push(position);
                }
            }
            record
        })
    }
}

impl Alone {
    pub(crate) fn new(state_dir: Result<&Path, &'static str>, has_api: bool) -> Self {
        Self {
            files: state_dir.map(Files::new),
            has_api,
            refreshing: tokio::sync::Mutex::default(),
            latest: Mutex::default(),
        }
    }

    /// Returns the stored records.
    pub(crate) async fn records(&self) -> Result<Vec<Record>, Status> {
        self.files()?.records().await
    }

    /// Adds the latest report to each record.
    pub(crate) async fn with_reports(
        &self,
        records: Vec<Record>,
    ) -> Result<Vec<(Record, Option<Report>)>, Status> {
        let mut all = Vec::new();
        for record in records {
            let stored = report(self.files()?, record.id).await;
            let own = self.latest().reports.get(&record.id).cloned();
            // A look stores its report, and changes the record, before this process publishes the report.
            let stored = if own.is_some() {
                stored.unwrap_or_default()
            } else {
                stored?
            };
            let report = own
                .into_iter()
                .chain(stored)
                .max_by_key(|report| (!report.is_warm_up, report.elapsed_s));
            all.push((record, report));
        }
        Ok(all)
    }

    /// Returns the records in force, with the reports of those that this process judges.
    pub(crate) fn local(&self) -> Vec<(Record, Option<Report>)> {
        let Latest { records, reports } = &*self.latest();
        records
            .iter()
            .map(|record| (record.clone(), reports.get(&record.id).cloned()))
            .collect()
    }

    pub(crate) fn files(&self) -> Result<&Files, Status> {
        self.files
            .as_ref()
            .map_err(|reason| Status::failed_precondition(*reason))
    }

    pub(crate) fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
