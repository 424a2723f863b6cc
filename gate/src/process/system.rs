//! Variables, files and clocks of a process.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _},
    path::Path,
};

use weir_language::Outcome;

/// Maximum size of a host file or a requests file. A larger one is refused.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Converts the names and values of variables.
pub fn as_text(
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = (String, String)> {
    variables.map(|(name, value)| (name.display().to_string(), value.display().to_string()))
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
