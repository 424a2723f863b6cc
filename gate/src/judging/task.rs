//! The task that follows the records, and judges while its process has the lock.

use std::{
    fs::File,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{sync::watch, task::JoinHandle, time::timeout};
use tonic::Status;
use tracing::warn;
use weir_experiment::rows::Step;
use weir_experiment_host::{
    Judges, LOOK_PERIOD, PendingTallies, RowFiles, Store as _, WAIT_PERIOD,
};
use weir_gate_experiments::{FLUSH_PERIOD, Spool};
use weir_language::experiment::{Comparability, Documents};
use weir_model::experiment::{End, Phase, Record};
use weir_proto::tallies::v1::{EventBatch, TallyReport};
use weir_system::{in_background, unix_time};

use super::refresh;
use crate::{experiment_store::Files, parts::RunningGate};

/// The handle of the task.
pub(crate) struct Judging {
    /// The task ends when this is dropped.
    may_judge: watch::Sender<bool>,
    task: JoinHandle<()>,
}

struct Task {
    parts: Arc<RunningGate>,
    files: Files,
    /// The last tallies of processes that have ended.
    tallies: Spool,
    term: Option<Term>,
    /// The Unix time at which the task started.
    started: Duration,
}

/// The state of the process that judges.
struct Term {
    judges: Judges<Files>,
    pending: PendingTallies,
    rows: RowFiles,
    next_look: Instant,
    next_wait: Instant,
    /// The records and the version of the requests file that were last compared with each other.
    compared: (Vec<Record>, u64),
    _lock: File,
}

impl Judging {
    /// Returns when the stored experiments are in force, so that a reload changes no arm; `None` if the gate cannot
    /// have any.
    pub(crate) async fn start(parts: Arc<RunningGate>) -> Option<Self> {
        let files = parts.alone.files().ok()?.clone();
        // The task meets the same error, and logs it.
        let _ = refresh(&parts).await;
        let (may_judge, permission) = watch::channel(false);
        let task = Task {
            parts,
            tallies: Spool::new(files.directory().join("tallies")),
            files,
            term: None,
            started: unix_time(),
        };
        Some(Self {
            may_judge,
            task: tokio::spawn(task.run(permission)),
        })
    }

    /// Lets this process take the lock, or makes it save its results and leave the lock to another.
    pub(crate) fn set_judging(&self, may_judge: bool) {
        self.may_judge.send_replace(may_judge);
    }

    /// Returns when all counts of this process are on the disk.
    pub(crate) async fn finish(self) {
        drop(self.may_judge);
        let _ended = self.task.await;
    }
}

impl Task {
    async fn run(mut self, mut may_judge: watch::Receiver<bool>) {
        let mut logged = None;
        while !matches!(timeout(FLUSH_PERIOD, may_judge.changed()).await, Ok(Err(_))) {
            let may_judge = *may_judge.borrow();
            if !may_judge {
                self.resign().await;
            }
            let problem = self
                .step(may_judge)
                .await
                .err()
                .map(|status| status.message().to_owned());
            if let Some(problem) = problem.as_ref().filter(|_| problem != logged) {
                warn!("{problem}");
            }
            logged = problem;
        }
        self.resign().await;
        in_background(move || {
            for (key, tally) in self.parts.outbox.take_tallies() {
                self.tallies.push(&TallyReport::new(key, &tally));
            }
        })
        .await;
    }

    async fn step(&mut self, may_judge: bool) -> Result<(), Status> {
        if may_judge && self.term.is_none() && !self.parts.alone.latest().records.is_empty() {
            self.term = self
                .files
                .try_judge()
                .await?
                .map(|lock| Term::new(&self.files, lock, self.started));
        }
        let Some(term) = &mut self.term else {
            return refresh(&self.parts).await.map(drop);
        };
        // Guards must act whatever cannot be read, so errors are returned last.
        let mut taken = term.take_events(&self.parts).await;
        if term.compared.0 != self.parts.alone.latest().records {
            // An experiment may have ended just now, and written its last events.
            taken = taken.and(term.take_events(&self.parts).await);
        }
        let records = self.parts.alone.latest().records.clone();
        if term.compared.0 != records || Instant::now() >= term.next_look {
            term.next_look = Instant::now() + LOOK_PERIOD;
            taken = taken.and(term.take_tallies(&self.parts, &self.tallies).await);
            term.judges.look(&records).await;
            self.parts.alone.latest().reports = term.judges.reports();
        }
        taken.and(term.follow_file(&self.parts, &self.files, records).await)
    }

    async fn resign(&mut self) {
        let Some(mut term) = self.term.take() else {
            return;
        };
        // Counts that cannot be read now stay in their spool for the next process.
        let _ = term.take_events(&self.parts).await;
        let _ = term.take_tallies(&self.parts, &self.tallies).await;
        let records = self.parts.alone.latest().records.clone();
        term.judges.finish(&records).await;
        self.parts.alone.latest().reports.clear();
    }
}

impl Term {
    fn new(files: &Files, lock: File, started: Duration) -> Self {
        let pending = PendingTallies::default();
        let rows = RowFiles::new(files.directory());
        Self {
            judges: Judges::new(files.clone(), pending.clone(), rows.clone(), started),
            pending,
            rows,
            next_look: Instant::now(),
            next_wait: Instant::now() + WAIT_PERIOD,
            compared: Default::default(),
            _lock: lock,
        }
    }

    /// Reads the records, and adds the events of all processes to the rows. It goes on after an error, and returns the first.
    async fn take_events(&mut self, parts: &RunningGate) -> Result<(), Status> {
        let spool = &parts.outbox.spool;
        // In this order, the records are at least as new as the events.
        let batches = spool.list().await;
        let mut result = refresh(parts).await.map(drop);
        let has_all_records = result.is_ok();
        let records = parts.alone.latest().records.clone();
        for path in batches {
            match spool.read::<EventBatch>(&path).await {
                Ok(Some(batch)) => match self.rows.find(&records, batch.experiment) {
                    Some(rows) => rows.apply(Step::Take(batch.into())).await,
                    None if has_all_records => {}
                    None => continue,
                },
                Ok(None) => {}
                Err(error) => {
                    result = result.and(Err(error.into()));
                    continue;
                }
            }
            spool.remove(path).await;
        }
        if Instant::now() >= self.next_wait {
            self.next_wait = Instant::now() + WAIT_PERIOD;
            for record in &records {
                if let Some(rows) = self.rows.of(record) {
                    rows.apply(Step::Wait).await;
                }
            }
        }
        result
    }

    async fn take_tallies(&self, parts: &RunningGate, of_others: &Spool) -> Result<(), Status> {
        for (key, tally) in parts.outbox.take_tallies() {
            self.pending.add(key, tally);
        }
        for path in of_others.list().await {
            if let Some(Ok((key, tally))) = of_others.read(&path).await?.map(TallyReport::checked) {
                self.pending.add(key, tally);
            }
            of_others.remove(path).await;
        }
        Ok(())
    }

    /// Ends the experiments that no longer fit the requests file, and records the arms that it has adopted.
    async fn follow_file(
        &mut self,
        parts: &RunningGate,
        files: &Files,
        records: Vec<Record>,
    ) -> Result<(), Status> {
        let Some(document) = parts.gateway.document() else {
            return Ok(());
        };
        let compared = (records.clone(), document.version);
        if compared == self.compared {
            return Ok(());
        }
        self.rows.keep_live(&records).await;
        let phases = in_background(move || {
            let documents = Documents::of_requests(&document.text);
            Vec::from_iter(
                (0..records.len())
                    .map(|index| next_phase(&records[index], &records[index + 1..], &documents)),
            )
        });
        for (record, next) in compared.0.iter().zip(phases.await) {
            if let Some(next) = next {
                files.advance(record.id, record.phase, next).await?;
            }
        }
        self.compared = compared;
        Ok(())
    }
}

/// Returns the phase that the file gives an experiment. An arm can be adopted after an ordinary end too, until a `later`
/// experiment compares the same entries.
fn next_phase(record: &Record, later: &[Record], documents: &Documents<'_>) -> Option<Phase> {
    let mut later_edits = later.iter().flat_map(|one| one.experiment.edits());
    let is_latest = !later_edits.any(|edit| {
        record
            .experiment
            .edits()
            .any(|own| own.is_for_entry_of(edit))
    });
    let is_open = record.phase.is_live()
        || is_latest && matches!(record.phase, Phase::Ended(End::Time | End::Operator));
    match is_open.then(|| documents.standing(&record.experiment))? {
        Comparability::Adopted(arm) => Some(Phase::Adopted { arm }),
        Comparability::Superseded if record.phase.is_live() => Some(Phase::Ended(End::Policy)),
        _ => None,
    }
}
