//! Prefix lists in separate files, in the forms in which they are published.
//!
//! `encoding` turns the file into text. `json` reads it if it begins like JSON, and `lines` otherwise, with
//! `columns` and `ipset` for the single line. `named` checks the lists that a limits file names.

mod columns;
mod encoding;
mod ipset;
mod json;
mod lines;
mod named;

use weir_model::prefix::Prefix;

use crate::problem::{Diagnostic, Problem, Severity};

/// Maximum number of prefixes in a list. A range counts as the prefixes that it consists of.
pub const MAX_LIST_PREFIXES: usize = 1_000_000;
/// Maximum size of a list's file, in bytes. The longest published forms take 170 bytes for each prefix.
pub const MAX_LIST_BYTES: u64 = 250_000_000;

/// Parses the file of a list. Returns its prefixes in order, without those that others cover. A file with only a
/// comment is an empty list.
///
/// # Errors
///
/// Returns a problem for each of the first few invalid lines, or one for a file that is no list at all, is empty
/// or is too long.
pub fn prefix_list(file: Vec<u8>) -> Result<Vec<Prefix>, Vec<Problem>> {
    let text = checked_text(file).map_err(|problem| Vec::from([problem]))?;
    let prefixes = if json::begins(&text) {
        json::read(&text).map_err(|problem| Vec::from([problem]))?
    } else {
        lines::read(&text)?
    };
    Ok(widest(prefixes))
}

/// Parses the file of a list, and passes each prefix and each invalid line to `each`, with the number of its line.
/// The prefixes of JSON and of `ipset save` have none. Unlike [`prefix_list`], it accepts an empty file.
///
/// # Errors
///
/// Returns the problem of a file that is no list at all, or is too long.
pub fn list_entries(
    file: Vec<u8>,
    mut each: impl FnMut(Option<u32>, Result<Prefix, Diagnostic>),
) -> Result<(), Problem> {
    let text = checked_text(file)?;
    let without_lines = if json::begins(&text) {
        json::read(&text)?
    } else {
        lines::visit(&text, |line, entry| each(Some(line), entry))?
    };
    for prefix in without_lines {
        each(None, Ok(prefix));
    }
    Ok(())
}

/// Decodes the file of a list, which may have more encodings than other files.
#[must_use]
pub fn list_text(file: Vec<u8>) -> String {
    encoding::text(file)
}

fn checked_text(file: Vec<u8>) -> Result<String, Problem> {
    let text = encoding::text(file);
    match crate::text::check_mark(&text) {
        Ok(()) => Ok(text),
        Err(error) => Err(error_at(1, Diagnostic::new(error.to_string()))),
    }
}

/// Sorts prefixes, and removes those that others cover.
fn widest(mut prefixes: Vec<Prefix>) -> Vec<Prefix> {
    prefixes.sort_unstable();
    // Sorted by address and then by length, a prefix is followed by those that it covers.
    prefixes.dedup_by(|next, kept| kept.contains(*next));
    prefixes
}

fn error_at(line: impl TryInto<u32>, diagnostic: Diagnostic) -> Problem {
    Problem {
        line: line.try_into().unwrap_or(u32::MAX),
        column: 1,
        severity: Severity::Error,
        message: diagnostic.message,
        suggestion: diagnostic.suggestion,
    }
}

fn too_long() -> Diagnostic {
    Diagnostic::new(format!(
        "the list has more than {MAX_LIST_PREFIXES} prefixes"
    ))
    .suggest("use wider prefixes; a range counts as all prefixes that it consists of")
}
