//! The threads, signals and open files of a process that serves many connections.

use std::{io, num::NonZero, thread};

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    signal::{SigHandler, Signal, signal},
};
use tokio::runtime::{Builder, Runtime};
use tracing::warn;

/// Returns a runtime with a thread for each core.
///
/// # Errors
///
/// If the system refuses threads or files.
pub fn runtime() -> io::Result<Runtime> {
    let mut builder = match thread::available_parallelism().map_or(1, NonZero::get) {
        1 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    builder.enable_all().build()
}

/// Raises the limit on open files as far as allowed, as Go programs do. Each thread of each Envoy has a
/// connection.
pub fn allow_all_files() {
    let limits = getrlimit(Resource::RLIMIT_NOFILE);
    if let Err(error) = limits.and_then(|(_, most)| setrlimit(Resource::RLIMIT_NOFILE, most, most))
    {
        warn!(%error, "cannot raise the limit on open files");
    }
}

/// Ignores USR1 and USR2, with which logrotate tells other servers to reopen their logs. The new process of a reload
/// inherits this.
pub fn ignore_user_signals() {
    for number in [Signal::SIGUSR1, Signal::SIGUSR2] {
        // SAFETY: no handler is installed, and the previous one is not used.
        if let Err(error) = unsafe { signal(number, SigHandler::SigIgn) } {
            warn!(%error, "cannot ignore {number}");
        }
    }
}
