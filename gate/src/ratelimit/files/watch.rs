//! Loads the files again when they change. Polling works on every file system, and through the links
//! that Kubernetes swaps.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use tracing::warn;

use super::directory::{Directory, Listed};
use crate::ratelimit::load_error::LoadError;
use crate::ratelimit::service::Service;

/// Time between two looks at the files.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which changed files must stay as they are, so that half-written ones are not loaded.
const SETTLE_TIME: Duration = Duration::from_millis(20);

/// The state of the files at one time.
#[derive(PartialEq)]
struct Version {
    /// The target of the watched link.
    target: Option<PathBuf>,
    files: Result<Vec<Listed>, LoadError>,
}

/// Loads the files, and starts a thread that follows them while the service exists. With `link`, valid
/// limits are only replaced when that link gets another target.
pub(crate) fn follow(directory: Directory, link: Option<PathBuf>, service: &Arc<Service>) {
    let service = Arc::downgrade(service);
    thread::spawn(move || poll(&directory, link.as_deref(), &service));
}

fn poll(directory: &Directory, link: Option<&Path>, service: &Weak<Service>) {
    let target = || link.and_then(|link| fs::canonicalize(link).ok());
    let version = || Version {
        target: target(),
        files: directory.list(),
    };
    let mut last: Option<Version> = None;
    let mut is_valid = false;
    while let Some(service) = service.upgrade() {
        let is_unchanged = last.as_ref().is_some_and(|last| match link {
            Some(_) if is_valid => last.target == target(),
            _ => *last == version(),
        });
        if is_unchanged {
            thread::sleep(POLL_INTERVAL);
            continue;
        }
        let before = version();
        thread::sleep(SETTLE_TIME);
        let loaded = directory.load();
        if version() != before {
            continue;
        }
        (last, is_valid) = (Some(before), loaded.is_ok());
        match loaded {
            Ok(loaded) => {
                for warning in loaded.warnings {
                    warn!("{warning}");
                }
                service.load(loaded.limits);
            }
            Err(error) => service.refuse(&error),
        }
    }
}
