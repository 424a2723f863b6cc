//! The work of the process that judges: it feeds a judge for each experiment, stores the results, and changes records.

use std::{collections::BTreeMap, time::Duration};

use tokio::{task::yield_now, time::Instant};
use tonic::Status;
use tracing::{debug, warn};
use weir_experiment::{Judge, Report, TallyKey};
use weir_model::experiment::{End, ExperimentId, Phase, Record};

use crate::{
    pending::PendingTallies,
    row_files::RowFiles,
    store::{self, Store},
};

/// Time between two looks.
pub const LOOK_PERIOD: Duration = Duration::from_secs(5);

/// Maximum time between two copies of the results. With the counts on their way, a judge's death loses less than a
/// minute of requests and packets.
const MAX_COPY_PERIOD: Duration = Duration::from_secs(40);

/// A young stage is copied more often: as soon as this part of its age is new.
const NEW_PART: u32 = 20;

/// The latest reports of the experiments that this process judges.
pub type Reports = BTreeMap<ExperimentId, Report>;

/// The experiments that this process judges. It must be dropped if another process may have judged meanwhile.
pub struct Judges<S> {
    store: S,
    pending: PendingTallies,
    rows: RowFiles,
    cases: BTreeMap<ExperimentId, Case>,
    /// The records for which old results were last deleted.
    tidied: Option<Vec<Record>>,
}

/// One experiment.
struct Case {
    judge: Judge,
    report: Report,
    looked: Instant,
    copied: Option<Instant>,
}

impl<S: Store> Judges<S> {
    /// Creates judges that continue from the results in a store.
    pub const fn new(store: S, pending: PendingTallies, rows: RowFiles) -> Self {
        Self {
            store,
            pending,
            rows,
            cases: BTreeMap::new(),
            tidied: None,
        }
    }

    /// Returns the reports of the latest look.
    pub fn reports(&self) -> Reports {
        self.cases
            .iter()
            .map(|(id, case)| (*id, case.report.clone()))
            .collect()
    }

    /// Takes one look at each live experiment. A failed write is repeated at the next look.
    pub async fn look(&mut self, records: &[Record]) {
        if let Err(error) = self.follow(records).await {
            return warn!(
                error = error.message(),
                "cannot read the counts of experiments; their guards wait"
            );
        }
        let mut tallies = self.pending.take();
        for record in records {
            let Some(case) = self.cases.get_mut(&record.id) else {
                continue;
            };
            let (experiment, stage) = (record.id.0, record.stage());
            case.judge.follow(record);
            if let Some(tally) = tallies.remove(&TallyKey { experiment, stage }) {
                case.judge.add(stage, &tally);
            }
            if let Some(rows) = self.rows.of(record) {
                case.judge.set_sums(rows.sums().await);
            }
            case.look();
            if let Err(error) = case.store(&self.store, record).await {
                let experiment = &record.experiment.name;
                let harmful = case
                    .report
                    .arms
                    .iter()
                    .filter(|arm| arm.stopped_after_s.is_some());
                warn!(
                    experiment,
                    harmful_arms = ?Vec::from_iter(harmful.map(|arm| &arm.name)),
                    error = error.message(),
                    "cannot store the results of an experiment; will retry"
                );
            }
            // A look takes milliseconds, and a node's tick runs in the same thread.
            yield_now().await;
        }
        if self.tidied.as_deref() != Some(records) {
            match self.store.delete_old_results().await {
                Ok(()) => self.tidied = Some(records.to_vec()),
                Err(error) => debug!(
                    error = error.message(),
                    "could not delete old results; will retry"
                ),
            }
        }
    }

    /// Takes a last look, and stores all results for the next process.
    pub async fn finish(mut self, records: &[Record]) {
        for case in self.cases.values_mut() {
            case.copied = None;
        }
        self.look(records).await;
    }

    /// Continues new experiments from their stored counts, and stores the last report of those that have finished.
    async fn follow(&mut self, records: &[Record]) -> Result<(), Status> {
        self.cases
            .retain(|id, _| records.iter().any(|record| record.id == *id));
        for record in records {
            if record.phase.is_live() && !self.cases.contains_key(&record.id) {
                let judge = store::judge(&self.store, record).await?;
                self.cases.insert(record.id, Case::new(judge));
            } else if !record.phase.is_live()
                && let Some(case) = self.cases.remove(&record.id)
                && let Err(error) = store::store_report(&self.store, record.id, &case.report).await
            {
                debug!(
                    error = error.message(),
                    "a finished experiment keeps an earlier report"
                );
            }
        }
        Ok(())
    }
}

impl Case {
    fn new(judge: Judge) -> Self {
        Self {
            report: judge.report(),
            judge,
            looked: Instant::now(),
            copied: None,
        }
    }

    fn look(&mut self) {
        let now = Instant::now();
        self.judge.look(now - self.looked);
        self.looked = now;
        self.report = self.judge.report();
    }

    async fn store(&mut self, store: &impl Store, record: &Record) -> Result<(), Status> {
        let next = self.judge.next_phase();
        let stopped = self.judge.stopped_arms();
        let is_urgent = next.is_some() || stopped != record.stopped;
        let period = MAX_COPY_PERIOD.min(Duration::from_secs(self.report.elapsed_s) / NEW_PART);
        if !is_urgent && self.copied.is_some_and(|at| self.looked - at < period) {
            return Ok(());
        }
        // The results come first, so that a stopped arm shows the cause. But the change of the record does not need them.
        let mut copied = store::store_report(store, record.id, &self.report).await;
        if next.is_none_or(Phase::is_live) {
            copied = copied.and(store::store_judge(store, record.id, &self.judge).await);
        }
        change_record(store, record, stopped, next).await?;
        copied.map(|()| self.copied = Some(self.looked))
    }
}

async fn change_record(
    store: &impl Store,
    record: &Record,
    stopped: Vec<usize>,
    next: Option<Phase>,
) -> Result<(), Status> {
    let experiment = &record.experiment.name;
    let name = |arm: usize| &record.experiment.arms[arm].name;
    if stopped != record.stopped && store.stop_arms(record.id, stopped.clone()).await? {
        for arm in stopped
            .into_iter()
            .filter(|arm| !record.stopped.contains(arm))
        {
            warn!(experiment, arm = name(arm), "a guard has stopped an arm");
        }
    }
    if let Some(next) = next
        && store.advance(record.id, record.phase, next).await?
        && let Phase::Ended(End::Guard { metric, arm }) = next
    {
        let metric = record.experiment.name_of(metric);
        warn!(experiment, arm = name(arm), %metric, "a guard has ended the experiment");
    }
    Ok(())
}
