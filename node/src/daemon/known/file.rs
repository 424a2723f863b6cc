//! The file in which the history of known sources outlasts a reboot.
//!
//! The history of a million sources has tens of megabytes. Each tick encodes one part, and a thread writes it. So
//! neither the encoding nor a slow disk delays a tick, and the whole is never in memory.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::mpsc::{SyncSender, TrySendError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use tracing::{error, info};
use weir_bucket::KnownTable;
use weir_known::KnownSources;
use weir_model::{Backoff, Nanos};
use weir_system::durable;

use crate::daemon::observation::FirstFailureLog;

const FILE: &str = "known-sources";
/// Time between two saves.
const PERIOD: Duration = Duration::from_secs(60);
/// Time until the first save. The pauses double up to [`PERIOD`], since a new history grows fastest.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Maximum number of parts that wait for the disk.
const MAX_WAITING_PARTS: usize = 4;
/// A file has at most this many bytes for each source of the capacity, including their raises.
const MAX_BYTES_PER_SOURCE: u64 = 64;
/// A file of this size is read whatever the capacity is.
const READABLE_BYTES: u64 = 64 << 20;

/// The file, and the save in progress.
pub(super) struct HistoryFile {
    path: PathBuf,
    due: Nanos,
    pauses: Backoff,
    save: Option<Save>,
    failures: FirstFailureLog,
}

impl HistoryFile {
    pub(super) fn new(directory: &Path, now: Nanos) -> Self {
        Self {
            path: directory.join(FILE),
            due: now + FIRST_PAUSE,
            pauses: Backoff::new(2 * FIRST_PAUSE, PERIOD),
            save: None,
            failures: FirstFailureLog::new(
                "cannot save the known sources for the next start; will retry",
            ),
        }
    }

    /// Begins the short pauses anew, for a limit whose history is about to be learned.
    pub(super) fn save_soon(&mut self, now: Nanos) {
        self.pauses.reset();
        self.due = self.due.min(now + FIRST_PAUSE);
    }

    /// Fills the history and the table from the file. One that cannot be used is left to the next save.
    pub(super) fn restore(&self, sources: &mut KnownSources, table: KnownTable, now: Nanos) {
        let restored = read(&self.path, sources.capacity()).and_then(|bytes| {
            sources
                .restore(&bytes, table, now)
                .map_err(io::Error::other)
        });
        match restored {
            Ok(sources) => info!(sources, "restored the known sources"),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                error!(%error, path = %self.path.display(), "discarding the saved known sources");
            }
        }
    }

    /// Continues the save, or begins one that is due. Without a history it deletes the file, which has addresses.
    pub(super) fn step(&mut self, sources: Option<&mut KnownSources>, now: Nanos) {
        if let Some(save) = self.save.take_if(|save| save.writer.is_finished()) {
            self.failures.note(save.finish());
        }
        let is_due = self.save.is_none() && now >= self.due;
        if is_due {
            self.due = now + self.pauses.next_pause();
        }
        match (sources, &mut self.save) {
            (Some(sources), Some(save)) => save.step(sources),
            (Some(sources), None) if is_due => self.begin(sources),
            (None, Some(_)) => self.save = None,
            // A failure is repeated at the next turn.
            (None, None) if is_due => drop(fs::remove_file(&self.path)),
            (_, None) => {}
        }
    }

    fn begin(&mut self, sources: &mut KnownSources) {
        sources.begin_save();
        match Save::begin(self.path.clone()) {
            Ok(save) => self.save = Some(save),
            Err(error) => drop(self.failures.note::<(), _>(Err(error))),
        }
    }

    /// Saves the whole history, and waits until it is on the disk.
    pub(super) fn save_now(&mut self, sources: &mut KnownSources) {
        // The new save makes up for this one, whatever its result.
        drop(self.save.take().map(Save::finish));
        sources.begin_save();
        let parts = std::iter::from_fn(|| sources.save_step().map(Ok));
        self.failures.note(write(&self.path, parts));
    }
}

/// A save in progress.
struct Save {
    /// The way to the writer, for which `None` marks the end. If it closes before that, the old file stays.
    parts: Option<SyncSender<Option<Vec<u8>>>>,
    /// A message for which the writer had no room.
    #[expect(clippy::option_option, reason = "the inner one is the message")]
    waiting: Option<Option<Vec<u8>>>,
    writer: JoinHandle<io::Result<()>>,
}

impl Save {
    fn begin(path: PathBuf) -> io::Result<Self> {
        let (parts, received) = sync_channel::<Option<Vec<u8>>>(MAX_WAITING_PARTS);
        let next = move || {
            let abandoned = |_| io::Error::other("the save was abandoned");
            received.recv().map_err(abandoned).transpose()
        };
        let writer = thread::Builder::new()
            .name("known-sources".to_owned())
            .spawn(move || write(&path, std::iter::from_fn(next)))?;
        Ok(Self {
            parts: Some(parts),
            waiting: None,
            writer,
        })
    }

    fn step(&mut self, sources: &mut KnownSources) {
        let Some(parts) = &self.parts else {
            return;
        };
        let part = self.waiting.take().unwrap_or_else(|| sources.save_step());
        let is_end = part.is_none();
        match parts.try_send(part) {
            Err(TrySendError::Full(part)) => self.waiting = Some(part),
            Ok(()) if !is_end => {}
            // A writer that has failed reports that when it is joined.
            Ok(()) | Err(TrySendError::Disconnected(_)) => self.parts = None,
        }
    }

    /// Waits for the writer. An incomplete save is abandoned.
    fn finish(self) -> io::Result<()> {
        drop(self.parts);
        let panicked = |_| Err(io::Error::other("the writer has panicked"));
        self.writer.join().unwrap_or_else(panicked)
    }
}

/// Reads the file, unless it is too large for a history of this capacity.
fn read(path: &Path, capacity: usize) -> io::Result<Vec<u8>> {
    let bytes = fs::metadata(path)?.len();
    if bytes > READABLE_BYTES.max(MAX_BYTES_PER_SOURCE * capacity as u64) {
        return Err(io::Error::other(format!(
            "its {bytes} bytes are too many for `known_sources` = {capacity}"
        )));
    }
    fs::read(path)
}

fn write(path: &Path, mut parts: impl Iterator<Item = io::Result<Vec<u8>>>) -> io::Result<()> {
    durable::replace_by(path, |mut file| {
        parts.try_for_each(|part| file.write_all(&part?))
    })
}
