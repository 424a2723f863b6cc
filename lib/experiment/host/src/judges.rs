//! The work of the process that judges: it feeds a judge for each experiment, stores the results, and changes records.

use std::{collections::BTreeMap, time::Duration};

use tokio::{task::yield_now, time::Instant};
use tonic::Status;
use tracing::{debug, warn};
use weir_experiment::{Judge, Report};
use weir_model::experiment::{End, ExperimentId, Phase, Record};
use weir_system::unix_time;

use crate::{
    pending::PendingTallies,
    row_files::{RowFile, RowFiles},
    store::{self, Store},
};

/// Time between two looks.
pub const LOOK_PERIOD: Duration = Duration::from_secs(5);

/// Maximum time between two copies of the results. With the counts on their way, a judge's death loses less than a
/// minute of requests and packets.
const MAX_COPY_PERIOD: Duration = Duration::from_secs(40);

/// A young stage is copied more often: as soon as this part of its age is new.
const NEW_PART: u32 = 20;

/// The time after the end of an experiment in which counts that were on their way are still added. Later ones are dropped.
const MAX_LATENESS: Duration = LOOK_PERIOD.saturating_mul(3);

/// The age from which an experiment should have stored results.
const MAX_AGE_WITHOUT_RESULTS: Duration = LOOK_PERIOD.saturating_mul(2);

/// The latest reports of the experiments that this process judges.
pub type Reports = BTreeMap<ExperimentId, Report>;

/// The experiments that this process judges. It must be dropped if another process may have judged meanwhile.
pub struct Judges<S> {
    store: S,
    pending: PendingTallies,
    rows: RowFiles,
    cases: BTreeMap<ExperimentId, Case>,
    /// The Unix time at which this process started.
    started: Duration,
    /// The records for which old results were last deleted.
    tidied: Option<Vec<Record>>,
}

/// One experiment.
struct Case {
    judge: Judge,
    report: Report,
    looked: Instant,
    copied: Option<Instant>,
    /// The rows of its users. This handle outlasts their file, until the last look has their sums.
    rows: Option<RowFile>,
    /// The time at which this process found that the experiment had finished.
    ended: Option<Instant>,
}

impl<S: Store> Judges<S> {
    /// Creates judges that continue from the results in a store. `started` is the Unix time at which this process started.
    pub const fn new(store: S, pending: PendingTallies, rows: RowFiles, started: Duration) -> Self {
        Self {
            store,
            pending,
            rows,
            cases: BTreeMap::new(),
            started,
            tidied: None,
        }
    }

    /// Returns the reports of the latest look at each live experiment.
    pub fn reports(&self) -> Reports {
        self.cases
            .iter()
            .filter(|(_, case)| case.ended.is_none())
            .map(|(id, case)| (*id, case.report.clone()))
            .collect()
    }

    /// Takes one look at each live experiment. A failed write is repeated at the next look.
    pub async fn look(&mut self, records: &[Record]) {
        if let Err(error) = self.try_follow(records).await {
            return warn!(
                error = error.message(),
                "cannot read the counts of experiments; their guards wait"
            );
        }
        let _unwanted = self.pending.take_if(|id| !self.cases.contains_key(&id));
        for record in records.iter().filter(|record| record.phase.is_live()) {
            let Some(case) = self.cases.get_mut(&record.id) else {
                continue;
            };
            case.judge.follow(record);
            case.add_counts(&self.pending, record.id);
            case.rows = self.rows.of(record);
            if let Some(rows) = &case.rows {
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

    /// Continues new experiments from their stored counts, and takes the last look at those that have finished. Each
    /// look does so too.
    pub async fn follow(&mut self, records: &[Record]) {
        // The next look meets the same error, and logs it.
        let _ = self.try_follow(records).await;
    }

    async fn try_follow(&mut self, records: &[Record]) -> Result<(), Status> {
        self.cases.retain(|id, case| {
            records.iter().any(|record| record.id == *id)
                && case.ended.is_none_or(|at| at.elapsed() < MAX_LATENESS)
        });
        for record in records {
            if record.phase.is_live() && !self.cases.contains_key(&record.id) {
                let judge = store::judge(&self.store, record, self.is_new(record)).await?;
                self.cases
                    .insert(record.id, Case::new(judge, self.rows.of(record)));
            } else if !record.phase.is_live()
                && let Some(case) = self.cases.get_mut(&record.id)
                && let Err(error) = case.conclude(&self.store, &self.pending, record.id).await
            {
                debug!(
                    error = error.message(),
                    "a finished experiment keeps an earlier report"
                );
            }
        }
        Ok(())
    }

    /// Returns true if an experiment has just begun, while this process was running.
    fn is_new(&self, record: &Record) -> bool {
        let began = Duration::from_millis(record.started_at_ms.try_into().unwrap_or(0));
        began >= self.started && unix_time() < began + MAX_AGE_WITHOUT_RESULTS
    }
}

impl Case {
    fn new(judge: Judge, rows: Option<RowFile>) -> Self {
        Self {
            report: judge.report(),
            judge,
            looked: Instant::now(),
            copied: None,
            rows,
            ended: None,
        }
    }

    /// Adds the counts that have arrived. Returns false if there are none.
    fn add_counts(&mut self, pending: &PendingTallies, id: ExperimentId) -> bool {
        let tallies = pending.take_if(|other| other == id);
        for (key, tally) in &tallies {
            self.judge.add(key.stage, tally);
        }
        !tallies.is_empty()
    }

    /// Stores the last report, and does so again whenever late counts have arrived.
    async fn conclude(
        &mut self,
        store: &impl Store,
        pending: &PendingTallies,
        id: ExperimentId,
    ) -> Result<(), Status> {
        if self.add_counts(pending, id) || self.ended.is_none() {
            self.copied = None;
        }
        let ended = *self.ended.get_or_insert_with(Instant::now);
        // The rows are summed once, since a window that closes later lacks the outcomes after the end.
        if let Some(rows) = self.rows.take() {
            self.judge.set_sums(rows.sums().await);
        }
        if self.copied.is_none() {
            self.report = self.judge.last_report(ended - self.looked);
            store::store_report(store, id, &self.report).await?;
            self.copied = Some(Instant::now());
        }
        Ok(())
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
