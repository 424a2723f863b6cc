//! This host's copy of the rows of each experiment, in memory and on the disk.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use tracing::warn;
use weir_experiment::rows::{Changes, Cursor, Moment, Rows, Step, Sums};
use weir_model::experiment::{ExperimentId, Record};
use weir_system::{in_background, unix_time};

use crate::journal::Journal;

/// The time between two of [`Step::Wait`].
pub const WAIT_PERIOD: Duration = Duration::from_secs(1);

/// The end of the files' names, after the identity of the experiment.
pub const SUFFIX: &str = "-rows";

/// The pause after a failed write. Meanwhile the rows are only in memory.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The time for which a file without a record stays, since a restored backup may bring the record back.
const ORPHAN_AGE: Duration = Duration::from_secs(7 * 86_400);

/// The copies in one directory, which only one process may use at a time. Clones share them.
#[derive(Clone, Debug)]
pub struct RowFiles {
    directory: Arc<Path>,
    open: Arc<Mutex<BTreeMap<ExperimentId, RowFile>>>,
}

/// The copy of one experiment. It is read on first use, and all work on it is done in other threads.
#[derive(Clone, Debug)]
pub struct RowFile {
    record: Arc<Record>,
    path: PathBuf,
    state: Arc<tokio::sync::Mutex<Option<State>>>,
}

#[derive(Debug)]
struct State {
    rows: Rows,
    path: PathBuf,
    /// `None` unless the file has all steps.
    journal: Option<Journal>,
    /// The time of the last write, if it has failed.
    failed_at: Option<Instant>,
}

impl RowFiles {
    /// Uses an existing directory.
    #[must_use]
    pub fn new(directory: &Path) -> Self {
        Self {
            directory: directory.into(),
            open: Arc::default(),
        }
    }

    /// Returns the copy of an experiment, if that is live and has metrics.
    #[must_use]
    pub fn of(&self, record: &Record) -> Option<RowFile> {
        (record.phase.is_live() && !record.experiment.metrics.is_empty()).then_some(())?;
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let file = open.entry(record.id).or_insert_with(|| RowFile {
            record: Arc::new(record.clone()),
            path: self.directory.join(format!("{}{SUFFIX}", record.id)),
            state: Arc::default(),
        });
        Some(file.clone())
    }

    /// Returns the copy of the experiment with an identity, as [`Self::of`] does. One that has just finished still
    /// has its copy for its last events, until [`Self::keep_live`] deletes it.
    #[must_use]
    pub fn find(&self, records: &[Record], id: u64) -> Option<RowFile> {
        let record = records.iter().find(|record| record.id.0 == id)?;
        self.of(record).or_else(|| {
            let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
            open.get(&record.id).cloned()
        })
    }

    /// Deletes the copies of experiments that have finished.
    pub async fn keep_live(&self, records: &[Record]) {
        let is_live: BTreeMap<_, _> = records
            .iter()
            .map(|record| (record.id, record.phase.is_live()))
            .collect();
        self.open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|id, _| is_live.get(id) == Some(&true));
        let is_needless = move |entry: &fs::DirEntry| {
            let id = entry
                .file_name()
                .to_str()?
                .strip_suffix(SUFFIX)?
                .parse()
                .ok()?;
            Some(match is_live.get(&ExperimentId(id)) {
                Some(is_live) => !is_live,
                None => entry.metadata().ok()?.modified().ok()?.elapsed().ok()? > ORPHAN_AGE,
            })
        };
        let directory = self.directory.clone();
        in_background(move || {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                // A file that cannot be deleted stays for the next call.
                if is_needless(&entry) == Some(true) {
                    let _ = fs::remove_file(entry.path());
                }
            }
        })
        .await;
    }
}

impl RowFile {
    /// Returns the identity of its experiment.
    #[must_use]
    pub fn id(&self) -> ExperimentId {
        self.record.id
    }

    /// Takes a step, and returns when it is in the file, or when that has failed.
    pub async fn apply(&self, step: Step) {
        self.with(|state| state.apply(step)).await;
    }

    /// See [`Rows::digests`].
    pub async fn digests(&self) -> Vec<u64> {
        self.with(|state| state.rows.digests()).await
    }

    /// See [`Rows::cursor_of`].
    pub async fn cursor_of(&self, digests: Vec<u64>) -> Cursor {
        self.with(move |state| state.rows.cursor_of(&digests)).await
    }

    /// See [`Rows::changes`].
    pub async fn changes(&self, cursor: &mut Cursor) -> (Changes, bool) {
        let mut moved = cursor.clone();
        let (changes, moved) = self
            .with(move |state| (state.rows.changes(&mut moved), moved))
            .await;
        *cursor = moved;
        changes
    }

    pub(crate) async fn sums(&self) -> Sums {
        let now = Moment::new(&self.record, unix_time());
        self.with(move |state| state.rows.sums(now)).await
    }

    /// Waits for the lock before it takes a thread, so that many callers need only one.
    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> T + Send + 'static,
    ) -> T {
        let Self {
            record,
            path,
            state,
        } = self.clone();
        let mut state = state.lock_owned().await;
        in_background(move || work(state.get_or_insert_with(|| State::read(path, &record)))).await
    }
}

impl State {
    fn read(path: PathBuf, record: &Record) -> Self {
        let mut rows = Rows::new(&record.experiment, fastrand::u32(..));
        let journal = Journal::replay(&path, &mut rows);
        if let Err(error) = &journal
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(file = %path.display(), %error, "cannot read all users of an experiment; keeping those before the fault");
        }
        Self {
            rows,
            path,
            journal: journal.ok(),
            failed_at: None,
        }
    }

    fn apply(&mut self, step: Step) {
        let has_changed = self.rows.apply(&step);
        if !self
            .failed_at
            .map_or(has_changed, |at| at.elapsed() >= RETRY_PAUSE)
        {
            return;
        }
        let written = match self.journal.take().filter(Journal::has_room) {
            Some(journal) => journal.append(step),
            None => Journal::create(&self.path, &self.rows),
        };
        if let (Err(error), None) = (&written, self.failed_at) {
            warn!(file = %self.path.display(), %error, "cannot store the users of an experiment; keeping them in memory until it is possible");
        }
        self.failed_at = written.is_err().then(Instant::now);
        self.journal = written.ok();
    }
}
