//! The secrets that policies name, and the changes of their files. No request waits for the disk.

pub mod file;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, Once, PoisonError},
    thread,
    time::Duration,
};

use arc_swap::ArcSwapOption;
use tracing::{error, info};
use weir_admission::in_use::InUse;
use weir_system::{
    follow::{FileFollower, Wait},
    rejections::FileState,
};

use self::file::SecretText;

/// The time after which each file is read again.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The host's directory of secrets.
pub(crate) struct Secrets {
    directory: Option<PathBuf>,
    /// A secret is dropped with the last policy that names it.
    in_use: InUse<String, Secret>,
    polling: Once,
}

impl Secrets {
    pub(crate) fn new(directory: Option<PathBuf>) -> Arc<Self> {
        Arc::new(Self {
            directory,
            in_use: InUse::default(),
            polling: Once::new(),
        })
    }

    pub(crate) fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }

    /// Returns a secret that follows its file. A new one is read at once, for the first request of its policy.
    pub(crate) fn follow(self: &Arc<Self>, name: &str) -> Arc<Secret> {
        let secret = self.in_use.share(name.to_owned(), || {
            let secret = Secret {
                file_state: self
                    .directory()
                    .map(|directory| FileState::new(directory.join(name))),
                ..Secret::new(name)
            };
            secret.refresh(self.directory.as_deref());
            secret
        });
        self.polling.call_once(|| {
            let secrets = Arc::downgrade(self);
            thread::spawn(move || {
                while let Some(secrets) = secrets.upgrade() {
                    thread::sleep(POLL_INTERVAL);
                    secrets.refresh();
                }
            });
        });
        secret
    }

    fn refresh(&self) {
        self.in_use.sweep();
        for (_, secret) in self.in_use.all() {
            secret.refresh(self.directory.as_deref());
        }
    }
}

/// One secret.
pub(crate) struct Secret {
    pub(crate) name: String,
    text: ArcSwapOption<SecretText>,
    /// Compares the content or the error, since a mounted store of secrets need not change any metadata.
    follower: Mutex<FileFollower<Result<Arc<SecretText>, String>>>,
    /// `None` without a directory of secrets.
    file_state: Option<FileState>,
}

impl Secret {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            text: ArcSwapOption::empty(),
            follower: Mutex::default(),
            file_state: None,
        }
    }

    /// Returns the present value, unless the gate lacks it.
    pub(crate) fn text(&self) -> Option<Arc<SecretText>> {
        self.text.load_full()
    }

    /// Reads the file. The value outlasts one failure, since a file is empty or missing while it is replaced.
    fn refresh(&self, directory: Option<&Path>) {
        let mut follower = self.follower.lock().unwrap_or_else(PoisonError::into_inner);
        let found = file::read(directory, &self.name)
            .map(Arc::new)
            .map_err(|error| error.to_string());
        let wait = match (&found, self.text()) {
            (Err(_), Some(_)) => Wait::AtMostLooks(1),
            _ => Wait::Never,
        };
        if !follower.take_change(found.clone(), wait) {
            return;
        }
        self.text.store(found.clone().ok());
        if let Some(state) = &self.file_state {
            state.record(&found);
        }
        match found {
            Ok(_) => info!(name = self.name, "read a new value of a secret"),
            Err(error) => error!("{error}; its routes respond with 503"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_outlasts_one_failed_reading() {
        let directory = tempfile::tempdir().unwrap();
        let secret = Secret::new("key");
        for (content, expected) in [
            ("", None),
            ("a", Some("a")),
            ("", Some("a")),
            ("b", Some("b")),
            ("", Some("b")),
            ("", None),
            ("b", Some("b")),
        ] {
            std::fs::write(directory.path().join("key"), content).unwrap();
            secret.refresh(Some(directory.path()));
            assert_eq!(secret.text().as_deref().map(SecretText::expose), expected);
        }
    }
}
