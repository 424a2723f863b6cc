//! The leader's work: it feeds a judge for each experiment, stores the results, and changes phases.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{task::yield_now, time::Instant};
use tracing::{debug, warn};
use weir_coord::zookeeper::{PolicyError, RequestsStore};
use weir_experiment::{Judge, Report, TallyKey};
use weir_model::{
    Term,
    experiment::{End, ExperimentId, Phase, Record},
};

use super::{pending::PendingTallies, stored};

/// Maximum time between two copies of the results. With the counts on their way, a leader's death loses
/// less than a minute.
const MAX_COPY_PERIOD: Duration = Duration::from_secs(40);
/// A young stage is copied more often: as soon as this part of its age is new.
const NEW_PART: u32 = 20;

/// The latest reports of the experiments that this node judges.
pub(super) type Reports = BTreeMap<ExperimentId, Report>;

/// The experiments that this node judges; none unless it leads.
pub(super) struct Leading {
    store: RequestsStore,
    term: Option<Term>,
    cases: BTreeMap<ExperimentId, Case>,
    /// The records for which old results were last deleted.
    tidied: Option<Arc<Vec<Record>>>,
}

/// One experiment.
struct Case {
    judge: Judge,
    report: Report,
    looked: Instant,
    copied: Option<Instant>,
}

impl Leading {
    pub(super) const fn new(store: RequestsStore) -> Self {
        Self {
            store,
            term: None,
            cases: BTreeMap::new(),
            tidied: None,
        }
    }

    /// Drops all judges if another node may have led since the last call.
    pub(super) fn follow_term(&mut self) {
        let term = self.store.own_term();
        let is_unbroken = (self.term.zip(term)).is_some_and(|(last, now)| now.0 <= last.0 + 1);
        if !is_unbroken {
            self.cases.clear();
            self.tidied = None;
        }
        self.term = term;
    }

    pub(super) fn reports(&self) -> Reports {
        self.cases
            .iter()
            .map(|(id, case)| (*id, case.report.clone()))
            .collect()
    }

    /// Takes one look at each live experiment. A failed write is repeated at the next look.
    pub(super) async fn judge(&mut self, records: &Arc<Vec<Record>>, pending: &PendingTallies) {
        let live: Vec<_> = records.iter().filter(|one| one.phase.is_live()).collect();
        self.cases
            .retain(|id, _| live.iter().any(|record| record.id == *id));
        if let Err(error) = self.open(&live).await {
            return warn!(%error, "cannot read the counts of experiments; their guards wait");
        }
        let mut tallies = pending.take();
        for record in live {
            let Some(case) = self.cases.get_mut(&record.id) else {
                continue;
            };
            let (experiment, stage) = (record.id.0, record.stage());
            case.judge.follow(record);
            if let Some(tally) = tallies.remove(&TallyKey { experiment, stage }) {
                case.judge.add(stage, &tally);
            }
            case.look();
            if let Err(error) = case.store(&self.store, record).await {
                let experiment = &record.experiment.name;
                warn!(experiment, %error, "cannot store the results of an experiment; will retry");
            }
            // A look takes milliseconds, and the daemon's tick runs in the same thread.
            yield_now().await;
        }
        if !self
            .tidied
            .as_ref()
            .is_some_and(|tidied| Arc::ptr_eq(tidied, records))
        {
            match self.store.delete_old_results().await {
                Ok(()) => self.tidied = Some(records.clone()),
                Err(error) => debug!(%error, "could not delete old results; will retry"),
            }
        }
    }

    /// Continues the experiments that have no judge yet from their stored counts.
    async fn open(&mut self, live: &[&Record]) -> Result<(), PolicyError> {
        for record in live {
            if !self.cases.contains_key(&record.id) {
                let judge = stored::judge(&self.store, record).await?;
                self.cases.insert(record.id, Case::new(judge));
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

    async fn store(&mut self, store: &RequestsStore, record: &Record) -> Result<(), PolicyError> {
        let next = self.judge.next_phase();
        let period = MAX_COPY_PERIOD.min(Duration::from_secs(self.report.elapsed_s) / NEW_PART);
        if next.is_none() && self.copied.is_some_and(|at| self.looked - at < period) {
            return Ok(());
        }
        // The report comes first, so that an ended experiment shows the cause. But the end does not need it.
        let reported = stored::store_report(store, record.id, &self.report).await;
        if let Some(next) = next
            && store
                .advance_experiment(record.id, record.phase, next)
                .await?
            && let Phase::Ended(End::Guard { metric, arm }) = next
        {
            let (experiment, arm) = (&record.experiment.name, &record.experiment.arms[arm].name);
            warn!(experiment, arm, %metric, "a guard has ended the experiment");
        }
        if next.is_none_or(Phase::is_live) {
            stored::store_judge(store, record.id, &self.judge).await?;
            self.copied = Some(self.looked);
        }
        reported
    }
}
