//! The limit for open files, which bounds the number of connections.

use std::io;

use tracing::{debug, warn};

/// Raises the soft limit to the hard limit. The soft one is usually 1,024, for programs that use `select`,
/// which this one does not. Call it before connections are accepted.
pub(super) fn raise() {
    match raised() {
        Ok(limit) => debug!(limit, "raised the limit for open files"),
        Err(error) => warn!(%error, "could not raise the limit for open files"),
    }
}

/// Returns the bound for the connections of a local socket: `most`, but no more than a sixth of the limit. So the four
/// sockets leave a third of the descriptors to the daemon.
pub(super) fn share(most: usize) -> usize {
    const PARTS: u64 = 6;
    let part = limit()
        .ok()
        .and_then(|limit| usize::try_from(limit.rlim_cur / PARTS).ok());
    part.map_or(most, |part| part.clamp(1, most))
}

fn limit() -> io::Result<libc::rlimit> {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the call fills the structure.
    succeeded(unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) })?;
    Ok(limit)
}

fn raised() -> io::Result<u64> {
    let mut limit = limit()?;
    limit.rlim_cur = limit.rlim_max;
    // SAFETY: the call only reads the structure.
    succeeded(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) })?;
    Ok(limit.rlim_cur)
}

fn succeeded(code: libc::c_int) -> io::Result<()> {
    match code {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
