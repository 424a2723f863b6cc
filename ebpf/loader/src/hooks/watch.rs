//! The check whether a tc program is still attached, for a daemon without privileges.
//!
//! Such a daemon must not hold a link, with which it could detach or replace the program. And it may not list the
//! programs of tcx. So it sees that the pin of a link is removed, but not that root has detached the link by its id.

use std::{
    fs::File,
    io,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
};

use crate::{
    attachment::{Attachment, program_of_filter},
    error::{LoadError, file_error},
    netlink::filters::Position,
};

/// An attachment at tc, without the power to change it.
#[derive(Debug)]
pub(super) enum Watch {
    /// The pin of a link, opened only as a path.
    Pin(File),
    Filter(Position),
}

impl Watch {
    pub(super) fn of(attachment: &Attachment) -> Result<Self, LoadError> {
        if let Some(position) = attachment.position() {
            return Ok(Self::Filter(position));
        }
        let path = attachment.path();
        let pin = File::options()
            .read(true)
            .custom_flags(libc::O_PATH)
            .open(path);
        pin.map(Self::Pin)
            .map_err(|source| file_error(path, source))
    }

    /// Returns true if the program is still attached.
    pub(super) fn lasts(&self) -> io::Result<bool> {
        match self {
            Self::Pin(pin) => Ok(pin.metadata()?.nlink() != 0),
            Self::Filter(position) => Ok(program_of_filter(*position)?.is_some()),
        }
    }
}
