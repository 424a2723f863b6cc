//! A file to which lines are appended, and which may be rotated.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::{
        fd::AsFd as _,
        unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
};

/// Logs name clients, so other users may not read them.
const FILE_MODE: u32 = 0o640;

/// The path that stands for standard output.
pub const STANDARD_OUTPUT: &str = "-";

/// An open log.
pub struct LogFile {
    /// The path that it was opened with.
    pub path: PathBuf,
    file: File,
    /// True if a failed write has left a part of a line.
    is_line_open: bool,
}

impl LogFile {
    /// Opens or creates a log. The path `-` stands for standard output.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = match path == Path::new(STANDARD_OUTPUT) {
            true => io::stdout().as_fd().try_clone_to_owned()?.into(),
            false => File::options()
                .append(true)
                .create(true)
                .mode(FILE_MODE)
                .open(path)?,
        };
        Ok(Self {
            path: path.to_owned(),
            file,
            is_line_open: false,
        })
    }

    /// Writes `rest` from the start of a line on, and leaves in it what was not written.
    pub fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        if self.is_line_open {
            self.file.write_all(b"\n")?;
            self.is_line_open = false;
        }
        while !rest.is_empty() {
            let (written, unwritten) = rest.split_at(self.file.write(rest)?);
            self.is_line_open = *written.last().ok_or(io::ErrorKind::WriteZero)? != b'\n';
            *rest = unwritten;
        }
        Ok(())
    }

    /// Opens the path again if the file was moved or removed. After an error the old file stays open.
    pub fn follow_rotation(&mut self) -> io::Result<()> {
        let identity = |found: io::Result<fs::Metadata>| found.ok().map(|f| (f.dev(), f.ino()));
        if self.path != Path::new(STANDARD_OUTPUT)
            && identity(fs::metadata(&self.path)) != identity(self.file.metadata())
        {
            *self = Self::open(&self.path)?;
        }
        Ok(())
    }

    /// Lets the next write end a line that another process has left unfinished.
    pub fn find_open_line(&mut self) {
        let mut last = [0];
        if let Some(position) = self
            .file
            .metadata()
            .ok()
            .and_then(|found| found.len().checked_sub(1))
            && File::open(&self.path)
                .and_then(|file| file.read_exact_at(&mut last, position))
                .is_ok()
        {
            self.is_line_open = last != *b"\n";
        }
    }

    /// Waits until the lines are on the disk, if this is a regular file.
    pub fn sync(&self) -> io::Result<()> {
        match self.file.metadata()?.is_file() {
            true => self.file.sync_data(),
            false => Ok(()),
        }
    }
}
