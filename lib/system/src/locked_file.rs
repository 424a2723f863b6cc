//! Files that a process locks while it runs, so that another one can take them over after its end.

use std::{
    fs::{File, TryLockError},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use crate::durable;

/// Opens and locks a file; `None` if it is gone, or another process has it.
pub fn open_locked(path: &Path) -> io::Result<Option<File>> {
    // NFS grants the lock only with the right to write. Elsewhere a read-only file can be locked too.
    let writable = File::options().read(true).write(true).open(path);
    let file = match writable.or_else(|_| File::open(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
        // Its process may have replaced it meanwhile.
        Ok(()) => Ok((file.metadata()?.nlink() > 0).then_some(file)),
    }
}

/// Replaces a file as [`durable::replace_by`] does, and locks the new one before it gets its name. `held` has the file
/// with that name afterwards, also after an error.
pub fn replace_locked(
    path: &Path,
    held: &mut Option<impl From<File>>,
    fill: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let mut locked = None;
    let replaced = durable::replace_by(path, |file| {
        locked.insert(file.try_clone()?).lock()?;
        fill(file)
    });
    // The new file has the name also if only the sync of the directory has failed.
    *held = locked.filter(is_named).map(Into::into).or(held.take());
    replaced
}

/// Returns false for a file that was deleted or replaced.
#[must_use]
pub fn is_named(file: &File) -> bool {
    file.metadata().is_ok_and(|found| found.nlink() > 0)
}
