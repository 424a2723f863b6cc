//! Values that are read from files, and follow their changes.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use tracing::{info, warn};
use weir_system::follow::{Follower, Stamp, Wait};

use crate::{TlsError, ends::Ends};

/// Minimum time between two checks of the files. They are checked when the value is used.
pub const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Creates the value from the files. The argument is the previous value.
type Make<T> = dyn Fn(Option<&T>) -> Result<T, TlsError> + Send + Sync;

/// A value that follows its files. If new content is invalid, the old value stays.
pub struct WatchedFiles<T> {
    files: Vec<PathBuf>,
    /// The files among them with the own chain and with the authorities.
    certificates: [Option<PathBuf>; 2],
    make: Box<Make<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    current: Arc<T>,
    follower: Follower<Stamps>,
    looked: Instant,
    /// True if the latest files could not be used. A remedy such as `chmod` leaves their stamps as they are.
    has_failed: bool,
    /// The ends of the certificates from which `current` was made.
    ends: Ends,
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
    ) -> Result<Self, TlsError> {
        let follower = Follower::new(stamps(&files));
        let current = Arc::new(make(None)?);
        let looked = Instant::now();
        let state = Mutex::new(State {
            current,
            follower,
            looked,
            has_failed: false,
            ends: Ends::default(),
        });
        Ok(Self {
            files,
            certificates: [None, None],
            make: Box::new(make),
            state,
        })
    }

    /// Names the files with the own chain and with the authorities, for [`Self::ends`].
    pub(crate) fn with_certificates(
        mut self,
        chain: Option<PathBuf>,
        authorities: Option<PathBuf>,
    ) -> Self {
        self.certificates = [chain, authorities];
        self.state
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .ends = self.read_ends();
        self
    }

    fn read_ends(&self) -> Ends {
        let [chain, authorities] = &self.certificates;
        Ends::read(chain.as_deref(), authorities.as_deref())
    }

    /// Returns the ends of the certificates in the latest value.
    pub(crate) fn ends(&self) -> Ends {
        self.current();
        self.state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .ends
    }

    /// Returns the latest value. Changed files that cannot be used are reported once, and tried again.
    pub fn current(&self) -> Arc<T> {
        self.current_at(Instant::now())
    }

    pub(crate) fn current_at(&self, now: Instant) -> Arc<T> {
        // A panic while the lock is held leaves the previous state.
        let state = self.state.lock();
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(state.looked) < FILE_CHECK_INTERVAL {
            return state.current.clone();
        }
        state.looked = now;
        let has_changed = state.follower.take_change(stamps(&self.files), Wait::Never);
        if has_changed || state.has_failed {
            let files = self.files.iter().map(|file| file.display().to_string());
            let files = files.collect::<Vec<_>>().join(", ");
            let made = (self.make)(Some(&state.current));
            state.has_failed = made.is_err();
            match made {
                Ok(made) => {
                    info!(files, "files were rotated; new connections use them");
                    state.current = Arc::new(made);
                    state.ends = self.read_ends();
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

    /// Returns the files that this process cannot read any more, so that it would miss their
    /// rotation.
    #[must_use]
    pub fn unreadable(&self) -> Vec<&Path> {
        let files = self.files.iter().map(PathBuf::as_path);
        files.filter(|path| fs::File::open(path).is_err()).collect()
    }
}

impl<T> fmt::Debug for WatchedFiles<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rotating")
            .field("files", &self.files)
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
        fs::remove_file(&obstacle).expect("removed");
        assert_eq!(*later(3), "rotated");
    }
}
