//! The task that sends or judges, and access to its results.

use std::{path::Path, sync::Arc};

use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tonic::Status;
use weir_coord::grpc::Security;
use weir_experiment::Report;
use weir_experiment_host::{
    Judges, LOOK_PERIOD, PendingTallies, Reports, RowFiles, for_console, report,
};
use weir_model::{Term, experiment::Record};

use super::{exchange, sending::Sender, service::CountsService, store::FleetStore};
use crate::requests::LocalCopy;

/// Access to the results of experiments. The task runs until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Judging {
    counts: CountsService,
    reports: watch::Receiver<Reports>,
}

impl Judging {
    /// Starts the task. `security` is used for connections to the leader.
    #[must_use]
    pub fn start(
        copy: LocalCopy,
        pending: PendingTallies,
        state_dir: &Path,
        security: Security,
    ) -> Self {
        let (published, reports) = watch::channel(Reports::new());
        let counts = CountsService {
            pending,
            files: RowFiles::new(state_dir),
            records: copy.experiments(),
            store: copy.store().clone(),
        };
        let sender = Sender::new(copy.store().clone(), security.clone());
        tokio::spawn(run(counts.clone(), sender, published));
        tokio::spawn(exchange::follow_all(copy, counts.files.clone(), security));
        Self { counts, reports }
    }

    /// Returns the services that receive counts.
    #[must_use]
    pub fn service(&self) -> CountsService {
        self.counts.clone()
    }

    /// Returns the latest experiment of each name, with its report if this node judges it.
    #[must_use]
    pub fn local(&self) -> Vec<(Record, Option<Report>)> {
        let reports = self.reports.borrow();
        let with_report = |record: Record| {
            let report = reports.get(&record.id).cloned();
            (record, report)
        };
        self.records()
            .iter()
            .rev()
            .cloned()
            .map(with_report)
            .collect()
    }

    /// Returns the live experiments and then the latest finished ones, with their stored reports.
    ///
    /// # Errors
    ///
    /// If ZooKeeper does not answer.
    pub async fn latest(&self) -> Result<Vec<(Record, Option<Report>)>, Status> {
        let store = FleetStore(self.counts.store.clone());
        let mut all = Vec::new();
        for record in for_console(&self.records()) {
            let report = report(&store, record.id).await?;
            all.push((record, report));
        }
        Ok(all)
    }

    fn records(&self) -> Arc<Vec<Record>> {
        self.counts.records.borrow().clone().unwrap_or_default()
    }
}

async fn run(counts: CountsService, mut sender: Sender, published: watch::Sender<Reports>) {
    let CountsService {
        pending,
        files,
        records,
        store,
    } = counts;
    let new_judges = || Judges::new(FleetStore(store.clone()), pending.clone(), files.clone());
    let mut judges = new_judges();
    let mut last_term: Option<Term> = None;
    let mut ticks = interval(LOOK_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !published.is_closed() {
        ticks.tick().await;
        let term = store.own_term();
        // Another node may have led since the last look.
        if last_term
            .zip(term)
            .is_none_or(|(last, now)| now.0 > last.0 + 1)
        {
            judges = new_judges();
        }
        last_term = term;
        let records = records.borrow().clone();
        if !store.is_leader() {
            sender.send(&pending).await;
        } else if let Some(records) = records {
            judges.look(&records).await;
        }
        published.send_replace(judges.reports());
    }
}
