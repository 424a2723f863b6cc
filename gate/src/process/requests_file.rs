//! The requests file of a gate without a fleet. Polling works on every file system, and through the links
//! that Kubernetes swaps.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use tracing::{error, info, warn};
use weir_console::Differences;
use weir_language::requests::{self, Scope};
use weir_model::requests::Requests;
use weir_proxy::Gateway;

use super::system::read_checked;
use crate::versions::Versions;

/// Time between two looks at the file. A change counts when the next look finds no further one, so that a
/// half-written file is not read.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Properties that change with a file's content; `None` if it is missing.
type Stamp = Option<(u64, u64, i64, i64)>;

/// A file with its last valid content.
pub(super) struct RequestsFile {
    pub path: PathBuf,
    scope: Scope,
    stamp: Stamp,
    requests: Requests,
    text: String,
}

impl RequestsFile {
    /// Reads the file, and adds a line to `problems` for each error and warning.
    pub(super) fn read(path: PathBuf, scope: Scope, problems: &mut Vec<String>) -> Option<Self> {
        let mut text = String::new();
        let check = |read: &str| {
            read.clone_into(&mut text);
            requests::check(read, scope)
        };
        Some(Self {
            stamp: stamp(&path),
            requests: read_checked(&path, check, problems)?,
            text,
            path,
            scope,
        })
    }

    pub(super) const fn content(&self) -> &Requests {
        &self.requests
    }

    /// Returns the names of its secrets.
    pub(super) fn secrets(&self) -> impl Iterator<Item = &str> {
        self.requests.secrets().into_iter()
    }

    /// Puts the content in force as version 1, and starts a thread that follows changes.
    pub(super) fn follow(self, gateway: Gateway, versions: Versions) {
        gateway.set_policy(1, self.requests, self.text);
        thread::spawn(move || {
            note_version(&Requests::default(), &gateway, &versions);
            let (mut read, mut last) = (self.stamp, self.stamp);
            loop {
                thread::sleep(POLL_INTERVAL);
                let now = stamp(&self.path);
                if now == last && now != read {
                    read = now;
                    load(&self.path, self.scope, &gateway, &versions);
                }
                last = now;
            }
        });
    }
}

fn load(path: &Path, scope: Scope, gateway: &Gateway, versions: &Versions) {
    let (mut problems, name) = (Vec::new(), path.display());
    let file = RequestsFile::read(path.to_owned(), scope, &mut problems);
    problems.iter().for_each(|problem| warn!("{problem}"));
    let version = gateway.policy_version().unwrap_or(0);
    match file {
        Some(file) => {
            let before = gateway.document();
            gateway.set_policy(version + 1, file.requests, file.text);
            if let Some(before) = before {
                note_version(&before.requests, gateway, versions);
            }
            info!("{name} has changed; version {} is in force", version + 1);
        }
        None => error!("{name} cannot be used; version {version} stays in force"),
    }
}

/// Adds the document in force to the console's list.
fn note_version(before: &Requests, gateway: &Gateway, versions: &Versions) {
    if let Some(document) = gateway.document() {
        versions.add(
            document.version,
            Differences::of_requests(before, &document.requests),
        );
    }
}

fn stamp(path: &Path) -> Stamp {
    let found = fs::metadata(path).ok()?;
    Some((found.ino(), found.len(), found.ctime(), found.ctime_nsec()))
}
