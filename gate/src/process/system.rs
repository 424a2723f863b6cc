//! Variables, files and clocks of a process.

use std::{ffi::OsString, fs, path::Path};

use weir_language::{FileKind, Outcome, Problem};
use weir_system::bounded;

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

/// Reads and checks a file, and adds a line to `problems` for each error and warning. The error is a summary of them.
pub(super) fn read_checked<T>(
    path: &Path,
    kind: FileKind,
    check: impl FnOnce(&str) -> Outcome<T>,
    problems: &mut Vec<String>,
) -> Result<T, String> {
    let name = path.display();
    let bytes = bounded::read(path, kind.max_bytes())
        .map_err(|error| format!("{name}: error: cannot read it: {error}"));
    let text = bytes.and_then(|bytes| {
        weir_language::decoded(bytes)
            .map_err(|error| format!("{name}:{}: error: {error}", error.line()))
    });
    let text = text.inspect_err(|error| problems.push(error.clone()))?;
    let outcome = check(&text).expecting(kind, &text);
    problems.extend(
        outcome
            .problems
            .iter()
            .map(|problem| format!("{name}:{problem}")),
    );
    outcome
        .into_result()
        .map_err(|errors| format!("{name}:{}", Problem::summary(&errors)))
}
