//! Values that are read from files, and follow their changes.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::{Duration, Instant},
};

use tracing::{info, warn};
use weir_system::{
    follow::{FileFollower, Stamp, Wait},
    rejections::FileState,
};

use crate::{TlsError, ends::Ends};

/// Minimum time between two checks of the files. They are checked when the value is used, and by the thread that
/// looks for rejected files.
pub const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Creates the value from the files. The argument is the previous value.
type Make<T> = dyn Fn(Option<&T>) -> Result<T, TlsError> + Send + Sync;

/// A value that follows its files. If new content is invalid, the old value stays.
pub struct WatchedFiles<T>(Arc<Shared<T>>);

struct Shared<T> {
    files: Vec<PathBuf>,
    /// The state of each of them.
    file_states: Vec<FileState>,
    make: Box<Make<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    current: Arc<T>,
    follower: FileFollower<Stamps>,
    looked: Instant,
    /// True if the latest files could not be used. A remedy such as `chmod` leaves their stamps as they are.
    has_failed: bool,
    /// The ends of the certificates from which `current` was made.
    ends: Ends,
    /// The files with the own chain and with the authorities.
    certificates: [Option<PathBuf>; 2],
}

impl<T> State<T> {
    fn read_ends(&mut self) {
        let [chain, authorities] = &self.certificates;
        self.ends = Ends::read(chain.as_deref(), authorities.as_deref());
    }
}

/// The stamps of several files.
pub(crate) type Stamps = Vec<Option<Stamp>>;

impl<T> WatchedFiles<T> {
    /// Reads the first value.
    ///
    /// # Errors
    ///
    /// The error of `make`.
    pub fn new(
        files: Vec<PathBuf>,
        make: impl Fn(Option<&T>) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError>
    where
        T: Send + Sync + 'static,
    {
        let follower = FileFollower::new(stamps(&files));
        let current = Arc::new(make(None)?);
        let looked = Instant::now();
        let state = Mutex::new(State {
            current,
            follower,
            looked,
            has_failed: false,
            ends: Ends::default(),
            certificates: [None, None],
        });
        Ok(Self(Arc::new_cyclic(|shared: &Weak<Shared<T>>| {
            let shared = shared.clone();
            let refresh = move || drop(shared.upgrade().map(|shared| Self(shared).current()));
            Shared {
                file_states: files
                    .iter()
                    .map(|file| FileState::refreshed_by(file, refresh.clone()))
                    .collect(),
                files,
                make: Box::new(make),
                state,
            }
        })))
    }

    /// Names the files with the own chain and with the authorities, for [`Self::ends`].
    pub(crate) fn with_certificates(
        self,
        chain: Option<PathBuf>,
        authorities: Option<PathBuf>,
    ) -> Self {
        let mut state = self.state();
        state.certificates = [chain, authorities];
        state.read_ends();
        drop(state);
        self
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        // A panic while the lock is held leaves the previous state.
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the ends of the certificates in the latest value.
    pub(crate) fn ends(&self) -> Ends {
        self.current();
        self.state().ends
    }

    /// Returns the latest value. Changed files that cannot be used are reported once, and tried again.
    pub fn current(&self) -> Arc<T> {
        self.current_at(Instant::now())
    }

    pub(crate) fn current_at(&self, now: Instant) -> Arc<T> {
        let mut state = self.state();
        if now.saturating_duration_since(state.looked) < FILE_CHECK_INTERVAL {
            return state.current.clone();
        }
        state.looked = now;
        let has_changed = state
            .follower
            .take_change(stamps(&self.0.files), Wait::Never);
        if has_changed || state.has_failed {
            let files = self.0.files.iter().map(|file| file.display().to_string());
            let files = files.collect::<Vec<_>>().join(", ");
            let made = (self.0.make)(Some(&state.current));
            state.has_failed = made.is_err();
            self.record(made.as_ref().err());
            match made {
                Ok(made) => {
                    info!(files, "files were rotated; new connections use them");
                    state.current = Arc::new(made);
                    state.read_ends();
                }
                Err(_) if !has_changed => {}
                Err(error) => warn!(
                    %error,
                    "the new files cannot be used; keeping the previous content"
                ),
            }
        }
        state.current.clone()
    }

    /// Rejects the file that an error names, or all files if it names none of them.
    fn record(&self, error: Option<&TlsError>) {
        let Shared {
            files, file_states, ..
        } = &*self.0;
        let named = error
            .and_then(TlsError::file)
            .filter(|named| files.iter().any(|file| file == named));
        for (file, state) in files.iter().zip(file_states) {
            match error.filter(|_| named.is_none_or(|named| named == file)) {
                Some(error) => state.reject(error),
                None => state.accept(),
            }
        }
    }

    /// Returns the files that this process cannot read any more, so that it would miss their
    /// rotation.
    #[must_use]
    pub fn unreadable(&self) -> Vec<&Path> {
        let files = self.0.files.iter().map(PathBuf::as_path);
        files.filter(|path| fs::File::open(path).is_err()).collect()
    }
}

impl<T> fmt::Debug for WatchedFiles<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rotating")
            .field("files", &self.0.files)
            .finish_non_exhaustive()
    }
}

/// Returns stamps for which another owner or mode is no rotation.
pub(crate) fn stamps(files: &[PathBuf]) -> Stamps {
    let stamp = |path| Stamp::of(path).map(Stamp::ignoring_permissions);
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn files_that_could_not_be_read_are_tried_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let [file, obstacle] = ["file", "obstacle"].map(|name| directory.path().join(name));
        fs::write(&file, "old").expect("written");
        let (path, blocked) = (file.clone(), obstacle.clone());
        let read = move |_: Option<&String>| match blocked.exists() {
            true => Err(TlsError::Reader(io::ErrorKind::PermissionDenied.into())),
            false => fs::read_to_string(&path).map_err(TlsError::Reader),
        };
        let watched = WatchedFiles::new(vec![file.clone()], read).expect("a first value");
        let later = |times| watched.current_at(Instant::now() + FILE_CHECK_INTERVAL * times);

        fs::write(&obstacle, "").expect("written");
        fs::write(&file, "rotated").expect("written");
        assert_eq!(*later(1), "old");
        let is_rejected = || {
            weir_system::rejections::followed()
                .any(|(path, is_rejected)| is_rejected && file == Path::new(&path))
        };
        assert!(is_rejected());
        fs::remove_file(&obstacle).expect("removed");
        assert_eq!(*later(3), "rotated");
        assert!(!is_rejected());
    }
}
