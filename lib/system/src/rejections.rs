//! The files that this process follows, and the edits of them that it has rejected.
//!
//! A process goes on with the last valid content of a file, so nothing else shows a bad edit before the next start fails.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    path::{self, Path},
    sync::{
        Arc, Mutex, MutexGuard, Once, PoisonError, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

/// Maximum length of a problem, in characters. The rest is only in the log.
const MAX_PROBLEM_CHARS: usize = 500;
/// Maximum number of files in [`rejected`]. The metric has all.
const MAX_LISTED: usize = 16;
/// Time between two calls of a file's `refresh`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

static ENTRIES: Mutex<Vec<Weak<Entry>>> = Mutex::new(Vec::new());

/// The reason why the content of a file is not in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The first problem of the latest edit, in one line.
    pub problem: String,
    /// The time of the first rejection since the file was last accepted.
    pub since: Instant,
}

/// The state of one followed file. The file counts as followed until this is dropped.
pub struct FileState(Arc<Entry>);

struct Entry {
    file: String,
    /// False once its [`FileState`] is dropped. A refresh or a report may still hold the entry then.
    is_followed: AtomicBool,
    rejection: Mutex<Option<Rejection>>,
    refresh: Box<dyn Fn() + Send + Sync>,
}

impl FileState {
    /// Adds a file that is accepted so far.
    pub fn new(path: impl AsRef<Path>) -> Self {
        Self::refreshed_by(path, || {})
    }

    /// Adds a file that nothing polls. From the first report on, a thread calls `refresh`, so no report waits for a disk.
    pub fn refreshed_by(
        path: impl AsRef<Path>,
        refresh: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        let path = path::absolute(&path).unwrap_or_else(|_| path.as_ref().to_owned());
        let entry = Arc::new(Entry {
            file: path.display().to_string(),
            is_followed: AtomicBool::new(true),
            rejection: Mutex::default(),
            refresh: Box::new(refresh),
        });
        let mut entries = locked(&ENTRIES);
        // A sweep only before growth keeps the cost of each addition constant.
        if entries.len() == entries.capacity() {
            entries.retain(|entry| entry.strong_count() > 0);
        }
        entries.push(Arc::downgrade(&entry));
        Self(entry)
    }

    /// Records that the file's content is in force.
    pub fn accept(&self) {
        *locked(&self.0.rejection) = None;
    }

    /// Records that the file cannot be used. Every reader of the console sees the problem, so it must contain no secret.
    pub fn reject(&self, problem: impl Display) {
        let problem = problem.to_string();
        let line = problem.lines().next().unwrap_or_default();
        let mut rejection = locked(&self.0.rejection);
        *rejection = Some(Rejection {
            problem: line.chars().take(MAX_PROBLEM_CHARS).collect(),
            since: rejection
                .as_ref()
                .map_or_else(Instant::now, |earlier| earlier.since),
        });
    }

    /// Records the result of a read.
    pub fn record<T>(&self, result: &Result<T, impl Display>) {
        match result {
            Ok(_) => self.accept(),
            Err(problem) => self.reject(problem),
        }
    }
}

impl Drop for FileState {
    fn drop(&mut self) {
        self.0.is_followed.store(false, Relaxed);
    }
}

impl fmt::Debug for FileState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FileState").field(&self.0.file).finish()
    }
}

/// Returns the absolute path of each followed file, with true if it is rejected.
pub fn followed() -> impl Iterator<Item = (String, bool)> {
    states()
        .into_iter()
        .map(|(file, rejection)| (file, rejection.is_some()))
}

/// Returns the first rejected files in the order of their absolute paths.
pub fn rejected() -> impl Iterator<Item = (String, Rejection)> {
    states()
        .into_iter()
        .filter_map(|(file, rejection)| Some((file, rejection?)))
        .take(MAX_LISTED)
}

/// A file with several readers is rejected if one of them has rejected it.
fn states() -> BTreeMap<String, Option<Rejection>> {
    start_refreshing();
    let mut states = BTreeMap::<_, Option<Rejection>>::new();
    for entry in entries()
        .iter()
        .filter(|entry| entry.is_followed.load(Relaxed))
    {
        let state = states.entry(entry.file.clone()).or_default();
        if state.is_none() {
            state.clone_from(&locked(&entry.rejection));
        }
    }
    states
}

/// Starts the thread that refreshes files, unless it runs. Adding a file does not start it, since a node must have only one
/// thread while it drops its privileges.
pub fn start_refreshing() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        thread::spawn(|| {
            loop {
                entries().iter().for_each(|entry| (entry.refresh)());
                thread::sleep(REFRESH_INTERVAL);
            }
        });
    });
}

fn entries() -> Vec<Arc<Entry>> {
    locked(&ENTRIES).iter().filter_map(Weak::upgrade).collect()
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_has_the_latest_problem_and_the_first_time() {
        let file = FileState::new("/edited");
        let state = || states().remove("/edited").unwrap();
        assert_eq!(state(), None);
        file.reject("x".repeat(1_000));
        let first = state().unwrap();
        assert_eq!(first.problem.len(), MAX_PROBLEM_CHARS);
        file.reject("second\nthird");
        assert_eq!(
            state(),
            Some(Rejection {
                problem: "second".into(),
                ..first
            })
        );
        file.accept();
        assert_eq!(state(), None);
    }

    #[test]
    fn a_file_is_listed_once_while_it_has_a_reader() {
        let listed = || {
            Vec::from_iter(
                followed()
                    .filter(|(file, _)| file == "/shared")
                    .map(|(_, is_rejected)| is_rejected),
            )
        };
        let [strict, lenient] = ["/shared"; 2].map(FileState::new);
        strict.reject("no");
        assert_eq!(listed(), [true]);
        let _refreshing = entries();
        drop(strict);
        assert_eq!(listed(), [false]);
        drop(lenient);
        assert!(listed().is_empty());
    }
}
