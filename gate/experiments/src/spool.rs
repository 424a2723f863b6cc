//! A queue of messages in a directory, which all processes of a gate share.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tracing::warn;
use weir_system::{durable, in_background, unix_time};

/// The extension of the files, with the version of their format: one message of Protocol Buffers.
const EXTENSION: &str = "v1";

/// Maximum number of files. With as many, the queue has no room.
const MAX_FILES: usize = 4_096;

/// Maximum size of all files, likewise.
const MAX_BYTES: u64 = 64 << 20;

/// Maximum number of messages that the disk has not taken, likewise.
const MAX_IN_MEMORY: usize = 16;

/// The queue. Clones share it.
#[derive(Clone)]
pub struct Spool {
    directory: Arc<Path>,
    faults: Arc<Mutex<Faults>>,
}

/// The state that makes up for a disk that cannot be written.
#[derive(Default)]
struct Faults {
    /// The messages that could not be written, and `None` for those that could not be deleted.
    messages: BTreeMap<PathBuf, Option<Vec<u8>>>,
    is_logged: bool,
}

impl Spool {
    /// Uses a directory, which is created with the first message.
    pub fn new(directory: PathBuf) -> Self {
        durable::remove_leftovers(&directory);
        Self {
            directory: directory.into(),
            faults: Arc::default(),
        }
    }

    /// Returns true if messages may be added. It blocks.
    pub(crate) fn has_room(&self) -> bool {
        let sizes = Vec::from_iter(
            self.files()
                .filter_map(|path| Some(path.metadata().ok()?.len())),
        );
        sizes.len() < MAX_FILES
            && sizes.iter().sum::<u64>() < MAX_BYTES
            && self.faults().messages.values().flatten().count() < MAX_IN_MEMORY
    }

    /// Adds a message. It blocks.
    pub fn push(&self, message: &impl prost::Message) {
        let time = unix_time().as_nanos();
        let path = self
            .directory
            .join(format!("{time:020}-{}.{EXTENSION}", std::process::id()));
        let bytes = message.encode_to_vec();
        let written = durable::create_private_directory(&self.directory)
            .and_then(|()| durable::replace(&path, &bytes));
        let mut faults = self.faults();
        let was_logged = std::mem::replace(&mut faults.is_logged, written.is_err());
        if let Err(error) = written {
            faults.messages.insert(path, Some(bytes));
            if !was_logged {
                warn!(directory = %self.directory.display(), %error, "cannot store the events of experiments; a restart may lose some");
            }
        }
    }

    /// Returns the names of all messages, oldest first.
    pub async fn list(&self) -> Vec<PathBuf> {
        let spool = self.clone();
        let mut paths: Vec<_> = in_background(move || spool.files().collect()).await;
        let faults = self.faults();
        paths.retain(|path| !faults.messages.contains_key(path));
        paths.extend(
            faults
                .messages
                .iter()
                .filter(|(_, bytes)| bytes.is_some())
                .map(|(path, _)| path.clone()),
        );
        paths.sort();
        paths
    }

    /// Returns a message; `None` if another process has removed it, or if it is damaged.
    pub async fn read<M: prost::Message + Default + 'static>(
        &self,
        path: &Path,
    ) -> io::Result<Option<M>> {
        let in_memory = self.faults().messages.get(path).cloned().flatten();
        let path = path.to_owned();
        in_background(move || {
            let bytes = if in_memory.is_some() {
                in_memory
            } else {
                if_present(fs::read(path))?
            };
            Ok(bytes.and_then(|bytes| M::decode(&*bytes).ok()))
        })
        .await
    }

    /// Removes a message that has been delivered.
    pub async fn remove(&self, path: PathBuf) {
        let spool = self.clone();
        in_background(move || {
            let remains = fs::remove_file(&path).is_err() && path.exists();
            let messages = &mut spool.faults().messages;
            if remains {
                messages.insert(path, None);
            } else {
                messages.remove(&path);
            }
        })
        .await;
    }

    fn files(&self) -> impl Iterator<Item = PathBuf> + use<> {
        let entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        entries
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|found| found == EXTENSION))
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Turns the error about a missing file into `None`.
pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}
