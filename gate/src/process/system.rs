//! Signals, files and clocks of a process.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    signal::{SigHandler, Signal, signal},
};
use tracing::warn;
use weir_language::Outcome;

/// Maximum size of a host file or a requests file. A larger one is refused.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Converts the names and values of variables.
pub fn as_text(
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = (String, String)> {
    variables.map(|(name, value)| (name.display().to_string(), value.display().to_string()))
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

/// Returns the offset of the boot clock in this process's time namespace, if there is one.
pub(super) fn boot_clock_offset() -> Option<String> {
    // Kernels without time namespaces lack the file.
    let offsets = fs::read_to_string("/proc/self/timens_offsets").ok()?;
    offsets.lines().find_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["boottime", "0", "0"] => None,
            ["boottime", seconds, nanoseconds] => Some(format!("{seconds}.{nanoseconds:0>9} s")),
            _ => None,
        },
    )
}

/// Reads and checks a file, and adds a line to `problems` for each error and warning.
pub(super) fn read_checked<T>(
    path: &Path,
    check: impl FnOnce(&str) -> Outcome<T>,
    problems: &mut Vec<String>,
) -> Option<T> {
    let name = path.display();
    let text = read(path).map_err(|error| format!("{name}: error: cannot read it: {error}"));
    let text = text.and_then(|bytes| {
        weir_language::decoded(bytes)
            .map_err(|error| format!("{name}:{}: error: {error}", error.line))
    });
    let outcome = check(&text.map_err(|error| problems.push(error)).ok()?);
    let found = outcome.problems.iter();
    problems.extend(found.map(|problem| format!("{name}:{problem}")));
    outcome.value
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        let most = MAX_FILE_BYTES >> 20;
        return Err(io::Error::other(format!("it is larger than {most} MiB")));
    }
    Ok(bytes)
}
