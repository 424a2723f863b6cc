//! The task that sends or judges, and access to its results.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use weir_coord::{grpc::Security, zookeeper::PolicyError};
use weir_experiment::Report;
use weir_model::experiment::Record;

use super::{
    leading::{Leading, Reports},
    pending::PendingTallies,
    sending::Sender,
    stored,
};
use crate::requests::LocalCopy;

/// Time between two reports of a host, and between two looks of the leader.
const PERIOD: Duration = Duration::from_secs(5);
/// Maximum number of finished experiments whose reports [`Judging::latest`] reads.
const MAX_FINISHED: usize = 8;

/// Access to the results of experiments. The task runs until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Judging {
    copy: LocalCopy,
    reports: watch::Receiver<Reports>,
}

impl Judging {
    /// Starts the task. `security` is used for connections to the leader.
    #[must_use]
    pub fn start(copy: LocalCopy, pending: PendingTallies, security: Security) -> Self {
        let (published, reports) = watch::channel(Reports::new());
        let sender = Sender::new(copy.store().clone(), security);
        tokio::spawn(run(copy.clone(), pending, sender, published));
        Self { copy, reports }
    }

    /// Returns the latest experiment of each name, with its report if this node judges it.
    #[must_use]
    pub fn local(&self) -> Vec<(Record, Option<Report>)> {
        let reports = self.reports.borrow();
        let with_report = |record: Record| {
            let report = reports.get(&record.id).cloned();
            (record, report)
        };
        self.records().into_iter().map(with_report).collect()
    }

    /// Returns the live experiments and then the latest finished ones, with their stored reports.
    ///
    /// # Errors
    ///
    /// If ZooKeeper does not answer.
    pub async fn latest(&self) -> Result<Vec<(Record, Option<Report>)>, PolicyError> {
        let (live, finished): (Vec<_>, Vec<_>) =
            (self.records().into_iter()).partition(|one| one.phase.is_live());
        let mut all = Vec::new();
        for record in live
            .into_iter()
            .chain(finished.into_iter().take(MAX_FINISHED))
        {
            let report = stored::report(self.copy.store(), record.id).await?;
            all.push((record, report));
        }
        Ok(all)
    }

    /// Returns the latest record of each name, latest first.
    fn records(&self) -> Vec<Record> {
        let records = self.copy.experiments().borrow().clone().unwrap_or_default();
        let mut latest: Vec<Record> = Vec::new();
        for record in records.iter().rev() {
            if latest
                .iter()
                .all(|later| later.experiment.name != record.experiment.name)
            {
                latest.push(record.clone());
            }
        }
        latest
    }
}

async fn run(
    copy: LocalCopy,
    pending: PendingTallies,
    mut sender: Sender,
    published: watch::Sender<Reports>,
) {
    let mut leading = Leading::new(copy.store().clone());
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !published.is_closed() {
        ticks.tick().await;
        leading.follow_term();
        let records = copy.experiments().borrow().clone();
        if !copy.store().is_leader() {
            sender.send(&pending).await;
        } else if let Some(records) = records {
            leading.judge(&records, &pending).await;
        }
        published.send_replace(leading.reports());
    }
}
