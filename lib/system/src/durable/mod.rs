//! Writes of whole files that survive a power cut.
//!
//! The new content is written to a file beside the old one and synced. Then that file is renamed, and the directory
//! is synced. So a crash leaves the old content or the new one, and the old one never returns after a success.

mod latest;

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
    process,
    time::Duration,
};

pub use latest::{save_each, stream_each};

/// The age from which a file of [`replace`] that has not got its name is that of a killed process.
const LEFT_OVER_AFTER: Duration = Duration::from_secs(600);

/// The mode of a file that only its owner may read.
const PRIVATE: u32 = 0o600;
/// The mode of a file that the umask alone restricts.
const ORDINARY: u32 = 0o666;

/// Creates a directory that only its owner may enter, with its parents, unless it exists.
///
/// # Errors
///
/// If one of them cannot be created.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
}

/// Replaces or creates a file, which only its owner may read. Several processes may do so at once.
///
/// # Errors
///
/// The error of the file system. The file has the old or the new content then.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with(path, bytes, |_| Ok(()))
}

/// Like [`replace`], and lets `prepare` lock the new file, or set its owner and mode, before it gets its name.
///
/// # Errors
///
/// The error of the file system or of `prepare`.
pub fn replace_with(
    path: &Path,
    bytes: &[u8],
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    replace_by(path, |mut file| {
        prepare(file)?;
        file.write_all(bytes)
    })
}

/// Like [`replace`], for content that `fill` writes in parts.
///
/// # Errors
///
/// The error of the file system or of `fill`.
pub fn replace_by(path: &Path, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let aside = path.with_added_extension(format!("{}.next", process::id()));
    // A killed process with the same number may have left a file of this name.
    options(PRIVATE)
        .truncate(true)
        .open(&aside)
        .and_then(|file| fill(&file).and_then(|()| file.sync_all()))
        .and_then(|()| put_in_place(&aside, path))
        .inspect_err(|_| drop(fs::remove_file(&aside)))
}

/// Deletes the files that processes have left in a directory when they were killed during [`replace`].
pub fn remove_leftovers(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let parts = name
            .to_str()
            .and_then(|name| name.strip_suffix(".next")?.rsplit_once('.'));
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if parts.is_some_and(|(_, pid)| pid.parse::<u32>().is_ok()) && age() > Some(LEFT_OVER_AFTER)
        {
            // The file stays for the next start.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Creates a file, which only its owner may read. A crash may leave a part of it, but not after a success.
///
/// # Errors
///
/// The error of the file system; [`io::ErrorKind::AlreadyExists`] if the name is taken.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(PRIVATE)
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_directory_of(path)
}

/// The first half of [`replace`], for a caller that reserves space or has yet to decide. An existing file keeps
/// the space that it has.
///
/// # Errors
///
/// The error of the file system.
pub fn write_aside(aside: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = options(ORDINARY).open(aside)?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

/// The second half of [`replace`]: gives the file of [`write_aside`] its name, in the same directory.
///
/// # Errors
///
/// The error of the file system. The file has the old or the new content then.
pub fn put_in_place(aside: &Path, path: &Path) -> io::Result<()> {
    fs::rename(aside, path)?;
    sync_directory_of(path)
}

/// Like [`put_in_place`], for a caller that must not wait for the disk. A power cut may undo it for a moment.
///
/// # Errors
///
/// The error of the file system. The file has the old content then.
pub fn put_in_place_soon(aside: &Path, path: &Path) -> io::Result<()> {
    fs::rename(aside, path)?;
    let path = path.to_owned();
    // Without the thread, the kernel writes the directory within seconds.
    drop(std::thread::Builder::new().spawn(move || sync_directory_of(&path)));
    Ok(())
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| *parent != Path::new(""));
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// Returns the options that open a file, or create it with a mode.
fn options(mode: u32) -> OpenOptions {
    let mut options = File::options();
    options.read(true).write(true).create(true).mode(mode);
    options
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::fs::{FileExt as _, MetadataExt as _},
        time::SystemTime,
    };

    use super::*;

    #[test]
    fn a_failure_leaves_the_old_content_and_no_other_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("edge.keys");
        replace(&path, b"old").unwrap();
        replace_with(&path, b"new", |_| Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, PRIVATE);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_old_files_of_interrupted_replacements_are_leftovers() {
        let directory = tempfile::tempdir().unwrap();
        let names = ["keys.12.next", "keys.13.next", "node.json.next", "keys.12"];
        let paths = names.map(|name| directory.path().join(name));
        for path in &paths {
            File::create(path)
                .unwrap()
                .set_modified(SystemTime::UNIX_EPOCH)
                .unwrap();
        }
        fs::write(&paths[1], "in use").unwrap();
        remove_leftovers(directory.path());
        assert_eq!(paths.map(|path| path.exists()), [false, true, true, true]);
    }

    #[test]
    fn a_replacement_has_all_that_was_written_and_nothing_of_a_leftover() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("counters");
        let leftover = path.with_added_extension(format!("{}.next", process::id()));
        fs::write(leftover, "a longer leftover").unwrap();
        replace_by(&path, |file| file.write_all_at(b"new", 0)).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

    #[test]
    fn a_longer_file_aside_leaves_no_tail() {
        let directory = tempfile::tempdir().unwrap();
        let [aside, path] = ["state.next", "state"].map(|name| directory.path().join(name));
        write_aside(&aside, b"reserved space").unwrap();
        write_aside(&aside, b"short").unwrap();
        assert!(!path.exists());
        put_in_place(&aside, &path).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"short");
    }
}
