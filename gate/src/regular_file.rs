//! The opening of files that a requests file names.

use std::{fs::File, io, os::unix::fs::OpenOptionsExt as _, path::Path};

use nix::fcntl::OFlag;

/// Opens a file for reading, and refuses directories, pipes and devices.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("expected a regular file"));
    }
    // Without the flag, a pipe that has just replaced the file would block until it has a writer.
    File::options()
        .read(true)
        .custom_flags(OFlag::O_NONBLOCK.bits())
        .open(path)
}
