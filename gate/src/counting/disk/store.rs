//! The file of one running gate: `counters-ID` in the state directory.
//!
//! A gate locks its file. One that starts beside a running gate creates another file, and the earlier gate deletes
//! its own after the hand-over.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use tracing::error;
use weir_gate_core::Record;
use weir_model::partition::StoreId;

use super::format::{self, Content, HEADER};

const PREFIX: &str = "counters-";
/// A file is written anew when it has grown by this much beyond twice its length after the last time.
const COMPACTION_SLACK_BYTES: u64 = 1 << 20;

/// Invariant: the file named by `id` has every record whose write has succeeded.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) id: StoreId,
    directory: PathBuf,
    /// The locked file; `None` until the first write creates it.
    file: Option<File>,
    length: u64,
    compacted_length: u64,
    /// The reason why an earlier file may exist although none was read.
    unreadable: Option<String>,
}

impl Store {
    /// Opens the newest file that no other gate has locked, and returns its records. Without one the store is
    /// empty and has the identity `fresh`.
    pub(crate) fn open(directory: &Path, fresh: StoreId, unix: Duration) -> (Self, Vec<Record>) {
        let mut store = Self {
            id: fresh,
            directory: directory.to_owned(),
            file: None,
            length: 0,
            compacted_length: 0,
            unreadable: None,
        };
        let records = store.adopt_newest(unix).unwrap_or_else(|error| {
            store.unreadable = Some(format!(
                "{error}, at the start; restart the gate after the repair"
            ));
            Vec::new()
        });
        (store, records)
    }

    fn adopt_newest(&mut self, unix: Duration) -> io::Result<Vec<Record>> {
        for id in identities(&self.directory)? {
            let path = path_of(&self.directory, id);
            let Some(file) = open_locked(&path)? else {
                continue;
            };
            match format::read(&read_all(&file)?, unix) {
                Ok(Content { records, length }) => {
                    (self.id, self.file, self.length) = (id, Some(file), length);
                    return Ok(records);
                }
                Err(damage) => {
                    error!(file = %path.display(), "cannot use the counters: {damage}; their backups replace them");
                    fs::rename(&path, path.with_extension("damaged"))?;
                }
            }
        }
        Ok(Vec::new())
    }

    pub(crate) fn path(&self) -> PathBuf {
        path_of(&self.directory, self.id)
    }

    /// Returns once the records are on the disk.
    pub(crate) fn write(&mut self, records: &[Record], unix: Duration) -> io::Result<()> {
        if let Some(reason) = &self.unreadable {
            return Err(io::Error::other(reason.clone()));
        }
        let is_long = self.length > 2 * self.compacted_length + COMPACTION_SLACK_BYTES;
        // Opened for each write, so that a deleted or protected file shows.
        let file = match File::options().write(true).open(self.path()) {
            Ok(file) if self.file.is_some() && !is_long => file,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.rewrite(unix)?,
        };
        if file.metadata()?.len() != self.length {
            file.set_len(self.length)?;
        }
        let frame = format::frame(records, unix);
        file.write_all_at(&frame, self.length)?;
        file.sync_data()?;
        self.length += frame.len() as u64;
        Ok(())
    }

    /// Replaces the file by one with the latest records only, and returns it.
    fn rewrite(&mut self, unix: Duration) -> io::Result<File> {
        let mut bytes = HEADER.to_vec();
        if let Some(file) = &self.file {
            let content = format::read(&read_all(file)?, unix).map_err(io::Error::other)?;
            bytes.extend(format::frame(&content.records, unix));
        }
        fs::create_dir_all(&self.directory)?;
        let (path, next) = (self.path(), self.path().with_extension("next"));
        let mut options = File::options();
        let mut file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&next)?;
        file.lock()?;
        let written = file.write_all(&bytes).and_then(|()| file.sync_all());
        let renamed = written.and_then(|()| fs::rename(&next, path));
        renamed.inspect_err(|_| drop(fs::remove_file(&next)))?;
        let writable = file.try_clone();
        // A length that is too long makes the next write begin here again, until the new name is on the disk.
        (self.file, self.length) = (Some(file), u64::MAX);
        File::open(&self.directory)?.sync_all()?;
        (self.length, self.compacted_length) = (bytes.len() as u64, bytes.len() as u64);
        writable
    }
}

pub(super) fn path_of(directory: &Path, id: StoreId) -> PathBuf {
    directory.join(format!("{PREFIX}{:016x}", id.0))
}

/// Returns the files in the directory, newest first.
pub(super) fn identities(directory: &Path) -> io::Result<Vec<StoreId>> {
    let entries = match fs::read_dir(directory) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut found: Vec<_> = entries
        .filter_map(|entry| {
            let entry = entry.ok()?;
            let id = u64::from_str_radix(entry.file_name().to_str()?.strip_prefix(PREFIX)?, 16);
            Some((entry.metadata().ok()?.modified().ok()?, StoreId(id.ok()?)))
        })
        .collect();
    found.sort_unstable();
    Ok(found.into_iter().rev().map(|(_, id)| id).collect())
}

/// Opens and locks a file; `None` if another gate has it.
pub(super) fn open_locked(path: &Path) -> io::Result<Option<File>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
        // Its gate may have replaced it meanwhile.
        Ok(()) => Ok((file.metadata()?.nlink() > 0).then_some(file)),
    }
}

pub(super) fn read_all(file: &File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.metadata()?.len() as usize];
    file.read_exact_at(&mut bytes, 0).map(|()| bytes)
}
