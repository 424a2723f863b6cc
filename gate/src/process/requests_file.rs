//! The requests file of a gate without a fleet.

use std::{
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use tracing::{error, info, warn};
use weir_console::Differences;
use weir_language::{
    FileKind,
    requests::{self, Scope},
};
use weir_model::requests::Requests;
use weir_proxy::Gateway;
use weir_system::{
    follow::{FileFollower, Stamp, Wait},
    rejections::FileState,
};

use super::records_file::warn_of_mismatches;
use super::system::read_checked;
use crate::versions::Versions;

/// Time between two looks at the file.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A file with its last valid content.
pub(super) struct RequestsFile {
    /// `None` for a text on the command line, which never changes.
    pub path: Option<PathBuf>,
    scope: Scope,
    follower: FileFollower,
    requests: Requests,
    text: String,
}

impl RequestsFile {
    /// Reads the file, and adds a line to `problems` for each error and warning. The error is a summary of them.
    pub(super) fn read(
        path: PathBuf,
        scope: Scope,
        problems: &mut Vec<String>,
    ) -> Result<Self, String> {
        let mut text = String::new();
        let check = |read: &str| {
            read.clone_into(&mut text);
            requests::check(read, scope)
        };
        Ok(Self {
            follower: FileFollower::new(Stamp::of(&path)),
            requests: read_checked(&path, FileKind::Requests, check, problems)?,
            text,
            path: Some(path),
            scope,
        })
    }

    /// Checks the text for which `weir gate --to` stands. That command has printed its warnings.
    pub(super) fn of_text(text: String, scope: Scope, problems: &mut Vec<String>) -> Option<Self> {
        let requests = requests::parse(&text, scope)
            .map_err(|errors| problems.extend(errors.iter().map(ToString::to_string)));
        Some(Self {
            path: None,
            scope,
            follower: FileFollower::default(),
            requests: requests.ok()?,
            text,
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
        let followed = self.path.map(|path| (FileState::new(&path), path));
        thread::spawn(move || {
            note_version(&Requests::default(), &gateway, &versions);
            let Some((state, path)) = followed else {
                return;
            };
            warn_of_mismatches(&gateway);
            let mut follower = self.follower;
            loop {
                thread::sleep(POLL_INTERVAL);
                if follower.take_change(Stamp::of(&path), Wait::UntilSettled) {
                    load(&path, &state, self.scope, &gateway, &versions);
                }
            }
        });
    }
}

fn load(path: &Path, state: &FileState, scope: Scope, gateway: &Gateway, versions: &Versions) {
    let (mut problems, name) = (Vec::new(), path.display());
    let file = RequestsFile::read(path.to_owned(), scope, &mut problems);
    state.record(&file);
    problems.iter().for_each(|problem| warn!("{problem}"));
    let version = gateway.policy_version().unwrap_or(0);
    match file {
        Ok(file) => {
            let before = gateway.document();
            gateway.set_policy(version + 1, file.requests, file.text);
            if let Some(before) = before {
                note_version(&before.requests, gateway, versions);
            }
            info!("{name} has changed; revision {} is in force", version + 1);
            warn_of_mismatches(gateway);
        }
        Err(_) => error!("{name} cannot be used; revision {version} stays in force"),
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
