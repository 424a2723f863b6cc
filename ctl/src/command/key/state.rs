//! The columns in which another system marks the keys that no longer work.

use crate::sheet::{Row, is_placeholder};

/// The starts of the names of columns whose flag, time or author ends a key.
const ENDINGS: [&str; 9] = [
    "revoked",
    "revocation",
    "deleted",
    "disabled",
    "deactivated",
    "inactive",
    "suspended",
    "blocked",
    "archived",
];
/// The name of a flag that ends a key. Longer names, such as `expired_at`, may have a time in the future.
const EXPIRED: &str = "expired";
/// The names of flags that a key needs. Some programs export false as an empty cell.
const SWITCHES: [&str; 3] = ["active", "enabled", "valid"];
/// The names of columns with a word for the state.
const STATES: [&str; 2] = ["status", "state"];

/// The values of a switch or a state that leave a key live.
const LIVE: [&str; 13] = [
    "true", "t", "yes", "y", "on", "1", "1.0", "active", "enabled", "valid", "live", "approved",
    "ok",
];
/// The values of an ending that leave a key live.
const NOT_ENDED: [&str; 8] = ["false", "f", "no", "n", "off", "0", "0.0", "never"];
/// The dates that databases and Go write for a missing time.
const ZERO_DATES: [&str; 2] = ["0000-00-00", "0001-01-01"];

/// Returns the kind of a column, whose name is in lower case and without punctuation.
pub(super) fn kind_of(name: &str) -> Option<&'static str> {
    let name = ["apikey", "key", "is", "date"]
        .iter()
        .fold(name, |name, prefix| name.trim_start_matches(prefix));
    let mut whole = SWITCHES.into_iter().chain(STATES).chain([EXPIRED]);
    whole
        .find(|kind| name == *kind)
        .or_else(|| ENDINGS.into_iter().find(|kind| name.starts_with(kind)))
}

/// Checks that all such columns leave the key live. An unknown value does not.
pub(super) fn check(row: &Row) -> Result<(), String> {
    match row.cells().find(|(kind, cell)| !leaves_live(kind, cell)) {
        Some((kind, _)) => Err(format!(
            "a column like `{kind}` does not show the key as live; remove the row, or the column if its keys should work"
        )),
        None => Ok(()),
    }
}

fn leaves_live(kind: &str, cell: &str) -> bool {
    let is_among = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(cell));
    let is_missing = || cell.is_empty() || is_placeholder(cell);
    if SWITCHES.contains(&kind) {
        is_among(&LIVE)
    } else if STATES.contains(&kind) {
        is_missing() || is_among(&LIVE)
    } else if ENDINGS.contains(&kind) || kind == EXPIRED {
        is_missing() || is_among(&NOT_ENDED) || ZERO_DATES.iter().any(|date| cell.starts_with(date))
    } else {
        true
    }
}
