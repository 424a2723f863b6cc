//! The task that sends or judges, and access to its results.

use std::{path::Path, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep},
};
use tonic::Status;
use weir_coord::grpc::Security;
use weir_experiment::Report;
use weir_experiment_host::{
    Judges, LOOK_PERIOD, PendingTallies, Reports, RowFiles, for_console, report,
};
use weir_model::{Term, experiment::Record};
use weir_system::unix_time;

use super::{exchange, sending::Sender, service::CountsService, store::FleetStore};
use crate::requests::LocalCopy;

/// The time after a change of the records in which counts are passed on sooner, so that the results of an experiment
/// that has ended are soon complete.
const HURRY_TIME: Duration = Duration::from_secs(3);
/// The pause between two rounds in that time.
const HURRY_PERIOD: Duration = Duration::from_millis(250);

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
        mut records,
        store,
    } = counts;
    let started = unix_time();
    let new_judges = || {
        Judges::new(
            FleetStore(store.clone()),
            pending.clone(),
            files.clone(),
            started,
        )
    };
    let mut judges = new_judges();
    let mut last_term: Option<Term> = None;
    let mut ticks = interval(LOOK_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut hurry_until = Instant::now();
    while !published.is_closed() {
        let is_look_due = tokio::select! {
            _ = ticks.tick() => true,
            Ok(()) = records.changed() => {
                hurry_until = Instant::now() + HURRY_TIME;
                false
            }
            () = sleep(HURRY_PERIOD), if Instant::now() < hurry_until => false,
        };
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
            match is_look_due {
                true => judges.look(&records).await,
                false => judges.follow(&records).await,
            }
        }
        published.send_replace(judges.reports());
    }
}
