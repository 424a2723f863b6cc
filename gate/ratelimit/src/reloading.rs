//! Loads the files again when they change. It compares their stamps before and after it reads them, since
//! the files of one version must belong together.

use std::{fs, path::PathBuf, sync::Arc, thread, time::Duration};

use tracing::warn;
use weir_system::rejections::FileState;

use crate::{
    files::{directory::Directory, listing::Listing},
    load_error::LoadError,
    reminder::Reminder,
    service::Service,
};

/// Time between two looks at the files.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which changed files must stay as they are, so that half-written ones are not loaded.
const SETTLE_TIME: Duration = Duration::from_millis(20);

/// The state of the files at one time.
#[derive(PartialEq)]
struct Version {
    /// The target of the watched link.
    target: Option<PathBuf>,
    files: Result<Listing, LoadError>,
}

/// Loads the files, and starts a thread that follows them while the service exists. If `link` is a
/// symbolic link, valid limits are only replaced when it gets another target, or by a config map.
pub(crate) fn follow(directory: Directory, link: Option<PathBuf>, service: &Arc<Service>) {
    let service = Arc::downgrade(service);
    let mut watcher = Watcher {
        file_state: FileState::new(&directory.path),
        directory,
        link,
        last: None,
        in_force: Vec::new(),
        problem: None,
    };
    thread::spawn(move || {
        let mut reminder = Some(Reminder::new());
        while let Some(service) = service.upgrade() {
            if watcher.has_changed() {
                watcher.load(&service);
            } else {
                thread::sleep(POLL_INTERVAL);
            }
            if !watcher.in_force.is_empty() {
                reminder = None;
            }
            if let (Some(reminder), Some(problem)) = (&mut reminder, &watcher.problem) {
                reminder.remind(problem);
            }
        }
    });
}

struct Watcher {
    directory: Directory,
    /// The state of the whole directory, whose files are accepted or rejected together.
    file_state: FileState,
    link: Option<PathBuf>,
    /// The version that was read last.
    last: Option<Version>,
    /// The reason why that version gave no limits.
    problem: Option<LoadError>,
    /// The files of the limits in force.
    in_force: Vec<PathBuf>,
}

impl Watcher {
    fn target(&self) -> Option<PathBuf> {
        let link = self.link.as_ref().filter(|link| link.is_symlink())?;
        fs::canonicalize(link).ok()
    }

    fn version(&self) -> Version {
        Version {
            target: self.target(),
            files: Listing::of(&self.directory),
        }
    }

    fn has_changed(&self) -> bool {
        self.last.as_ref().is_none_or(|last| match &last.files {
            Ok(files)
                if last.target.is_some() && self.problem.is_none() && !files.has_config_map =>
            {
                last.target != self.target()
            }
            _ => *last != self.version(),
        })
    }

    /// Loads the files, unless they change meanwhile.
    fn load(&mut self, service: &Service) {
        let before = self.version();
        thread::sleep(SETTLE_TIME);
        let loaded = self.directory.reload(&self.in_force);
        if self.version() != before {
            return;
        }
        self.last = Some(before);
        self.file_state.record(&loaded);
        self.problem = match loaded {
            Ok(loaded) => {
                for warning in loaded.warnings {
                    warn!("{warning}");
                }
                service.load(loaded.limits);
                self.in_force = loaded.paths;
                let message = "there is no readable limits file; add one, or correct this path";
                let empty = || LoadError::new(self.directory.path.display(), message);
                self.in_force.is_empty().then(empty)
            }
            Err(error) => {
                service.refuse(&error);
                Some(error)
            }
        };
    }
}
