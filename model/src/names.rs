//! Lists of names in messages.

use alloc::{format, string::String, vec::Vec};

/// Maximum number of names in a list.
const MAX_LISTED_NAMES: usize = 8;

/// Joins the first names, and counts the others; `None` if there are none.
#[must_use]
pub fn join_names(names: impl IntoIterator<Item = impl Into<String>>) -> Option<String> {
    let mut names = names.into_iter();
    let first: Vec<String> = names
        .by_ref()
        .take(MAX_LISTED_NAMES)
        .map(Into::into)
        .collect();
    match names.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}
